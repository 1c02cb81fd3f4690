/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BUNDLE_CONSUL_H
#define BUNDLE_CONSUL_H

#include "base/arena.h"
#include "base/err.h"
#include "base/gojson.h"

#include "types.pb-c.h"

/* The roots of Consul's service mesh, as it tells them at /v1/connect/ca/roots. It has no bundle in SPIFFE's form. */

/* Whether a document is that answer, and none of SPIFFE's. */
bool consul_is_roots(const struct json *doc);

/* All roots that are listed: the active one, and those before it while certificates of theirs may live. INVALID_ARGUMENT: they are of another
 * trust domain than `td`, one cannot be read, or there is none, which says that its CA is not set up and not that all were revoked. */
enum code consul_read(const struct json *doc, const char *td, struct arena *arena, Pb__Bundle **out, struct err *err);

#endif
