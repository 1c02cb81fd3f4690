/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_FILES_DIRECTORY_H
#define AGENT_FILES_DIRECTORY_H

#include "cli/file_set.h"

/* The directory of `trefoil-agent files`. All functions block. */

/* These two names follow a draft, SPIFFE Filesystem Delivery. */
#define CREDENTIALS_FILE "credential-bundle.private-key.x509.pem"
#define BUNDLE_SUFFIX ".spiffe-trust-bundle.x509.pem" /* follows a trust domain's name */
#define SPLIT_CHAIN_FILE "svid.pem"
#define SPLIT_KEY_FILE "key.pem"
#define SPLIT_BUNDLE_FILE "bundle.pem"
enum { PUBLIC_MODE = 0644 };

struct svid_directory {
	const char *path;  /* absolute */
	gid_t group;       /* of the files; -1: the default */
	int fd, lock;      /* -1: closed */
	bool was_empty;    /* it had no credentials when it was opened */
	bool was_split;    /* it had the files of -split, and has not been updated since */
	bool needs_reload; /* the previous process had changed a file, and exited before the reload */
};

/* Creates and locks the directory, and refuses one that other users can write to. Close it even after a failure. */
enum code svid_directory_open(struct svid_directory *directory, struct err *err);
void svid_directory_close(struct svid_directory *directory);

struct svid_update {
	struct svid_directory *directory;
	struct file_set files;
	bool has_all_bundles; /* other bundle files get the placeholder CA */
	bool is_reloaded;     /* the application has loaded all earlier changes */
	bool is_routine;      /* the timer has caused the update */
	bool changed;         /* the result */
};
/* For offload_call: writes those files of a struct svid_update that differ from the files in the directory. */
enum code svid_directory_update(void *arg, struct err *err);

#endif
