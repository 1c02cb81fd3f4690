/* SPDX-License-Identifier: Apache-2.0 */
/* The connection. One task of its own makes it, so that no caller who gives up ends the try for the others. */
#include "agent/sync/uplink_inside.h"

#include "base/clock.h"
#include "base/offload.h"
#include "base/rand.h"
#include "base/reason.h"
#include "base/resolve.h"
#include "base/task.h"
#include "ca/chain.h"
#include "ca/leaf.h"
#include "config/agent.h"
#include "net/lookup.h"
#include "net/peer_conn.h"
#include "proto/pb.h"

#include <netdb.h>

/* Each address first gets one short attempt, so that a silent server costs little. Addresses that time out then get a
 * long one: a fleet that reconnects at once must wait for its handshakes, and giving up early would make that worse. */
enum { QUICK_MS = 2000, DIAL_MS = 3000, HANDSHAKE_MS = 15 * 1000, HANDSHAKE_AMONG_MANY_MS = 5000 };
enum { MOVE_EVERY_MS = 5000 }; /* after a burst, when servers keep answering UNAVAILABLE */

/* --- who answers --- */

static enum code check_chain(const Pb__Bundle *trusted, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	OWN_CERTS roots = { 0 };
	OWN_CERTS between = { 0 };
	OWN_CERTS issuers = { 0 };
	X509 *root;

	for (size_t i = 0; i < trusted->n_x509_authorities; i++)
		if (cert_parse(pb_span(trusted->x509_authorities[i]->asn1), &root, NULL) == CODE_OK)
			certs_add(&roots, root);
	for (int i = 1; i < sk_X509_num(chain); i++)
		if (X509_up_ref(sk_X509_value(chain, i)) == 1)
			certs_add(&between, sk_X509_value(chain, i));
	if (chain_verify(leaf, &between, &roots, clock_wall_s(), &issuers, err) == CODE_OK)
		return CODE_OK;
	err_reason(err, REASON_UNVERIFIED);
	return err_wrap(err, CODE_UNAVAILABLE, "x509svid: could not verify leaf certificate");
}

static enum code verify(void *peer, X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct uplink *uplink = peer;
	struct spiffe_id id;

	TRY(leaf_id(leaf, arena, &id, err));
	TRY(leaf_check(leaf, err));
	if (strcmp(id.text, id_of_server(uplink->config->trust_domain, arena)) != 0)
		return err_set(err, CODE_UNAVAILABLE, "unexpected ID \"%s\": expected a server of trust_domain %s",
			       id.text, uplink->config->trust_domain);
	return *uplink->trusted == NULL ? CODE_OK : check_chain(*uplink->trusted, leaf, chain, err);
}

static struct identity *own_identity(void *ctx)
{
	const struct uplink *uplink = ctx;

	return uplink->identity == NULL ? NULL : identity_ref(uplink->identity);
}

enum code uplink_new(const struct config *config, struct conn_pool *pool, const Pb__Bundle *const *trusted, struct uplink **out, struct err *err)
{
	struct uplink *uplink = *out = xcalloc(1, sizeof *uplink);
	const struct tls_options options = { .client = true, .only_pq = config->require_pq_kem, .identity = own_identity, .ctx = uplink, .verify = verify };

	uplink->config = config;
	uplink->pool = pool;
	uplink->trusted = trusted;
	uplink->turn = (unsigned)rand_u64();
	condition_init(&uplink->news);
	condition_init(&uplink->look_now);
	list_init(&uplink->exchanges);
	return tls_context_new(&options, &uplink->tls, err);
}

void uplink_free(struct uplink *uplink)
{
	if (uplink == NULL)
		return;
	for (struct allowance *allowance = uplink->allowances, *next; allowance != NULL; allowance = next) {
		next = allowance->next;
		free(allowance);
	}
	tls_context_free(uplink->tls);
	identity_unref(uplink->identity);
	free(uplink);
}

/* --- where they are --- */

struct query {
	char *name;
	struct addresses *found;
	int status;
};

static void look_up(void *ctx)
{
	struct query *query = ctx;

	lookup_remember(query->name);
	query->status = lookup_wait(query->name, DIAL_MS, &query->found);
}

static void query_free(void *ctx)
{
	struct query *query = ctx;

	free(query->name);
	free(query->found);
	free(query);
}

struct server_place {
	char address[96]; /* with the port */
	const char *name;
	bool has_failed; /* for another reason than a timeout */
};

static void add_places(struct uplink *uplink, const char *name, struct buf *places)
{
	struct query *query = xmemdup(&(struct query){ .name = xstrdup(name) }, sizeof *query);

	if (!resolve_at_once(name, "0", &query->found, &query->status) &&
	    offload(look_up, query_free, query) != CODE_OK)
		return;
	if (query->status != 0)
		err_set(&uplink->why, CODE_UNAVAILABLE, "lookup %s: %s", name, resolve_error(query->status));
	for (size_t i = 0; query->status == 0 && i < query->found->n; i++) {
		const struct address *at = &query->found->list[i];
		struct server_place place = { .name = name };
		char ip[64] = "";

		getnameinfo((const struct sockaddr *)&at->at, at->len, ip, sizeof ip, NULL, 0, NI_NUMERICHOST);
		snprintf(place.address, sizeof place.address, strchr(ip, ':') != NULL ? "[%s]:%d" : "%s:%d", ip, uplink->config->agent->server_port);
		buf_append(places, &place, sizeof place);
	}
	query_free(query);
}

static int by_address(const void *a, const void *b)
{
	return strcmp(((const struct server_place *)a)->address, ((const struct server_place *)b)->address);
}

/* --- connecting --- */

static void dialled(void *ctx, int fd, int number __attribute__((unused)), const char *why)
{
	struct uplink *uplink = ctx;

	uplink->dialing = NULL;
	uplink->fd = fd;
	if (fd < 0)
		err_set(&uplink->why, CODE_UNAVAILABLE, "%s", why);
	condition_wake(&uplink->news);
}

static void opened(void *ctx)
{
	struct uplink *uplink = ctx;

	uplink->is_open = true;
	condition_wake(&uplink->news);
}

static void closed(void *ctx, const struct h2_client *client, const struct err *why)
{
	struct uplink *uplink = ctx;

	if (client != uplink->client)
		return;
	err_because(&uplink->why, CODE_UNAVAILABLE, why->reason, "%s%s", uplink->is_open ? "" : "authentication handshake failed: ",
		    why->code == CODE_OK ? "EOF" : why->text);
	uplink->client = NULL;
	uplink->generation += uplink->is_open;
	uplink->is_open = false;
	uplink->turn++;
	condition_wake(&uplink->news);
}

static bool try_place(struct uplink *uplink, struct server_place *place, int64_t dial_ms, int64_t handshake_ms)
{
	int64_t began_ms = clock_mono_ms();
	struct conn_options options = { .tcp = true, .tls = uplink->tls, .handshake_ms = handshake_ms, .server_name = place->name, .ctx = uplink, .peer = uplink };

	uplink->fd = -1;
	uplink->dialing = dialing_start(loop_self(), place->address, dial_ms, dialled, uplink);
	while (uplink->dialing != NULL)
		if (condition_wait(&uplink->news, INT64_MAX) != CODE_OK)
			dialing_cancel(TAKE(uplink->dialing));
	options.fd = uplink->fd;
	uplink->n_clients++;
	if (options.fd >= 0 && h2_client_open_tls(uplink->pool, &options, opened, closed, &uplink->client, &uplink->why) == CODE_OK)
		while (uplink->client != NULL && !uplink->is_open && condition_wait(&uplink->news, INT64_MAX) == CODE_OK)
			continue;
	if (!uplink->is_open) {
		place->has_failed = clock_mono_ms() - began_ms < QUICK_MS * 3 / 4;
		err_wrap(&uplink->why, CODE_UNAVAILABLE, "dial tcp %s", place->address);
		return false;
	}
	uplink->connects_slowly = clock_mono_ms() - began_ms >= QUICK_MS;
	snprintf(uplink->address, sizeof uplink->address, "%s", place->address);
	return true;
}

/* Tries each address once, beginning at `turn`. */
static void try_places(struct uplink *uplink, struct server_place *places, unsigned turn, bool quickly,
		       struct err *unverified)
{
	size_t n = uplink->n_places;
	int64_t handshake_ms = quickly ? QUICK_MS : n > 1 ? HANDSHAKE_AMONG_MANY_MS : HANDSHAKE_MS;

	for (size_t i = 0; i < n && !uplink->is_open && !task_cancelled(); i++, turn++) {
		if (places[turn % n].has_failed)
			continue;
		if (try_place(uplink, &places[turn % n], quickly ? QUICK_MS : DIAL_MS, handshake_ms))
			uplink->turn = turn;
		else if (uplink->why.reason == REASON_UNVERIFIED)
			*unverified = uplink->why;
	}
}

static void connect_any(void *arg)
{
	struct uplink *uplink = arg;
	const struct strings *names = &uplink->config->agent->servers;
	struct err unverified = { 0 };
	unsigned turn = uplink->turn;
	OWN_BUF places = { 0 };
	size_t n;

	for (size_t i = 0; i < names->n; i++)
		add_places(uplink, names->items[i], &places);
	n = places.len / sizeof(struct server_place);
	if (n > 1) /* DNS gives them in any order */
		qsort(places.data, n, sizeof(struct server_place), by_address);
	uplink->n_places = n;
	if (!uplink->connects_slowly)
		try_places(uplink, (struct server_place *)(void *)places.data, turn, true, &unverified);
	try_places(uplink, (struct server_place *)(void *)places.data, turn, false, &unverified);
	if (unverified.code != CODE_OK) /* it says more than that the next address refuses */
		uplink->why = unverified;
	if (!uplink->is_open)
		uplink->turn = turn;
	uplink->is_connecting = false;
	condition_wake(&uplink->news);
}

enum code uplink_connect(struct uplink *uplink, struct err *err)
{
	if (uplink->is_open && !h2_client_takes_calls(uplink->client))
		uplink_move_on(uplink, uplink->n_clients, false);
	if (!uplink->is_open && !uplink->is_connecting)
		uplink->is_connecting = task_spawn(loop_self(), "connect", connect_any, uplink) != NULL;
	while (uplink->is_connecting)
		if (condition_wait(&uplink->news, INT64_MAX) != CODE_OK)
			return err_set(err, CODE_UNAVAILABLE, "no server has responded yet");
	if (uplink->is_open)
		return CODE_OK;
	return err_because(err, CODE_UNAVAILABLE, uplink->why.reason, "rpc error: code = Unavailable desc = connection error: %s", uplink->why.text);
}

void uplink_hang_up(struct uplink *uplink)
{
	if (uplink->is_open)
		h2_client_retire(TAKE(uplink->client));
	else if (uplink->client != NULL)
		h2_client_close(uplink->client, "the agent is reconnecting");
	uplink->is_open = false;
}

void uplink_move_on(struct uplink *uplink, uint64_t client, bool silent)
{
	if (client != uplink->n_clients || !uplink->is_open)
		return;
	if (silent) {
		h2_client_close(uplink->client, "the server is not responding");
		return;
	}
	uplink->turn++;
	uplink->generation++;
	uplink_hang_up(uplink);
}

void uplink_avoid(struct uplink *uplink, uint64_t client)
{
	int64_t now_ms = clock_mono_ms(), burst = 2 * (int64_t)uplink->n_places;
	int64_t paid_ms = uplink->moves_paid_ms > now_ms ? uplink->moves_paid_ms : now_ms;

	if (client != uplink->n_clients || !uplink->is_open || paid_ms - now_ms > (burst - 1) * MOVE_EVERY_MS)
		return;
	uplink->moves_paid_ms = paid_ms + MOVE_EVERY_MS;
	uplink_move_on(uplink, client, false);
}

uint64_t uplink_generation(const struct uplink *uplink)
{
	return uplink->generation;
}

void uplink_set_identity(struct uplink *uplink, struct identity *identity)
{
	identity_unref(uplink->identity);
	uplink->identity = identity_ref(identity);
	uplink_hang_up(uplink);
}
