/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_CONN_AGE_H
#define API_CONN_AGE_H

#include <stdint.h>

/* Which connections of agents the server replaces because of their age.
 *
 * A new connection lets an agent find new servers, and evens out the load. It protects nothing, because each call is
 * authorized again. In a large fleet, though, the handshakes would be most of the servers' work. */

int64_t conn_age_period_ms(void); /* the server decides about each connection once in this period */

/* The share of its `own` connections that a node replaces in one period, from 0 to 1. `mean` is the number that each
 * node would have if all had the same, or -1 if it is unknown. */
double conn_age_share_to_replace(int64_t own, int64_t mean);

#endif
