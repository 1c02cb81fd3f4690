/* SPDX-License-Identifier: Apache-2.0 */
/* `status`: the agent's verdict, and for an administrator the facts behind it. */
#include "agent/commands/ask.h"
#include "agent/commands/commands.h"
#include "agent/serve/sockets.h"
#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotime.h"
#include "base/problem.h"
#include "base/string_list.h"
#include "cli/terminal.h"

#include "agent_status.pb-c.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { EXIT_DEGRADED = 3, EXIT_UNHEALTHY = 4 }; /* as for `trefoil status -check` */

struct status_options {
	struct cli_flags cli;
};

/* NULL for 0. */
static const char *timestamp(int64_t unix_s, struct arena *arena)
{
	return unix_s != 0 ? go_time_rfc3339(unix_s, arena_alloc(arena, GO_TIME_MAX)) : NULL;
}

/* "2026-01-02T15:04:05Z (in 59m3s)" */
static const char *moment(int64_t unix_s, struct arena *arena)
{
	int64_t ahead_s = unix_s - clock_wall_s();

	if (unix_s == 0)
		return "never";
	if (llabs(ahead_s) > INT64_MAX / GO_SECOND)
		return timestamp(unix_s, arena);
	return arena_printf(arena, ahead_s > 0 ? "%s (in %s)" : "%s (%s ago)", timestamp(unix_s, arena),
			    duration_rounded(llabs(ahead_s), arena));
}

static void print_line(const char *key, const char *value)
{
	printf("%-19s: %s\n", key, printable(value));
}

static const char *bundle_text(const Pb__AgentReportDetails *d, struct arena *arena)
{
	if (d->x509_authorities == 0)
		return "none";
	return arena_printf(arena, "%" PRIu32 " X.509 %s, %" PRIu32 " JWT %s", d->x509_authorities,
			    cli_plural(d->x509_authorities, "authority", "authorities"), d->jwt_authorities,
			    cli_plural(d->jwt_authorities, "key", "keys"));
}

static const char *remedy_of(const Pb__JobProblem *problem)
{
	enum problem_kind kind = job_kind_of(problem->code);

	return kind != PROBLEM_UNKNOWN ? problem_kinds[kind].remedy : "See the agent's log.";
}

static void print_details(const Pb__AgentReportDetails *d, struct arena *arena)
{
	if (d->problem[0] != '\0')
		print_line("Problem", d->problem);
	for (size_t i = 0; d->jobs != NULL && i < d->jobs->n_problems; i++) {
		if (i > 0 || strcmp(d->jobs->problems[i]->text, d->problem) != 0)
			print_line("Warning", d->jobs->problems[i]->text);
		print_line("Remedy", remedy_of(d->jobs->problems[i]));
	}
	print_line("Agent ID", d->agent_id[0] != '\0' ? d->agent_id : "none");
	if (d->svid_expires_at != 0)
		print_line("Agent SVID expires", moment(d->svid_expires_at, arena));
	print_line("Server", d->server[0] != '\0' ? d->server : "not connected");
	if (d->n_known_servers > 0) {
		print_line("Known servers", strings_join(arena, d->known_servers, d->n_known_servers, ", "));
		print_line("Servers learned", moment(d->learned_at, arena));
	} else if (d->follows_members) {
		print_line("Known servers",
			   "none learned; only the voters and spares of a cluster send their addresses");
	}
	for (size_t i = 0; i < d->n_configured_servers; i++)
		print_line("Configured server", d->configured_servers[i]);
	print_line("Last sync", arena_printf(arena, "%s%s", moment(d->last_sync_at, arena),
					     d->watching ? ", watching for changes" : ""));
	print_line("Trust domain", d->trust_domain);
	print_line("Trust bundle", bundle_text(d, arena));
	if (d->bundle_expires_at != 0)
		print_line("Bundle expires", moment(d->bundle_expires_at, arena));
	if (d->federated_bundles > 0)
		print_line("Federated bundles", arena_printf(arena, "%" PRIu32, d->federated_bundles));
	print_line("Cached entries", arena_printf(arena, "%" PRIu32, d->entries));
	print_line("Cached SVIDs",
		   arena_printf(arena, "%" PRIu32 " X.509, %" PRIu32 " JWT", d->x509_svids, d->jwt_svids));
	print_line("Started", moment(d->started_at, arena));
	print_line("Version", d->version);
	print_line("Last error", d->last_error_at == 0 ? "none" : plain_error(d->last_error));
	if (d->last_error_at != 0)
		print_line("Last error at", moment(d->last_error_at, arena));
}

static void print_pretty(const Pb__AgentReport *status, int exit_code, struct arena *arena)
{
	printf("%-19s: ", "Health");
	terminal_print(stdout,
		       exit_code == 0               ? STYLE_GOOD
		       : exit_code == EXIT_DEGRADED ? STYLE_WARNING
						    : STYLE_BAD,
		       printable(status->health));
	putchar('\n');
	if (status->problem_count > 0 && exit_code == 0)
		print_line("Problems", arena_printf(arena, "%" PRIu32, status->problem_count));
	if (status->details != NULL)
		print_details(status->details, arena);
	else
		terminal_say("For details, run this command as root or as the agent's user, outside of any container.");
}

static void put_problems(struct buf *out, const Pb__JobProblems *list, struct arena *arena)
{
	OWN_BUF problems = { 0 };

	for (size_t i = 0; list != NULL && i < list->n_problems; i++) {
		const Pb__JobProblem *p = list->problems[i];

		json_write_object(&problems, J_STR("code", p->code), J_STR("text", p->text),
				  J_STR("remedy", remedy_of(p)), J_OPT("subject", p->subject),
				  J_OPT("deadline", timestamp(p->deadline, arena) ?: ""));
	}
	json_write(out, J_ARRAY("problems", J_FROM(&problems)));
}

static void print_as_json(const Pb__AgentReport *status, struct arena *arena)
{
	const Pb__AgentReportDetails *d = status->details;
	OWN_BUF details = { 0 };

	if (d != NULL) {
		json_write(&details, J_STR("problem", d->problem), J_STR("agent_id", d->agent_id),
			   J_STR("svid_expires_at", timestamp(d->svid_expires_at, arena)), J_STR("server", d->server),
			   J_STRINGS("configured_servers", d->configured_servers, d->n_configured_servers),
			   J_STR("last_sync_at", timestamp(d->last_sync_at, arena)), J_BOOL("watching", d->watching),
			   J_STR("trust_domain", d->trust_domain));
		json_write(&details, J_BOOL("follows_members", d->follows_members),
			   J_STRINGS("known_servers", d->known_servers, d->n_known_servers),
			   J_STR("servers_learned_at", timestamp(d->learned_at, arena)));
		json_write(&details,
			   J_OBJECT("bundle", J_NUM("x509_authorities", d->x509_authorities),
				    J_NUM("jwt_authorities", d->jwt_authorities),
				    J_STR("expires_at", timestamp(d->bundle_expires_at, arena))),
			   J_NUM("federated_bundles", d->federated_bundles), J_NUM("entries", d->entries),
			   J_NUM("x509_svids", d->x509_svids), J_NUM("jwt_svids", d->jwt_svids),
			   J_STR("started_at", timestamp(d->started_at, arena)), J_STR("version", d->version),
			   J_STR("last_error", d->last_error),
			   J_STR("last_error_at", timestamp(d->last_error_at, arena)));
		put_problems(&details, d->jobs, arena);
	}
	print_object(stdout, J_STR("health", status->health), J_BOOL("restricted", d == NULL),
		     J_IF(d != NULL, J_FROM(&details)));
}

static enum code show_status(struct cli *cli, const void *options __attribute__((unused)), struct err *err)
{
	Pb__Empty request = PB__EMPTY__INIT;
	Pb__AgentReport *status;
	enum code rc = ask_or_fall_back(cli, ASK_SERVICE_DIRECTORY "/" AGENT_STATUS_SOCKET,
					RPC_AGENT_STATUS(&request, &status), err);

	if (rc == CODE_UNIMPLEMENTED)
		return err_set(err, rc,
			       "the agent does not support `status`: it is SPIRE's agent, or is more than one release "
			       "older than this program; use `healthcheck` instead");
	TRY(rc);
	if (strcmp(status->health, "healthy") != 0)
		cli->exit_code = strcmp(status->health, "degraded") == 0 ? EXIT_DEGRADED : EXIT_UNHEALTHY;
	if (cli_json(cli))
		print_as_json(status, cli->arena);
	else
		print_pretty(status, cli->exit_code, cli->arena);
	if (cli->exit_code != 0)
		return err_set(err, CODE_ABORTED, "the agent is %s", printable(status->health));
	return CODE_OK;
}

static const struct flag flags[] = { ASK_FLAGS(struct status_options), FLAG_END };

const struct cli_command cmd_agent_status = { { "status", flags }, sizeof(struct status_options), show_status };
