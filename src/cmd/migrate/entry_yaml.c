/* SPDX-License-Identifier: Apache-2.0 */
/* Converts the entry's JSON, so that no field can be lost. Go's quoted strings are valid in YAML, and escape every
 * character that YAML would change or refuse. */
#include "cmd/migrate/entry_yaml.h"

#include "base/duration_text.h"
#include "base/gotext.h"
#include "cmd/input/entry_json.h"

#include <stdio.h>
#include <string.h>

static const char *resource_key(const char *key)
{
	static const char *const keys[][2] = {
		{ "spiffe_id", "spiffeID" },
		{ "parent_id", "parentID" },
		{ "selectors", "selectors" },
		{ "x509_svid_ttl", "x509SVIDTTL" },
		{ "jwt_svid_ttl", "jwtSVIDTTL" },
		{ "dns_names", "dnsNames" },
		{ "federates_with", "federatesWith" },
		{ "store_svid", "storeSVID" },
		{ "downstream", "downstream" },
		{ "admin", "admin" },
		{ "hint", "hint" },
	};

	for (size_t i = 0; i < sizeof keys / sizeof *keys; i++)
		if (strcmp(keys[i][0], key) == 0)
			return keys[i][1];
	return NULL;
}

/* In a resource, each number is a TTL, and each object is a selector. */
static void print_value(const struct json *value, bool is_resource, struct arena *arena)
{
	int64_t s;

	if (is_resource && value->kind == JSON_NUMBER && json_int64(value, &s)) {
		fputs(duration_exact(s * GO_SECOND, arena), stdout);
	} else if (is_resource && value->kind == JSON_OBJECT) {
		fputs(go_quoted(arena, arena_printf(arena, "%s:%s", value->first->text, value->first->next->text)),
		      stdout);
	} else if (value->kind == JSON_ARRAY || value->kind == JSON_OBJECT) {
		putchar(value->kind == JSON_ARRAY ? '[' : '{');
		for (const struct json *item = value->first; item != NULL; item = item->next) {
			if (value->kind == JSON_OBJECT)
				printf("%s: ", item->name);
			print_value(item, is_resource, arena);
			fputs(item->next != NULL ? ", " : "", stdout);
		}
		putchar(value->kind == JSON_ARRAY ? ']' : '}');
	} else if (value->kind == JSON_BOOL) {
		fputs(value->truth ? "true" : "false", stdout);
	} else {
		fputs(value->kind == JSON_STRING ? go_quoted(arena, value->text) : value->text, stdout);
	}
}

enum code entry_yaml_print(const Pb__Entry *entry, const char *name, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF text = { 0 };
	const struct json *object;
	bool is_resource = true;

	entry_json_write(&text, entry, name, arena);
	TRY(json_parse(buf_text(&text), text.len, arena, &object, err));
	for (const struct json *field = object->first->next; field != NULL; field = field->next) /* after the name */
		is_resource &= resource_key(field->name) != NULL;
	if (is_resource)
		printf("---\napiVersion: spire.spiffe.io/v1alpha1\nkind: ClusterStaticEntry\n"
		       "metadata:\n  name: %s\nspec:\n",
		       go_quoted(arena, name));
	else
		printf("---\nentries:\n- entry_id: %s\n", go_quoted(arena, name));
	for (const struct json *field = object->first->next; field != NULL; field = field->next) {
		printf("  %s: ", is_resource ? resource_key(field->name) : field->name);
		print_value(field, is_resource, arena);
		putchar('\n');
	}
	return CODE_OK;
}
