/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_SOURCES_H
#define CMD_CONSOLE_SOURCES_H

#include "cmd/console/feed.h"

/* What the feeds fetch. The data of these sources is JSON text. */
extern const struct feed_source status_source, connected_source, authorities_source, history_source;
extern const struct feed_source doctor_source, refusals_source;
/* Has no data. While it is read, it moves the console away from a server without a quorum. */
extern const struct feed_source better_server_source;
/* The data is a Pb__AgentContacts. */
extern const struct feed_source contacts_source;
/* The data is a struct federation. */
extern const struct feed_source federation_source;

struct federation {
	const char *json;
	struct federated_domain *domains;
	size_t n;
};

enum source_part { SOURCE_ENTRIES, SOURCE_AGENTS, SOURCE_TRUST };

/* Sets *changed to whether the part must be listed again, and records the answer in `next`. */
enum code source_check_changes(struct session *session, enum source_part part, const struct feed_copy *last,
			       struct feed_copy *next, bool *changed, struct err *err);
/* The same for data that follows from the entries, the agents and the contacts. It also changes as time passes. */
bool source_inputs_changed(const struct console *console, const struct feed_copy *last, struct feed_copy *next);

#endif
