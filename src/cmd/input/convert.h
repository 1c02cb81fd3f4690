/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_CONVERT_H
#define CMD_INPUT_CONVERT_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"
#include "config/config.h"

#include "types.pb-c.h"

/* Flags into messages. Everything comes from the arena or is the flags' own. */

enum code convert_id(const char *text, struct arena *arena, Pb__SPIFFEID **out, struct err *err);
/* Expands a path in a file, and returns other texts unchanged. A parent's name always means /host/NAME, because a file
 * must not depend on the current agents. `td` may be NULL. */
const char *convert_short_id(const char *text, bool is_parent, const char *td, struct arena *arena);

/* "type:value", split at the first ':'. */
enum code convert_selector(const char *text, struct arena *arena, Pb__Selector **out, struct err *err);
enum code convert_selectors(const struct strings *texts, struct arena *arena, Pb__Selector ***out, size_t *n,
			    struct err *err);

/* "exact", "subset", "superset", "any": the numbers of SelectorMatch and FederatesWithMatch are the same. False: none
 * of them. */
bool convert_match(const char *text, int *out);

Pb__BoolValue *convert_bool(bool value, struct arena *arena);

/* A bundle's text, for the trust domain `id` (`bundle set`, `federation create`). */
enum bundle_format {
	BUNDLE_PEM,
	BUNDLE_SPIFFE,
	BUNDLE_ANY, /* what begins with '{' is SPIFFE, or Consul's list of its roots; the rest PEM */
};
/* `name` says where `text` is from. Skipped keys draw a warning on standard error. A damaged PEM block and a set of
 * OIDC keys are errors, because the rest would replace a complete bundle. Under SPIRE's name they are warnings, as
 * SPIRE stores the rest. */
enum code convert_bundle(struct span text, const char *name, enum bundle_format format, const char *id,
			 struct arena *arena, Pb__Bundle **out, struct err *err);
/* The same for a SPIFFE bundle that is already parsed. `td` is a trust domain's name. */
enum code convert_jwks(const struct json *doc, const char *name, const char *td, struct arena *arena, Pb__Bundle **out,
		       struct err *err);

#endif
