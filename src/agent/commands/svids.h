/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_COMMANDS_SVIDS_H
#define AGENT_COMMANDS_SVIDS_H

#include "cli/cli.h"
#include "cli/file_set.h"
#include "workload.pb-c.h"

/* What `api fetch` and `files` share: the choice among a caller's SVIDs, and their PEM files. */

struct svid_choice {
	const char *spiffe_id, *hint; /* "": any. A path matches the SPIFFE ID with that path. */
};

#define SVID_HINT_FLAG(options)                                                                                        \
	CLI_OURS(options, choice.hint, "hint", FLAG_TYPE_STRING, "", 0, "Use only the SVID whose entry has this hint")
#define SVID_CHOICE_FLAGS(options)                                                                                     \
	SVID_HINT_FLAG(options), CLI_OURS(options, choice.spiffe_id, "spiffeID", FLAG_TYPE_STRING, "", 0,              \
					  "Use only the SVID with this SPIFFE ID" FORM_ID_HELP)

/* Both move the one matching SVID to the front of the reply. NOT_FOUND: none matches. FAILED_PRECONDITION: several do.
 * SVIDs with the same SPIFFE ID and hint count as one, because no flag could tell them apart. */
enum code svid_choose_x509(const struct svid_choice *choice, Pb__WorkloadX509SVIDResponse *reply, struct err *err);
enum code svid_choose_jwt(const struct svid_choice *choice, Pb__WorkloadJwtResponse *reply, struct err *err);

/* Adds a PEM file with a PKCS #8 key and then certificates. Each of the two is in DER, or NULL. */
enum code svid_add_pem(struct file_set *set, const char *path, mode_t mode, const ProtobufCBinaryData *key,
		       const ProtobufCBinaryData *certificates, struct err *err);

#endif
