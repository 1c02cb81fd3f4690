/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_MODULE_H
#define AUTHORITY_PKCS11_MODULE_H

#include "authority/pkcs11_settings.h"
#include "base/err.h"

#include <p11-kit/pkcs11.h>

/* Loads a vendor's PKCS #11 module, finds a token in it, and translates its errors. All functions can block for any
 * length of time. */

/* The module is never unloaded, because it may have started threads or registered exit handlers. */
enum code pkcs11_module_load(const char *path, CK_FUNCTION_LIST **out, struct err *err);

/* Finds the one token that matches the settings. An error lists the tokens that exist. */
enum code pkcs11_module_find_token(CK_FUNCTION_LIST *api, const struct pkcs11_settings *settings, CK_SLOT_ID *slot,
				   CK_FLAGS *flags, struct err *err);

/* Translates the result of `function`. FAILED_PRECONDITION: the token refuses the request itself. UNAVAILABLE: any
 * other error, which a new connection may cure. */
enum code pkcs11_result(CK_RV rv, const char *function, struct err *err);

#endif
