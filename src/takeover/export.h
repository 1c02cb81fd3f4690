/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TAKEOVER_EXPORT_H
#define TAKEOVER_EXPORT_H

#include "takeover/succession.h"

struct export_report {
	uint64_t revision;
	uint64_t entries, agents, bundles, relationships, tokens;
	uint64_t lost_tokens;     /* the state has their digests alone */
	uint64_t lost_attributes; /* entries that set a field for which the export has no column */
	uint32_t lost_fields;     /* the set of those fields (proto/mask.h) */
	uint64_t with_attributes; /* entries whose additional attributes only SPIRE 1.15 and later read */
	uint64_t lost_roles;
	bool lost_history;
	struct signers signers;
	const char *place; /* of their keys */
	bool decrypted;    /* an encryption key is configured, but `place` was written without encryption */
};

/* All that the node of data_dir has acknowledged goes into `to`, which is committed, and its keys go where SPIRE looks for them.
 * FAILED_PRECONDITION: it or another member runs; or, unless `without_keys`, SPIRE would sign with a CA that no agent knows. */
enum code export_carry_out(const struct config *config, bool without_keys, struct spire *to, struct arena *arena, struct export_report *out,
			   struct err *err);

#endif
