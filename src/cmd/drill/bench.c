/* SPDX-License-Identifier: Apache-2.0 */
/* `bench`: how many SVIDs, renewals and changes a second a server takes from here, ours or SPIRE's: it uses what both have. One load after
 * the other, each with so many clients, each of which has a connection of its own and asks again as soon as it has an answer. */
#include "base/clock.h"
#include "base/rand.h"
#include "cli/cli.h"
#include "cli/interrupt.h"
#include "cli/print.h"
#include "cli/reach.h"
#include "cli/terminal.h"
#include "cmd/admin/csr.h"
#include "cmd/commands.h"
#include "cmd/drill/drill_load.h"
#include "cmd/drill/probe_agent.h"

#include "agent.pb-c.h"
#include "entry.pb-c.h"
#include "svid.pb-c.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CLIENTS_MAX = 256, SECONDS_MAX = 600, CALL_MS = 12 * 1000, SVID_TTL_S = 300, DELETE_AT_ONCE = 200 };
enum { CONNECT_MS = 5000 };

struct bench_options {
	struct cli_flags cli;
	const char *loads, *agent_address;
	int64_t clients, duration_ns;
};

struct worker;

struct load {
	const char *name;
	enum code (*once)(struct worker *worker, struct arena *arena, struct err *err);
	bool by_agent;
};

struct bench {
	const struct bench_options *options;
	struct reach *reach;
	const char **servers; /* none: the socket */
	size_t n_servers;
	const char *td;
	char run[9];
	struct buf csr;
	const struct load *load;
	int64_t end_ms;
};

struct worker {
	struct bench *bench;
	pthread_t thread;
	unsigned number;
	struct client *client;
	struct probe_agent *agent;
	struct arena *arena; /* of `ids` */
	const char **ids;    /* entries made */
	uint64_t n, failed, cap, n_ids, cap_ids;
	uint32_t *took_us; /* by call that succeeded */
	struct err err;    /* the last failure */
};

static Pb__SPIFFEID id_of(const struct bench *bench, const char *path)
{
	Pb__SPIFFEID id = PB__SPIFFEID__INIT;

	id.trust_domain = bench->td;
	id.path = path;
	return id;
}

/* --- the loads --- */

static enum code mint_x509(struct worker *worker, struct arena *arena, struct err *err)
{
	Pb__MintX509SVIDRequest request = PB__MINT_X509_SVIDREQUEST__INIT;

	request.csr = (ProtobufCBinaryData){ worker->bench->csr.len, worker->bench->csr.data };
	request.ttl = SVID_TTL_S;
	return client_rpc(worker->client, RPC(MintX509SVID, &request, NULL), arena, err);
}

static enum code mint_jwt(struct worker *worker, struct arena *arena, struct err *err)
{
	Pb__MintJWTSVIDRequest request = PB__MINT_JWTSVIDREQUEST__INIT;
	Pb__SPIFFEID id = id_of(worker->bench, "/bench");
	const char *audience = "bench";

	request.id = &id;
	request.audience = &audience;
	request.n_audience = 1;
	request.ttl = SVID_TTL_S;
	return client_rpc(worker->client, RPC(MintJWTSVID, &request, NULL), arena, err);
}

static enum code renew(struct worker *worker, struct arena *arena __attribute__((unused)), struct err *err)
{
	bool answered;

	return probe_agent_renew(worker->agent, &answered, err);
}

static void keep_id(struct worker *worker, const char *id)
{
	if (worker->n_ids == worker->cap_ids) {
		worker->cap_ids = 2 * worker->cap_ids + 1024;
		worker->ids = xrealloc(worker->ids, worker->cap_ids * sizeof *worker->ids);
	}
	worker->ids[worker->n_ids++] = arena_strdup(worker->arena, id);
}

static enum code create_entry(struct worker *worker, struct arena *arena, struct err *err)
{
	const char *parent = arena_printf(arena, "/bench/%s", worker->bench->run);
	Pb__SPIFFEID parent_id = id_of(worker->bench, parent);
	Pb__SPIFFEID id = id_of(worker->bench, arena_printf(arena, "%s/%u/%" PRIu64, parent, worker->number, worker->n + worker->failed));
	Pb__Selector selector = PB__SELECTOR__INIT, *selectors = &selector;
	Pb__Entry entry = PB__ENTRY__INIT, *entries = &entry;
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	const Pb__BatchCreateEntryResponse__Result *result;
	Pb__BatchCreateEntryResponse *reply;

	selector.type = "bench";
	selector.value = "load";
	entry.spiffe_id = &id;
	entry.parent_id = &parent_id;
	entry.selectors = &selectors;
	entry.n_selectors = 1;
	request.entries = &entries;
	request.n_entries = 1;
	TRY(client_rpc(worker->client, RPC(BatchCreateEntry, &request, &reply), arena, err));
	if (reply->n_results != 1)
		return err_set(err, CODE_INTERNAL, "the server's response contains no result");
	result = reply->results[0];
	if (result->status != NULL && result->status->code != CODE_OK)
		return err_set(err, (enum code)result->status->code, "%s", result->status->message);
	if (result->entry != NULL)
		keep_id(worker, result->entry->id);
	return CODE_OK;
}

static const struct load loads[] = {
	{ "x509", mint_x509, false },
	{ "jwt", mint_jwt, false },
	{ "renew", renew, true },
	{ "entry", create_entry, false },
};

/* --- a client --- */

static enum code open_admin(struct worker *worker, struct err *err)
{
	const struct bench *bench = worker->bench;
	const char *address = bench->n_servers > 0 ? bench->servers[worker->number % bench->n_servers] : NULL;

	TRY(reach_connect(bench->reach, address, CALL_MS, &worker->client, err));
	client_timeout(worker->client, CALL_MS);
	drill_label_writes(worker->client, NAME " bench");
	if (!bench->load->by_agent)
		return CODE_OK;
	return probe_agent_join(worker->client, address != NULL ? address : bench->options->agent_address, bench->td,
				&worker->agent, err);
}

static void note(struct worker *worker, enum code rc, int64_t took_us)
{
	if (rc != CODE_OK) {
		worker->failed++;
		return;
	}
	if (worker->n == worker->cap) {
		worker->cap = 2 * worker->cap + 1024;
		worker->took_us = xrealloc(worker->took_us, worker->cap * sizeof *worker->took_us);
	}
	worker->took_us[worker->n++] = (uint32_t)took_us;
}

/* Until the time is over, or its connection is lost. */
static void *work(void *arg)
{
	struct worker *worker = arg;

	while (clock_mono_ms() < worker->bench->end_ms && !interrupted()) {
		OWN_STRUCT(arena) arena = arena_new();
		int64_t began_us = clock_mono_us();
		enum code rc = worker->bench->load->once(worker, arena, &worker->err);

		note(worker, rc, clock_mono_us() - began_us);
		if (rc != CODE_OK && !worker->bench->load->by_agent && client_trailer(worker->client, "grpc-status") == NULL)
			break;
	}
	return NULL;
}

/* --- after a load --- */

/* What it has made goes again. */
static enum code clean_up(struct worker *worker, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (uint64_t at = 0; at < worker->n_ids; at += DELETE_AT_ONCE) {
		Pb__BatchDeleteEntryRequest request = PB__BATCH_DELETE_ENTRY_REQUEST__INIT;

		request.ids = worker->ids + at;
		request.n_ids = worker->n_ids - at < DELETE_AT_ONCE ? worker->n_ids - at : DELETE_AT_ONCE;
		TRY(client_rpc(worker->client, RPC(BatchDeleteEntry, &request, NULL), arena, err));
	}
	if (worker->agent != NULL) {
		Pb__SPIFFEID id = id_of(worker->bench, probe_agent_path(worker->agent));
		Pb__DeleteAgentRequest request = PB__DELETE_AGENT_REQUEST__INIT;

		request.id = &id;
		return client_rpc(worker->client, RPC(DeleteAgent, &request, NULL), arena, err);
	}
	return CODE_OK;
}

static void worker_done(struct worker *worker)
{
	client_close(worker->client);
	probe_agent_free(worker->agent);
	arena_free(worker->arena);
	free(worker->ids);
	free(worker->took_us);
}

static int by_size(const void *a, const void *b)
{
	const uint32_t *left = a, *right = b;

	return *left < *right ? -1 : *left > *right;
}

static double percentile_ms(const uint32_t *sorted, uint64_t n, unsigned p)
{
	size_t rank = (n * p + 99) / 100;

	return n == 0 ? 0 : sorted[rank - 1] / 1000.0;
}

static void report(const struct cli *cli, const struct bench *bench, const struct worker *workers, double seconds)
{
	uint64_t n = 0, failed = 0, at = 0;
	double p50, p99, max;
	uint32_t *all;

	for (int64_t i = 0; i < bench->options->clients; i++) {
		n += workers[i].n;
		failed += workers[i].failed;
	}
	all = xcalloc(n + 1, sizeof *all);
	for (int64_t i = 0; i < bench->options->clients; i++) {
		memcpy(all + at, workers[i].took_us, workers[i].n * sizeof *all);
		at += workers[i].n;
	}
	qsort(all, n, sizeof *all, by_size);
	p50 = percentile_ms(all, n, 50);
	p99 = percentile_ms(all, n, 99);
	max = percentile_ms(all, n, 100);
	if (cli_json(cli))
		print_object(stdout, J_STR("load", bench->load->name), J_NUM("clients", bench->options->clients),
			     J_REAL("seconds", "%.1f", seconds), J_NUM("done", n), J_NUM("failed", failed),
			     J_REAL("per_s", "%.1f", (double)n / seconds), J_REAL("p50_ms", "%.2f", p50),
			     J_REAL("p99_ms", "%.2f", p99), J_REAL("max_ms", "%.2f", max));
	else
		printf("%-6s clients %" PRId64 ", %.1f s: done %" PRIu64 ", failed %" PRIu64
		       ", %.1f per second; p50 %.2f ms, p99 %.2f ms, max %.2f ms\n",
		       bench->load->name, bench->options->clients, seconds, n, failed, (double)n / seconds, p50, p99,
		       max);
	fflush(stdout);
	free(all);
}

/* --- the whole --- */

static enum code run_load(struct cli *cli, struct bench *bench, struct worker *workers, struct err *err)
{
	const int64_t clients = bench->options->clients;
	int64_t began_ms, started = 0;
	uint64_t done = 0;

	for (int64_t i = 0; i < clients; i++) {
		workers[i] = (struct worker){ .bench = bench, .number = (unsigned)i, .arena = arena_new() };
		TRY(open_admin(&workers[i], err));
	}
	terminal_busy(arena_printf(cli->arena, "Measuring %s", bench->load->name));
	began_ms = clock_mono_ms();
	bench->end_ms = began_ms + bench->options->duration_ns / 1000000;
	while (started < clients && pthread_create(&workers[started].thread, NULL, work, &workers[started]) == 0)
		started++;
	for (int64_t i = 0; i < started; i++) {
		pthread_join(workers[i].thread, NULL);
		done += workers[i].n;
		if (workers[i].failed > 0)
			*err = workers[i].err;
	}
	terminal_idle();
	if (started < clients)
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "only %" PRId64 " of %" PRId64 " threads could be started", started, clients);
	report(cli, bench, workers, (double)(clock_mono_ms() - began_ms) / 1000);
	if (done > 0 && err->text[0] != '\0')
		show_error("The last failure: ", err->text);
	return done > 0 ? CODE_OK : err->code;
}

static enum code run_one(struct cli *cli, struct bench *bench, struct err *err)
{
	struct worker *workers = xcalloc((size_t)bench->options->clients, sizeof *workers);
	enum code rc = run_load(cli, bench, workers, err);

	for (int64_t i = 0; i < bench->options->clients; i++) {
		struct err why = { 0 };

		if (workers[i].client != NULL && clean_up(&workers[i], &why) != CODE_OK)
			fprintf(stderr,
				"Cannot delete the test data of client %" PRId64 " (parent ID path /bench/%s): %s\n", i,
				bench->run, why.text);
		worker_done(&workers[i]);
	}
	free(workers);
	return rc;
}

static enum code learn_td(struct cli *cli, struct bench *bench, struct err *err)
{
	const struct strings none = { 0 };
	OWN_BUF key = { 0 };
	enum code rc;

	TRY(cli_trust_domain(cli, &bench->td, err));
	rc = csr_make(KEY_EC_P256, arena_printf(cli->arena, "spiffe://%s/bench", bench->td), &none, &bench->csr, &key,
		      err);
	if (key.len > 0)
		explicit_bzero(key.data, key.len); /* nobody wants it */
	return rc;
}

/* A context also lists members that are down, or that this machine cannot reach. The load omits those. */
static enum code find_servers(struct cli *cli, struct bench *bench, struct err *err)
{
	struct err why = { 0 };
	const char *address;

	for (size_t i = 0; (address = reach_server(bench->reach, i)) != NULL; i++) {
		OWN_STRUCT(client) client = NULL;

		if (reach_context(bench->reach) != NULL &&
		    reach_connect(bench->reach, address, CONNECT_MS, &client, &why) != CODE_OK) {
			terminal_say("Warning: the load omits %s: %s", printable(address), printable(why.text));
			continue;
		}
		ARENA_PUSH(cli->arena, bench->servers, bench->n_servers, address);
	}
	if (bench->n_servers == 0 && reach_by_tcp(bench->reach))
		return err_set(err, CODE_UNAVAILABLE, "cannot reach any server of the context: %s", why.text);
	return CODE_OK;
}

static const struct load *find_load(const char *name)
{
	for (size_t i = 0; i < sizeof loads / sizeof loads[0]; i++)
		if (strcmp(loads[i].name, name) == 0)
			return &loads[i];
	return NULL;
}

static enum code run_bench(struct cli *cli, const void *options, struct err *err)
{
	const struct bench_options *o = options;
	struct bench bench = { .options = o };
	char id[37], *names = arena_strdup(cli->arena, o->loads), *save = NULL;
	enum code rc;

	if (o->clients < 1 || o->clients > CLIENTS_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "-clients must be between 1 and %d", CLIENTS_MAX);
	if (o->duration_ns <= 0 || o->duration_ns > SECONDS_MAX * INT64_C(1000000000))
		return err_set(err, CODE_INVALID_ARGUMENT, "-for must be positive and at most %d minutes",
			       SECONDS_MAX / 60);
	for (char *name = strtok_r(arena_strdup(cli->arena, names), ",", &save); name != NULL; name = strtok_r(NULL, ",", &save))
		if (find_load(name) == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT,
				       "-load: expected x509, jwt, renew or entry, got '%s'", name);
	client_is_load = true;
	rand_uuid4(id);
	snprintf(bench.run, sizeof bench.run, "%.8s", id);
	TRY(cli_reach(cli, &bench.reach, err));
	rc = learn_td(cli, &bench, err);
	if (rc == CODE_OK)
		rc = BUSY(CLI_WAITING, find_servers(cli, &bench, err));
	interrupt_defer();
	for (char *name = strtok_r(names, ",", &save); name != NULL && rc == CODE_OK && !interrupted(); name = strtok_r(NULL, ",", &save)) {
		bench.load = find_load(name);
		rc = run_one(cli, &bench, err);
	}
	buf_done(&bench.csr);
	return rc;
}

static const struct flag bench_flags[] = {
	CLI_FLAGS(struct bench_options),
	FLAG_STRING(struct bench_options, loads, "load", "x509,jwt,entry",
		    "Comma-separated loads to run in turn: x509, jwt (mint SVIDs), renew (renew agents), entry (create "
		    "entries, deleted afterwards)"),
	FLAG_INT(struct bench_options, clients, "clients", 8,
		 "Number of concurrent clients, each with its own connection"),
	FLAG_DURATION(struct bench_options, duration_ns, "for", 5 * INT64_C(1000000000), "Duration of each load"),
	FLAG_STRING(struct bench_options, agent_address, "agentAddress", "127.0.0.1:8081",
		    "API address (HOST:PORT) of the server at -socketPath, for the renew load"),
	FLAG_END,
};
const struct cli_command cmd_bench = { { "bench", bench_flags, .lenient = "load agentAddress" },
				       sizeof(struct bench_options),
				       run_bench };
