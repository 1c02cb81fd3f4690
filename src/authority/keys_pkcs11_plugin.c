/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration of KeyManager "pkcs11", and its check for `validate`. keys_pkcs11.c has the manager. */
#include "authority/keys_pkcs11.h"

#include "authority/keys_disk_encryption.h"
#include "authority/pkcs11_pin.h"
#include "authority/pkcs11_workers.h"
#include "base/credential.h"
#include "config/plugin.h"
#include "preflight/preflight.h"

#include <string.h>

enum { PREFIX_MAX = 64, SESSIONS_MAX = 256 };

static const struct option options[] = {
	OPT(STRING, pkcs11_config, module_path, "module_path", NULL,
	    "Absolute path to the HSM's PKCS #11 library. Required"),
	OPT(STRING, pkcs11_config, token_label, "token_label", NULL,
	    "Label of the token. This key or token_serial is required"),
	OPT(STRING, pkcs11_config, token_serial, "token_serial", NULL,
	    "Serial number of the token, for tokens that share a label"),
	OPT(STRING, pkcs11_config, pin_file, "pin_file", NULL,
	    "Path to a file that contains the user PIN. This key or pin_credential is required"),
	OPT(STRING, pkcs11_config, pin_credential, "pin_credential", NULL,
	    "Name of a systemd credential that contains the user PIN"),
	OPT(STRING, pkcs11_config, key_label_prefix, "key_label_prefix", NAME,
	    "Beginning of the label of each key. The node ID and the slot follow it"),
	OPT(INT, pkcs11_config, sessions, "sessions", "8", "Maximum number of concurrent requests to the token"),
	OPT(STRING, pkcs11_config, previous_keys_path, "previous_keys_path", NULL,
	    "The former keys_path of KeyManager \"disk\". Its keys sign until they are rotated"),
	{ .key = "encryption_key_file",
	  .type = OPTION_STRING,
	  .offset = offsetof(struct pkcs11_config, encryption.key_file),
	  .empty_counts = true,
	  .help = "As in KeyManager \"disk\". Decrypts previous_keys_path, and encrypts keys from an import or a "
		  "restore" },
	{ .key = "encryption_key_credential",
	  .type = OPTION_STRING,
	  .offset = offsetof(struct pkcs11_config, encryption.credential),
	  .empty_counts = true,
	  .help = "Name of a systemd credential that contains the identity file, instead of encryption_key_file" },
	OPT(STRINGS, pkcs11_config, abandon_authorities, "abandon_authorities", NULL,
	    "The same as `server.abandon_authorities`"),
	END,
};

static enum code find_pin(const struct pkcs11_config *own, struct arena *arena, const char **out, struct err *err)
{
	if (own->pin_credential != NULL)
		return credential_path(own->pin_credential, arena, out, err);
	*out = own->pin_file;
	return CODE_OK;
}

static struct pkcs11_settings settings_of(const struct config *config, const struct pkcs11_config *own)
{
	return (struct pkcs11_settings){
		.module_path = own->module_path,
		.token_label = own->token_label,
		.token_serial = own->token_serial,
		.data_dir = config->data_dir,
		.sessions = (size_t)own->sessions,
	};
}

static enum code open_token(const struct config *config, const void *data, bool may_be_unreachable,
			    struct key_manager **out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct pkcs11_settings settings = settings_of(config, data);

	settings.may_be_unreachable = may_be_unreachable;
	if (find_pin(data, arena, &settings.pin_path, err) != CODE_OK ||
	    pkcs11_pin_check_data_dir(config->data_dir, err) != CODE_OK ||
	    keys_pkcs11_open(config, data, &settings, out, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "keymanager(pkcs11)");
	return CODE_OK;
}

static enum code open_manager(const struct config *config, const void *data, struct key_manager **out, struct err *err)
{
	return open_token(config, data, false, out, err);
}

static enum code open_unreachable(const struct config *config, const void *data, struct key_manager **out,
				  struct err *err)
{
	return open_token(config, data, true, out, err);
}

static enum code look_at_previous_keys(const struct pkcs11_config *own, const char *node, struct err *err)
{
	OWN_KEY_TABLE previous = { 0 };
	enum code rc = keys_pkcs11_read_previous(own, node, &previous, err);

	if (rc != CODE_NOT_FOUND)
		return rc;
	log_warn("Skipped checking previous_keys_path", PKCS11_SUBSYSTEM, KV("error", err->text));
	return CODE_OK;
}

/* The module and the token are checked even if only the server can read the PIN. */
static enum code look(const struct config *config, const void *data, const char *node, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct preflight preflight = { PREFLIGHT_VALIDATE, config, arena };
	struct pkcs11_settings settings = settings_of(config, data);
	struct pkcs11_workers *workers;
	struct err why = { 0 };
	const char *pin_path;

	settings.read_only = true;
	if (find_pin(data, arena, &pin_path, &why) != CODE_OK)
		log_warn("Skipped checking the PIN", PKCS11_SUBSYSTEM, KV("error", why.text));
	else if (!preflight_is_hidden(&preflight, pin_path))
		settings.pin_path = pin_path;
	if (pkcs11_workers_open(&settings, &workers, err) != CODE_OK)
		return err_wrap(err, CODE_FAILED_PRECONDITION, "keymanager(pkcs11)");
	pkcs11_workers_close(workers);
	return look_at_previous_keys(data, node, err);
}

static enum code check_values(const struct pkcs11_config *own, struct err *err)
{
	TRY(plugin_require(own->module_path, "module_path", err));
	if (own->module_path[0] != '/')
		return WRONG(err, "module_path must be an absolute path");
	if (own->token_label == NULL && own->token_serial == NULL)
		return WRONG(err, "token_label or token_serial is required");
	if ((own->pin_file == NULL) == (own->pin_credential == NULL))
		return WRONG(err, "exactly one of pin_file and pin_credential is required");
	if (own->pin_credential != NULL && strchr(own->pin_credential, '/') != NULL)
		return WRONG(err, "pin_credential is the name of a systemd credential; for a path, use pin_file");
	if (strlen(own->key_label_prefix) > PREFIX_MAX)
		return WRONG(err, "key_label_prefix must have at most %d bytes", PREFIX_MAX);
	if (own->sessions < 1 || own->sessions > SESSIONS_MAX)
		return WRONG(err, "sessions must be between 1 and %d", SESSIONS_MAX);
	return disk_encryption_check(&own->encryption, false, err);
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct pkcs11_config *own = data;
	const struct key_manager_plugin plugin = {
		.name = "pkcs11",
		.keys = own,
		.open = open_manager,
		.open_unreachable = open_unreachable,
		.look = look,
		.restore = keys_pkcs11_restore,
		.encryption = &own->encryption,
	};

	TRY(check_values(own, err));
	c->out->key_manager = arena_memdup(c->arena, &plugin, sizeof plugin);
	return CODE_OK;
}

PLUGIN(keys_pkcs11) = {
	.type = "KeyManager",
	.name = "pkcs11",
	.keys = { .size = sizeof(struct pkcs11_config), .options = options },
	.check = check,
};
