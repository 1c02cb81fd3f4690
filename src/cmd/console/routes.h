/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_CONSOLE_ROUTES_H
#define CMD_CONSOLE_ROUTES_H

#include "net/http.h"

/* Checks and answers a browser's request. `ctx` is the struct console (queries.h). */
http_handler console_handle;

#endif
