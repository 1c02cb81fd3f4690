/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_H2_REQUEST_H
#define GRPC_H2_REQUEST_H

#include <stdbool.h>

struct h2;

/* Has the client begun a request, and not yet sent all of its headers? Such a request holds memory, but no call exists
 * that could be rejected. */
bool h2_has_partial_headers(const struct h2 *h2);

#endif
