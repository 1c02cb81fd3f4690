/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_KEYS_PKCS11_H
#define AUTHORITY_KEYS_PKCS11_H

#include "authority/pkcs11_settings.h"
#include "ca/key_cipher.h"
#include "ca/key_manager.h"
#include "config/config.h"

/* The plugin_data of KeyManager "pkcs11". keys_pkcs11_plugin.c validates it. */
struct pkcs11_config {
	const char *module_path, *token_label, *token_serial;
	const char *pin_file, *pin_credential;
	const char *key_label_prefix;
	int64_t sessions;
	const char *previous_keys_path;
	struct key_encryption encryption; /* of previous_keys_path, and of KEY_FILE_OF_TAKEOVER */
	struct strings abandon_authorities;
};

/* Connects to the token and logs in. Blocks. Both configurations must outlive the manager. */
enum code keys_pkcs11_open(const struct config *config, const struct pkcs11_config *own,
			   const struct pkcs11_settings *settings, struct key_manager **out, struct err *err);

/* Reads the keys of that node from previous_keys_path. A missing file has no keys. Blocks.
 * NOT_FOUND: the credential with the encryption key is not available. */
enum code keys_pkcs11_read_previous(const struct pkcs11_config *own, const char *node, struct key_table *out,
				    struct err *err);

/* The `restore` of struct key_manager_plugin. The keys go into a file in data_dir, and the server deletes that file
 * when keys in the token have replaced them. */
enum code keys_pkcs11_restore(const struct config *config, const void *own, const struct key_table *backup,
			      struct err *err);

#endif
