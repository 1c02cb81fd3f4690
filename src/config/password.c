/* SPDX-License-Identifier: Apache-2.0 */
#include "config/password.h"

#include "config/config_raw.h"

#include <string.h>
#include <sys/stat.h>

/* Whether the key is `name`, or ends with an underscore and `name`. */
static bool is_named(const char *key, const char *name)
{
	size_t key_len = strlen(key), len = strlen(name);

	return key_len >= len && strcmp(key + key_len - len, name) == 0 &&
	       (key_len == len || key[key_len - len - 1] == '_');
}

/* Recognizes "password=...", "scheme://user:password@host", and MySQL's "user:password@tcp(host)". */
static bool address_has_password(const char *text)
{
	const char *scheme_end = strstr(text, "://"), *user = scheme_end != NULL ? scheme_end + strlen("://") : text;
	size_t len = strcspn(user, "@/ ");

	return strstr(text, "password=") != NULL || (user[len] == '@' && memchr(user, ':', len) != NULL);
}

static bool is_password(const char *key, const char *text)
{
	static const char *const names[] = { "token", "password", "secret", "secret_id", "secret_access_key" };

	for (size_t i = 0; i < sizeof names / sizeof *names; i++)
		if (is_named(key, names[i]))
			return text[0] != '\0';
	return (is_named(key, "connection_string") || is_named(key, "url")) && address_has_password(text);
}

bool config_text_has_secret(const char *text)
{
	return strcasestr(text, "AGE-SECRET-KEY-") != NULL || strstr(text, "PRIVATE KEY-----") != NULL ||
	       (strstr(text, "://") != NULL && address_has_password(text));
}

/* The parser limits the depth. */
bool config_has_password(const struct hcl_value *value)
{
	for (const struct hcl_value *element = value->first; element != NULL; element = element->next)
		if (config_has_password(element))
			return true;
	for (const struct hcl_item *item = value->items; item != NULL; item = item->next)
		if (item->value->kind == HCL_STRING ? is_password(item->keys[0].text, item->value->text)
						    : config_has_password(item->value))
			return true;
	return false;
}

bool config_file_has_password(const char *path)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err ignored = { 0 };
	struct hcl_value *root;
	struct span text;
	struct stat st;

	return path != NULL && stat(path, &st) == 0 && S_ISREG(st.st_mode) && /* a pipe can be read only once */
	       read_config_file(path, false, arena, &text, &ignored) == CODE_OK &&
	       hcl_parse((const char *)text.data, text.len, arena, &root, &ignored) == CODE_OK &&
	       config_has_password(root);
}
