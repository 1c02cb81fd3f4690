/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_RECORD_H
#define STORE_RECORD_H

#include "ca_handover.pb-c.h"
#include "command.pb-c.h"
#include "store/view.h"

/* A small message, stored as the only entry of a CA journal that belongs to no node. Members of every
 * release can therefore store it, snapshots include it, and it is pruned like any journal whose entries have
 * expired. */

#define RECORD_OF_ORDER "entry-order"        /* Pb__OrderRecord */
#define RECORD_OF_RESTORE "restore"          /* Pb__RestoreRecord */
#define RECORD_OF_REVOCATIONS "revocations"  /* Pb__Revocations */
#define RECORD_OF_UPSTREAM "upstream-bundle" /* Pb__UpstreamRecord */
const char *record_of_ca_handover(const uint8_t pin[32], struct arena *arena); /* Pb__CaHandover */

struct db;

/* `out` points to a pointer to the message, which is empty if there is no such record. */
enum code record_read(struct db *db, const char *name, const ProtobufCMessageDescriptor *type, struct arena *arena,
		      void *out, struct err *err);
enum code view_record(struct view *view, const char *name, const ProtobufCMessageDescriptor *type, struct arena *arena,
		      void *out, struct err *err);
/* NOT_FOUND: the root with this pin has signed none. */
enum code view_ca_handover(struct view *view, const uint8_t pin[32], struct arena *arena, Pb__CaHandover **out,
			   struct err *err);
Pb__JournalSet *record_write(const char *name, const void *message, int64_t expires_at, struct arena *arena);

#endif
