/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_RELATIONSHIP_JSON_H
#define CMD_INPUT_RELATIONSHIP_JSON_H

#include "cmd/input/json_read.h"

#include "types.pb-c.h"

/* The keys of a federation relationship in SPIRE's JSON files. The errors have SPIRE's texts. */

struct relationship_data {
	const char *trust_domain, *url, *profile, *endpoint_id, *bundle_format;
	const struct json *bundle; /* a string (pem) or an object (spiffe) */
};

extern const struct json_shape relationships_json_shape; /* struct json_list: a -data file */
extern const struct json_shape relationship_json_shape;  /* struct relationship_data: one of its relationships */

enum code relationship_from_json(const struct relationship_data *item, struct arena *arena,
				 Pb__FederationRelationship **out, struct err *err);

/* Builds a relationship without a bundle. *bundle_td is the trust domain that SPIRE gives to an accompanying bundle. */
enum code relationship_from_texts(const char *trust_domain, const char *url, const char *profile,
				  const char *endpoint_id, struct arena *arena,
				  Pb__FederationRelationship **relationship, const char **bundle_td, struct err *err);

#endif
