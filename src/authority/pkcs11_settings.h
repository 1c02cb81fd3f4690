/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_SETTINGS_H
#define AUTHORITY_PKCS11_SETTINGS_H

#include <stdbool.h>
#include <stddef.h>

#define PKCS11_SUBSYSTEM KV("subsystem_name", "key_manager")

/* How to reach a token and log in. The strings must stay valid for as long as a thread may be inside the module. */
struct pkcs11_settings {
	const char *module_path;
	const char *token_label, *token_serial; /* one may be NULL */
	const char *pin_path;                   /* NULL: find the token, but do not log in */
	const char *data_dir;                   /* holds the record of a rejected PIN */
	bool read_only;                         /* do not write or remove that record */
	bool may_be_unreachable;                /* when it is opened; each call then tries to connect */
	size_t sessions;
};

#endif
