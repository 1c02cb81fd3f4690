/* SPDX-License-Identifier: Apache-2.0 */
/* DataStore "sql": SPIRE's database. It is read, checked and set aside. */
#include "config/plugin.h"

#include "base/gotext.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

struct datastore {
	struct raw_node database_type;
	const char *connection_string, *ro_connection_string, *root_ca_path, *client_cert_path, *client_key_path;
	const char *conn_max_lifetime;
	int64_t max_open_conns, max_idle_conns;
	enum tri disable_migration, log_sql;
};

#define UNUSED_KEY "Ignored: the server keeps its state in `data_dir`"

static const struct option options[] = {
	OPT(NODE, datastore, database_type, "database_type", NULL,
	    "Type of SPIRE's database: the string `sqlite3`, `postgres` or `mysql`, or a block `aws_postgres`, "
	    "`aws_mysql`, `azure_postgres` or `azure_mysql`. Required. Used only to migrate from or to SPIRE"),
	OPT(STRING, datastore, connection_string, "connection_string", NULL,
	    "Connection string of SPIRE's database. Required. Used only to migrate from or to SPIRE. See "
	    "docs/deploy/migrate-from-spire.md"),
	OPT(STRING, datastore, ro_connection_string, "ro_connection_string", NULL, UNUSED_KEY),
	OPT(STRING, datastore, root_ca_path, "root_ca_path", NULL, UNUSED_KEY),
	OPT(STRING, datastore, client_cert_path, "client_cert_path", NULL, UNUSED_KEY),
	OPT(STRING, datastore, client_key_path, "client_key_path", NULL, UNUSED_KEY),
	OPT(STRING, datastore, conn_max_lifetime, "conn_max_lifetime", NULL, UNUSED_KEY),
	OPT(INT, datastore, max_open_conns, "max_open_conns", NULL, UNUSED_KEY),
	OPT(INT, datastore, max_idle_conns, "max_idle_conns", NULL, UNUSED_KEY),
	OPT(BOOL, datastore, disable_migration, "disable_migration", NULL, UNUSED_KEY),
	OPT(BOOL, datastore, log_sql, "log_sql", NULL, UNUSED_KEY),
	END,
};

static enum code sql_error(struct err *err, const char *text)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "datastore-sql: %s", text);
}

/* aws_mysql { region = ... } or azure_mysql { ... } as database_type. */
static enum code cloud_type(const struct raw_node *node, const char **out, struct err *err)
{
	const struct hcl_item *item = node->items;
	const char *name;

	if (item == NULL || item->next != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "exactly one database type is expected");
	if (item->n_keys != 1 || item->value->kind != HCL_OBJECT)
		return err_set(err, CODE_INVALID_ARGUMENT, "exactly one key is expected");
	*out = name = item->keys[0].text;
	if (strcmp(name, "azure_mysql") == 0 || strcmp(name, "azure_postgres") == 0)
		return CODE_OK;
	if (strcmp(name, "aws_mysql") != 0 && strcmp(name, "aws_postgres") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "unknown database type: %s", name);
	for (const struct hcl_item *at = item->value->items; at != NULL; at = at->next)
		if (strcasecmp(at->keys[0].text, "region") == 0 && at->value->kind == HCL_STRING &&
		    at->value->text[0] != '\0')
			return CODE_OK;
	return sql_error(err, "region must be specified");
}

static enum code database_type(const struct raw_node *node, const char **out, struct err *err)
{
	if (node->literal != NULL && (node->literal->kind == HCL_STRING || node->literal->kind == HCL_NUMBER)) {
		*out = node->literal->text;
		return CODE_OK;
	}
	if (!node->there || node->literal != NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "malformed database type configuration");
	return cloud_type(node, out, err);
}

static bool is_database_type(const char *type)
{
	static const char *const types[] = { "sqlite3",   "postgres",       "mysql",      "aws_postgres",
					     "aws_mysql", "azure_postgres", "azure_mysql" };

	for (size_t i = 0; i < sizeof types / sizeof types[0]; i++)
		if (strcmp(types[i], type) == 0)
			return true;
	return false;
}

/* The file of an SQLite connection string: a path or a file: URI. */
static enum code sqlite_path(struct check *c, const char *text, const char **out, struct err *err)
{
	size_t scheme = 0;

	while (isalnum((unsigned char)text[scheme]) ||
	       (scheme > 0 && text[scheme] != '\0' && strchr("+-.", text[scheme]) != NULL))
		scheme++;
	if (text[scheme] == ':' && scheme > 0 && isalpha((unsigned char)text[0])) {
		if (scheme != 4 || strncasecmp(text, "file", 4) != 0)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "datastore-sql: datastore-sql: unsupported scheme %s",
				       go_quoted(c->arena, arena_strndup(c->arena, text, scheme)));
		text += 5;
		if (strncmp(text, "//", 2) == 0)
			text += 2;
	}
	*out = arena_strndup(c->arena, text, strcspn(text, "?#"));
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct datastore *raw = data;
	const char *type = "";
	int64_t ns;

	TRY(database_type(&raw->database_type, &type, err));
	if (type[0] == '\0')
		return sql_error(err, "database_type must be set");
	if (raw->connection_string == NULL || raw->connection_string[0] == '\0')
		return sql_error(err, "connection_string must be set");
	if (!is_database_type(type))
		return err_set(err, CODE_INVALID_ARGUMENT, "datastore-sql: unsupported database_type: %s", type);
	c->out->datastore_type = type;
	c->out->datastore_connection = raw->connection_string;
	if (strcmp(type, "sqlite3") == 0)
		TRY(sqlite_path(c, raw->connection_string, &c->out->datastore_path, err));
	if (raw->conn_max_lifetime != NULL && go_parse_duration(raw->conn_max_lifetime, &ns, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse conn_max_lifetime %s",
				go_quoted(c->arena, raw->conn_max_lifetime));
	NOTE(c, LOG_INFO, "DataStore is not used; the server keeps its state in the data directory",
	     KV("database_type", type), KV("state", arena_printf(c->arena, "%s/state.db", c->out->data_dir)));
	return CODE_OK;
}

PLUGIN(datastore_sql) = {
	.type = "DataStore",
	.name = "sql",
	.keys = { .size = sizeof(struct datastore), .options = options },
	.check = check,
};
