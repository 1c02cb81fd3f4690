/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CHECKS_STORED_ENTRIES_H
#define API_CHECKS_STORED_ENTRIES_H

#include "api/call/call.h"
#include "entry_checks.pb-c.h"

/* Lists the problems of the entries that the caller may read, after the sequence number `page`. */
enum code check_stored_page(struct call *call, uint64_t page, Pb__EntryProblems **out);

/* Starts the job that counts the broken entries, for the gauge and for a large state. Call it before the loop runs. */
void broken_entries_start(struct api_loop *api);

#endif
