/* SPDX-License-Identifier: Apache-2.0 */
/* Walks the parsed file along the tables of keys, as config_decode.c does. The parser limits the depth. */
#include "config/redact.h"

#include "config/config_raw.h"
#include "config/data_history.h"

#include <string.h>
#include <unistd.h>

/* The keys whose text is no secret in any block that has them. Add a new key only if that holds for it. */
static const char public_keys[] =
	" abandon_authorities address admin_ids advertise agent_path_template agent_svid_key_type agent_ttl allow"
	" allowed_groups cluster_trust_bundle_name signer_name"
	" allowed_node_label_keys allowed_pod_label_keys AllowedLabels AllowedPrefixes api_advertise api_service_label"
	" audience authority_spread authorized_spiffe_ids bind_address bind_port BlockedLabels BlockedPrefixes"
	" bootstrap_bundle_format bootstrap_bundle_path bucket bucket_name bundle_endpoint_url bundle_file_path"
	" ca_bundle_path ca_bundle_paths ca_key_type ca_ttl cert_file cert_file_path cipher_suites client_ca_file"
	" common_name config_map config_map_key configmap_key configmap_name country curve_preferences data_dir"
	" database_type default_jwt_svid_ttl default_x509_svid_ttl directory directory_url disabled_namespaces"
	" dns_names domain_name drain election_timeout encryption_key_credential encryption_key_file endpoint"
	" endpoint_spiffe_id environments fail_closed feature_flags file_sync_interval format extension_oids"
	" group_template hash_algorithm host initial_entries interval join_token_file jwt_issuer jwt_key_type key_file"
	" key_file_path key_label_prefix keys_path known_members kube_config_file kube_config_file_path kubeconfig_path"
	" live_path log_file log_format log_level max_absence max_staleness MetricPrefix min_tls_version mode"
	" module_path name"
	" namespace namespaces object object_key object_name organization pin_credential pin_file plugin_checksum"
	" plugin_cmd plugin_data_file plugin_dir prefix previous_keys_path proxy_protocol_trusted_cidrs"
	" prune_attested_nodes_expired_for ready_path recipients refresh_hint region remove_after replace_after"
	" server_address server_port service_account_allow_list service_account_file signer_permissions socket_path"
	" spiffe_prefix stable_for token_label token_path token_serial trust_anchor_id trust_domain webhook_label"
	" workload_api_socket zone ";

bool config_key_is_public(const char *key)
{
	OWN_BUF word = { 0 };

	buf_printf(&word, " %s ", key);
	return strchr(key, ' ') == NULL && strcasestr(public_keys, buf_text(&word)) != NULL;
}

/* What the keys at one place of the file mean. */
struct scope {
	enum {
		SCOPE_HIDDEN,
		SCOPE_VALUE,  /* a public value; a block in its place is hidden */
		SCOPE_PUBLIC, /* a block whose keys the user chooses, with public values */
		SCOPE_SECTION,
		SCOPE_LABELS, /* of blocks of `section` */
		SCOPE_PLUGIN_TYPES,
		SCOPE_PLUGIN_NAMES,
	} kind;
	const struct section *section;
	const char *plugin_type;
	const struct section *plugin_data; /* of a built-in plugin; NULL: unknown */
};

struct printer {
	const struct config *config;
	struct arena *arena;
	struct buf text;
	struct strings hidden;
};

static const struct section *built_in_keys(const struct config *config, const char *type, const char *name)
{
	bool built_in = false;

	for (size_t i = 0; i < config->n_plugins; i++)
		if (strcmp(config->plugins[i].type, type) == 0 && strcmp(config->plugins[i].name, name) == 0)
			built_in = config->plugins[i].enabled && config->plugins[i].cmd == NULL;
	for (size_t i = 0; built_in && plugin_table[i] != NULL; i++) {
		const struct plugin *row = plugin_table[i];

		if (row->name != NULL && strcmp(row->type, type) == 0 && strcmp(row->name, name) == 0)
			return row->keys.options != NULL ? &row->keys : NULL;
	}
	return NULL;
}

static struct scope enter_option(struct scope outer, const struct option *option)
{
	if (option == NULL)
		return (struct scope){ SCOPE_HIDDEN };
	if (option->section != NULL)
		return (struct scope){ option->type == OPTION_LABELLED ? SCOPE_LABELS : SCOPE_SECTION,
				       option->section };
	if (strcmp(option->key, "plugins") == 0)
		return (struct scope){ SCOPE_PLUGIN_TYPES };
	if (strcmp(option->key, "plugin_data") == 0 && outer.plugin_data != NULL)
		return (struct scope){ SCOPE_SECTION, outer.plugin_data };
	if (option->type == OPTION_INT || option->type == OPTION_LIMIT || option->type == OPTION_BOOL)
		return (struct scope){ SCOPE_VALUE };
	if (!config_key_is_public(option->key))
		return (struct scope){ SCOPE_HIDDEN };
	return (struct scope){ strcmp(option->key, "allow") == 0 ? SCOPE_PUBLIC : SCOPE_VALUE };
}

static struct scope enter(const struct printer *printer, struct scope outer, const char *key)
{
	switch (outer.kind) {
	case SCOPE_PUBLIC:
		return outer;
	case SCOPE_SECTION:
		return enter_option(outer, option_find(outer.section, key));
	case SCOPE_LABELS:
		return (struct scope){ SCOPE_SECTION, outer.section };
	case SCOPE_PLUGIN_TYPES:
		return (struct scope){ SCOPE_PLUGIN_NAMES, .plugin_type = key };
	case SCOPE_PLUGIN_NAMES:
		return (struct scope){ SCOPE_SECTION, &section_plugin,
				       .plugin_data = built_in_keys(printer->config, outer.plugin_type, key) };
	default:
		return (struct scope){ SCOPE_HIDDEN };
	}
}

static void hide_text(struct printer *printer, const char *text)
{
	struct strings *hidden = &printer->hidden;

	if (strings_have(hidden, text)) /* the versions of a file have most values in common */
		return;
	ARENA_PUSH(printer->arena, hidden->items, hidden->n, text);
}

static void hide(struct printer *printer, const struct hcl_value *value)
{
	if (value->kind == HCL_STRING || value->kind == HCL_NUMBER)
		hide_text(printer, value->text);
	for (const struct hcl_value *element = value->first; element != NULL; element = element->next)
		hide(printer, element);
	for (const struct hcl_item *item = value->items; item != NULL; item = item->next)
		hide(printer, item->value);
}

static void put_items(struct printer *printer, struct scope scope, const struct hcl_item *items, int depth);

static void put_block(struct printer *printer, struct scope scope, const struct hcl_value *block, int depth)
{
	if (block->items == NULL) {
		buf_puts(&printer->text, "{}");
		return;
	}
	buf_puts(&printer->text, "{\n");
	if (scope.kind == SCOPE_HIDDEN || scope.kind == SCOPE_VALUE) {
		buf_printf(&printer->text, "%*s# " REDACTED "\n", 2 * depth + 2, "");
		hide(printer, block);
	} else {
		put_items(printer, scope, block->items, depth + 1);
	}
	buf_printf(&printer->text, "%*s}", 2 * depth, "");
}

static void put_value(struct printer *printer, struct scope scope, const struct hcl_value *value, int depth)
{
	struct buf *out = &printer->text;

	if (value->kind == HCL_OBJECT) {
		put_block(printer, scope, value, depth);
	} else if (value->kind == HCL_LIST) {
		buf_put(out, '[');
		for (const struct hcl_value *element = value->first; element != NULL; element = element->next) {
			put_value(printer, scope, element, depth);
			buf_puts(out, element->next != NULL ? ", " : "");
		}
		buf_put(out, ']');
	} else if (scope.kind != SCOPE_VALUE && scope.kind != SCOPE_PUBLIC) {
		go_quote(out, REDACTED);
		hide(printer, value);
	} else if (value->kind == HCL_STRING) {
		go_quote(out, value->text);
	} else {
		buf_puts(out, value->text);
	}
}

static void put_key(struct printer *printer, const struct hcl_key *key)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789";

	if (!key->quoted && key->text[0] > '9' && key->text[strspn(key->text, plain)] == '\0')
		buf_puts(&printer->text, key->text);
	else
		go_quote(&printer->text, key->text);
	buf_put(&printer->text, ' ');
}

static void put_items(struct printer *printer, struct scope outer, const struct hcl_item *items, int depth)
{
	for (const struct hcl_item *item = items; item != NULL; item = item->next) {
		struct scope scope = outer;

		buf_printf(&printer->text, "%*s", 2 * depth, "");
		for (size_t i = 0; i < item->n_keys && scope.kind != SCOPE_HIDDEN; i++) {
			put_key(printer, &item->keys[i]);
			scope = enter(printer, scope, item->keys[i].text);
		}
		buf_puts(&printer->text, item->value->kind == HCL_OBJECT ? "" : "= ");
		put_value(printer, scope, item->value, depth);
		buf_put(&printer->text, '\n');
	}
}

static void hide_plugin_data_files(struct printer *printer)
{
	const struct strings texts = data_history_copy(printer->arena);

	for (size_t i = 0; i < texts.n; i++) {
		struct err ignored = { 0 };
		struct hcl_value *root;

		if (hcl_parse(texts.items[i], strlen(texts.items[i]), printer->arena, &root, &ignored) == CODE_OK)
			hide(printer, root);
		else
			hide_text(printer, texts.items[i]);
	}
}

static bool is_secret_variable(const char *name)
{
	static const char *const words[] = { "SECRET", "TOKEN", "PASSWORD", "PASSPHRASE", "ACCESS_KEY", "API_KEY" };
	const char *last = strrchr(name, '_');

	if (last != NULL && (strcmp(last, "_FILE") == 0 || strcmp(last, "_PATH") == 0))
		return false;
	for (size_t i = 0; i < sizeof words / sizeof *words; i++)
		if (strcasestr(name, words[i]) != NULL)
			return true;
	return false;
}

/* External plugins inherit the environment, and take credentials such as VAULT_TOKEN from it. */
static void hide_environment(struct printer *printer)
{
	for (char **variable = environ; *variable != NULL; variable++) {
		size_t len = strcspn(*variable, "=");

		if ((*variable)[len] == '=' && is_secret_variable(arena_strndup(printer->arena, *variable, len)))
			hide_text(printer, *variable + len + 1);
	}
}

void config_redact(const struct config *config, struct arena *arena, struct redactor *redactor, struct buf *out)
{
	struct printer printer = { config, arena };
	const char *shown;

	if (config->tree != NULL)
		put_items(&printer, (struct scope){ SCOPE_SECTION, &section_root }, config->tree->items, 0);
	shown = redact_string(&(struct redactor){ 0 }, buf_text(&printer.text), arena); /* a URL can have a password */
	buf_done(&printer.text);
	buf_puts(out, shown);
	hide_plugin_data_files(&printer);
	hide_environment(&printer);
	for (size_t i = 0; i < printer.hidden.n; i++)
		redactor_add(redactor, printer.hidden.items[i], shown, arena);
}
