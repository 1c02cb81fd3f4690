/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/migrate/move.h"

#include "base/gotime.h"
#include "base/memory.h"
#include "base/reason.h"
#include "cli/print.h"
#include "preflight/service_environment.h"

#include <regex.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

/* --- connection strings --- */

/* What the pattern's last group finds; "": nothing. */
static const char *find(const char *text, const char *pattern, struct arena *arena)
{
	const char *found = "";
	regmatch_t groups[4];
	regex_t regex;

	if (regcomp(&regex, pattern, REG_EXTENDED) != 0)
		out_of_memory(0);
	if (regexec(&regex, text, sizeof groups / sizeof groups[0], groups, 0) == 0) {
		const regmatch_t *last = &groups[regex.re_nsub];

		found = arena_strndup(arena, text + last->rm_so, (size_t)(last->rm_eo - last->rm_so));
	}
	regfree(&regex);
	return found;
}

static bool is_mysql(const struct config *config)
{
	return config->datastore_type != NULL && strstr(config->datastore_type, "mysql") != NULL;
}

/* Go's driver writes MySQL's times without a zone: in UTC, or in that of `loc`. */
static void take_zone(const struct config *config, struct arena *arena)
{
	char *zone = arena_strdup(arena, is_mysql(config) ? find(config->datastore_connection, "[?&]loc=([^&]+)", arena) : "");

	for (char *slash; (slash = strcasestr(zone, "%2F")) != NULL;) {
		*slash = '/';
		memmove(slash + 1, slash + 3, strlen(slash + 3) + 1);
	}
	if (strcmp(zone, "Local") != 0)
		setenv("TZ", zone[0] == '\0' ? "UTC0" : zone, 1);
	tzset();
}

/* Only what is known to be no secret is taken from the string, and only in letters that mean nothing to a shell. */
#define WORD "([[:alnum:]_.-]+)"
struct form {
	const char *command, *parts[4][2]; /* flag and pattern; the last part is the database */
};

static const struct form *form_of(const struct config *config)
{
	static const struct form
		keywords = { "pg_dump --data-only --column-inserts",
			     { { "-h ", "(^| )host='?([[:alnum:]_./:-]+)" },
			       { "-p ", "(^| )port='?" WORD },
			       { "-U ", "(^| )user='?" WORD },
			       { "", "(^| )dbname='?" WORD } } },
		url = { "pg_dump --data-only --column-inserts",
			{ { "-h ", "://(.*@)?" WORD },
			  { "-p ", ":([0-9]+)/[^@]*$" },
			  { "-U ", "://" WORD "[^/]*@" },
			  { "", "://[^/]*/" WORD "[^@]*$" } } },
		mysql = { "mysqldump --no-create-info --complete-insert --hex-blob --single-transaction -p",
			  { { "-h ", "@tcp\\(" WORD },
			    { "-P ", ":([0-9]+)\\)/[^@]*$" },
			    { "-u ", "^" WORD ".*@" },
			    { "", "/" WORD "[^/@]*$" } } };
	const char *text = config->datastore_connection;

	return is_mysql(config) ? &mysql : strncmp(text, "postgres", strlen("postgres")) == 0 ? &url : &keywords;
}

const char *move_database_name(const struct config *config, struct arena *arena)
{
	if (config->datastore_connection == NULL)
		return "";
	return find(config->datastore_connection, form_of(config)->parts[3][1], arena);
}

const char *move_dump_command(const struct config *config, struct arena *arena)
{
	const char *text = config->datastore_connection;
	const struct form *form = form_of(config);
	const char *command = form->command;

	for (size_t i = 0; i < sizeof form->parts / sizeof form->parts[0]; i++) {
		const char *value = find(text, form->parts[i][1], arena);

		if (value[0] != '\0')
			command = arena_printf(arena, "%s %s%s", command, form->parts[i][0], value);
	}
	return command;
}

/* --- the configuration --- */

static enum code bear(enum code rc, struct arena *arena, const char **refused, const struct err *err)
{
	if (rc == CODE_OK || err->reason != REASON_NOT_BUILT)
		return rc;
	*refused = *refused == NULL ? arena_strdup(arena, err->text) : arena_printf(arena, "%s; %s", *refused, err->text);
	return CODE_OK;
}

enum code move_load(const struct config_flags *flags, struct arena *arena, struct config *out, const char **refused,
		    struct config_notes *notes, struct err *err)
{
	struct config_flags all = *flags;
	struct config_notes plugin_notes;

	log_set_level(LOG_FATAL); /* standard output is the report's */
	signal(SIGPIPE, SIG_IGN);
	umask(umask(0) | 0027);
	memory_protect_secrets(false);
	all.bind_address = all.socket_path = all.trust_domain = all.log_file = all.log_format = all.log_level = "";
	*refused = NULL;
	if (bear(config_load(&all, arena, out, notes, err), arena, refused, err) != CODE_OK ||
	    bear(config_plugins(out, arena, &plugin_notes, err), arena, refused, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"invalid configuration (run `" NAME " validate` for details)");
	if (out->key_manager == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s", *refused != NULL ? *refused : "the configuration has no KeyManager");
	for (size_t i = 0; i < plugin_notes.n; i++)
		ARENA_PUSH(arena, notes->items, notes->n, plugin_notes.items[i]);
	take_zone(out, arena);
	service_environment_load();
	return CODE_OK;
}

/* --- reports --- */

void move_print(FILE *out, const char *label, const char *fmt, ...)
{
	OWN_BUF text = { 0 };
	va_list args;

	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	fprintf(out, "%-17s%c %s\n", label, label[0] == '\0' ? ' ' : ':', printable(buf_text(&text)));
}

void move_print_signers(FILE *out, const char *label, const struct signers *signers, const char *place)
{
	char time[GO_TIME_MAX];

	move_print(out, label, "X.509 authority %s until %s", signers->ca->authority_id, go_time_rfc3339(signers->ca->not_after, time));
	if (signers->jwt != NULL)
		move_print(out, "", "JWT key %s until %s", signers->jwt->authority_id, go_time_rfc3339(signers->jwt->not_after, time));
	if (place != NULL)
		move_print(out, "", "keys: %s", place);
}

const char *move_signers_json(const struct signers *signers, struct arena *arena)
{
	return json_object_text(
		arena, J_STR("x509_authority_id", signers->ca == NULL ? "" : signers->ca->authority_id),
		J_NUM("expires_at", signers->ca == NULL ? 0 : signers->ca->not_after),
		J_STR("jwt_authority_id", signers->jwt == NULL ? "" : printable(signers->jwt->authority_id)));
}
