/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ACCESS_API_ADDRESSES_H
#define API_ACCESS_API_ADDRESSES_H

#include "access.pb-c.h"
#include "api/call/call.h"

/* Fills an initialized message. Its strings are in the call's arena. */
enum code api_addresses(struct call *call, Pb__ApiAddresses *out);

#endif
