/* SPDX-License-Identifier: Apache-2.0 */
/* The output of --version. */
#ifndef CLI_VERSION_H
#define CLI_VERSION_H

#include <stdbool.h>

/* Prints the version on standard error, as SPIRE does. Standard output then reports which OpenSSL the program uses, and
 * who updates it. That part is omitted under SPIRE's name, and for a script that reads both streams together. */
void version_print(bool as_spire);

#endif
