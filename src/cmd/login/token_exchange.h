/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_LOGIN_TOKEN_EXCHANGE_H
#define CMD_LOGIN_TOKEN_EXCHANGE_H

#include "cli/credentials.h"

/* Exchanges the OIDC token that the environment names for an X509-SVID, and fetches the bundle. Not from a task. */
credentials_exchange_fn token_exchange_credentials;

#endif
