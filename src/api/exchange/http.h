/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_EXCHANGE_HTTP_H
#define API_EXCHANGE_HTTP_H

#include "federation/endpoint_request.h"

extern const struct endpoint_service exchange_service; /* POST /x509, and POST /token (RFC 8693) */

#endif
