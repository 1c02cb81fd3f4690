/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_EXEC_PLUGIN_H
#define KUBE_EXEC_PLUGIN_H

#include "net/fetch.h"

/* Exec credential plugins: programs that print a token or a client certificate for the Kubernetes API server. */

struct exec_plugin {
	const char *path, *api_version;
	const char **argv; /* a NULL follows the last */
	const char **env;  /* "NAME=value", added to the server's environment */
	size_t n_argv, n_env;
};

struct exec_credential {
	const char *token;    /* NULL: none */
	struct fetch_tls tls; /* only `cert` and `key`, which may be empty */
	int64_t expires_s;    /* INT64_MAX: never */
	uint64_t run;         /* identifies the run that printed it; set by exec_cache_get */
};

/* --- exec_run.c --- */

const struct exec_plugin *exec_plugin_copy(const struct exec_plugin *plugin, struct arena *arena);

/* Runs the program once, in a task, and parses its output into the arena. The start blocks the loop. An error has the
 * end of the program's standard error, after err->msg_len bytes. `secret` (may be NULL) is removed from that text. */
enum code exec_run(const struct exec_plugin *plugin, const char *secret, struct arena *arena,
		   struct exec_credential *out, struct err *err);

/* Parses the output of a run. Errors quote no credential. */
enum code exec_parse(struct span output, const char *api_version, struct arena *arena, struct exec_credential *out,
		     struct err *err);

/* --- exec_cache.c --- */

/* In a task of any loop. Returns the cached credential, in the arena. The program runs first if there is none, if it
 * has expired, or if its `run` is `rejected` (0: none). Concurrent callers share one run, and a caller that gives up
 * does not end the run. Errors are those of exec_run, DEADLINE_EXCEEDED and CANCELLED. */
enum code exec_cache_get(const struct exec_plugin *plugin, uint64_t rejected, int64_t deadline_ms, struct arena *arena,
			 struct exec_credential *out, struct err *err);

#endif
