/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_DEBUG_INFO_H
#define CLI_DEBUG_INFO_H

#include "debug.pb-c.h"

/* Prints the last part of `debug getinfo`, which is the same in both programs. */
void print_svid_chain(Pb__GetInfoResponse__Cert *const *chain, size_t n);

#endif
