/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TAKEOVER_IMPORT_H
#define TAKEOVER_IMPORT_H

#include "takeover/succession.h"
#include "takeover/survey.h"

struct import {
	const struct config *config;
	struct spire *spire;
	const char *name; /* of its file */
	struct survey survey;
	struct succession succession;
	void (*progress)(uint64_t done, uint64_t all); /* of entries and agents */
};

/* FAILED_PRECONDITION: a server of this configuration runs. Before its datastore is opened. */
enum code import_check_stopped(const struct config *config, struct err *err);
/* FAILED_PRECONDITION: data_dir holds a state. Unless that was made of these very records: then *when tells of it; else it is NULL. */
enum code import_check_room(const struct import *import, struct arena *arena, const char **when, struct err *err);
/* data_dir becomes a cluster of one. Until the last step no server starts there, and it can be done again. */
enum code import_carry_out(const struct import *import, struct err *err);

bool import_was_done(const char *data_dir);

#endif
