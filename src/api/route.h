/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ROUTE_H
#define API_ROUTE_H

#include "api/call/call.h"

/* The API and its policy on one screen: route.c has a row for each RPC. */
extern const struct route routes[];
extern const size_t n_routes;

const struct route *route_of(unary_handler *handler); /* which must have a row */

#endif
