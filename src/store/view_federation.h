/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_VIEW_FEDERATION_H
#define STORE_VIEW_FEDERATION_H

#include "store/view.h"

/* The number of entries that federate with the trust domain. It reads none of them. */
enum code view_federating_count(struct view *view, const char *td, uint64_t *out, struct err *err);

#endif
