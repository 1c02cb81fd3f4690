/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_NEXT_START_H
#define PREFLIGHT_NEXT_START_H

#include "config/config.h"

/* What the running program is. Another process may do the comparison, so these are strings without secrets. */
struct running {
	const char *trust_domain, *data_dir;
	const char *ports;     /* see preflight_list_ports */
	const char *key_store; /* only a server has it */
	const char *journal;   /* the server's authorities, in base64; NULL: it can do without their keys */
};
struct running next_start_describe(const struct config *running, struct arena *arena);

/* A first start accepts any trust domain, and cannot know which ports the program itself holds. Blocks. */
enum code next_start_compare(const struct running *running, const struct config *next, struct err *err);
bool next_start_keeps_data_dir(const struct running *running, const struct config *next); /* blocks */

/* Starts the job that reports whether the next start would succeed. Its timer reads only the metadata of the files that
 * `config` names. It calls `check`, in a task, when one of them has changed, and now and then after that. Call it in
 * a task. */
void next_start_watch(const struct config *config, enum code (*check)(void *arg, struct err *err), void *arg);

void next_start_repeat(void); /* a file has changed that the timer cannot see */

#endif
