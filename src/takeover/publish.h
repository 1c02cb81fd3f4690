/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TAKEOVER_PUBLISH_H
#define TAKEOVER_PUBLISH_H

#include "takeover/succession.h"

/* Makes the CA and the JWT key that the successor will begin with, and has the SPIRE server at socket_path take them into its bundle. Done
 * again, it takes the same ones, for the first half of their life. */
enum code publish_first(const struct config *config, struct arena *arena, struct signers *out, struct err *err);

Pb__Journal *published_journal(const char *data_dir, struct arena *arena); /* NULL: none */
void published_forget(const struct config *config);                        /* after the import */

#endif
