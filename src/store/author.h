/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_AUTHOR_H
#define STORE_AUTHOR_H

#include "command.pb-c.h"

/* The author of a change that no administrator has requested, with its reason. Lives until the end of the block. */
#define AUTHOR_CLUSTER(reason)                                                                                         \
	(&(const Pb__Author){ PROTOBUF_C_MESSAGE_INIT(&pb__author__descriptor), .by = "the cluster", .note = (reason) })

/* The author of each adoption of an agent's SVID for a new key (api/auth/auth_late.h). */
#define AUTHOR_ADOPTION "adoption"

#endif
