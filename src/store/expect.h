/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_EXPECT_H
#define STORE_EXPECT_H

#include "store/view.h"

/* A command's conditions: what its proposer has read, and the right of its caller (docs/design/writes.md). The applier
 * checks both. The functions that take a view let other code check the same conditions. */

/* Expects a bundle, a relationship or an entry to be `message`, or to be absent for NULL. */
Pb__Expectation *expect_object(Pb__ObjectKind kind, const char *name, const void *message, struct arena *arena);
/* Expects the agent to have this current SVID. A ban and an attestation both change the serial number. */
Pb__Expectation *expect_agent(const char *id, const char *serial, struct arena *arena);

enum { RESTORED_KINDS = PB__OBJECT_KIND__BUNDLE + 1 }; /* the kinds that a restore replaces, and expect_all takes */
/* Expects no other entries, relationships or federated bundles than those that expect_also adds, in any order. */
Pb__Expectation *expect_all(Pb__ObjectKind kind, struct arena *arena);
/* Ignores the bundle of `own_td`, and the registrar's entries, which change with every pod. */
void expect_also(Pb__Expectation *all, const void *message, const char *own_td, struct arena *scratch);
/* expect_all for the objects that are stored now. */
enum code view_expect_all(struct view *view, Pb__ObjectKind kind, const char *own_td, struct arena *arena,
			  Pb__Expectation **out, struct err *err);

/* `right` may be NULL in both functions. It then stands for the server itself, or for the local socket. */
void command_set_right(Pb__Command *command, const Pb__CallerRight *right);
/* PERMISSION_DENIED: the caller has lost the right. */
enum code view_check_right(struct view *view, const Pb__CallerRight *right, struct err *err);

/* For the applier. A refusal is an outcome, and clears *holds. */
struct apply;
enum code apply_check_right(struct apply *a, bool *holds, struct err *err);
enum code apply_check_expectations(struct apply *a, bool *holds, struct err *err);

#endif
