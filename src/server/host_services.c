/* SPDX-License-Identifier: Apache-2.0 */
/* What only a server tells its plugins: who it is, and which agents it knows. */
#include "plugin_host/services.h"

#include "base/clock.h"
#include "ca/keyring.h"
#include "plugin.pb-c.h"
#include "plugin_host/inside.h"
#include "proto/pb.h"
#include "server/server.h"
#include "store/served_bundle.h"
#include "store/view.h"

#include <openssl/x509.h>
#include <pthread.h>
#include <stdlib.h>

enum { CURRENT_MS = 10 * 1000, FOUND_MAX = 1024 };

/* Of the host's thread. */
static const struct server *server; /* NULL: nothing to tell yet */
static struct reader *reader;

static enum code not_yet(struct host_question *q, const char *what)
{
	return err_set(q->err, CODE_FAILED_PRECONDITION, "%s host service has not been initialized", what);
}

static enum code put_key(EVP_PKEY *key, struct arena *arena, ProtobufCBinaryData *out)
{
	PKCS8_PRIV_KEY_INFO *info = EVP_PKEY2PKCS8(key);
	int len = info != NULL ? i2d_PKCS8_PRIV_KEY_INFO(info, NULL) : 0;
	uint8_t *at = arena_alloc(arena, (size_t)(len > 0 ? len : 0));

	*out = (ProtobufCBinaryData){ (size_t)(len > 0 ? len : 0), at };
	if (len > 0)
		i2d_PKCS8_PRIV_KEY_INFO(info, &at);
	PKCS8_PRIV_KEY_INFO_free(info);
	return len > 0 ? CODE_OK : CODE_INTERNAL;
}

static enum code fetch_identity(struct host_question *q)
{
	OWN_STRUCT(keyring) keyring = server != NULL ? keyring_current(server->keyring) : NULL;
	Pb__PluginIdentity *identity = pb_new(&pb__plugin_identity__descriptor, q->arena);
	Pb__PluginIdentityResponse *out = q->reply;
	OWN_STRUCT(view) view = NULL;

	if (keyring == NULL || keyring->n_server_chain == 0)
		return not_yet(q, "IdentityProvider");
	TRY(view_open(reader, &view, q->err));
	TRY(view_served_bundle(view, server->td, q->arena, &out->bundle, q->err));
	identity->cert_chain = arena_alloc(q->arena, keyring->n_server_chain * sizeof *identity->cert_chain);
	for (size_t i = 0; i < keyring->n_server_chain; i++) {
		const struct span *cert = &keyring->server_chain[i];

		identity->cert_chain[identity->n_cert_chain++] =
			(ProtobufCBinaryData){ cert->len, arena_memdup(q->arena, cert->data, cert->len) };
	}
	if (put_key(keyring->server_key, q->arena, &identity->private_key) != CODE_OK)
		return err_set(q->err, CODE_INTERNAL, "cannot encode the server's private key");
	out->identity = identity;
	return CODE_OK;
}

static pthread_mutex_t found_lock = PTHREAD_MUTEX_INITIALIZER;
static char *found_ids[FOUND_MAX]; /* a ring */
static _Atomic uint64_t n_found;

static void note_found_agent(const char *id)
{
	pthread_mutex_lock(&found_lock);
	free(found_ids[n_found % FOUND_MAX]);
	found_ids[n_found++ % FOUND_MAX] = xstrdup(id);
	pthread_mutex_unlock(&found_lock);
}

uint64_t found_agents_mark(void)
{
	return n_found;
}

struct strings found_agents_since(uint64_t mark, struct arena *arena)
{
	struct strings ids = { arena_alloc(arena, FOUND_MAX * sizeof *ids.items) };

	pthread_mutex_lock(&found_lock);
	for (uint64_t i = n_found; i > mark && ids.n < FOUND_MAX; i--)
		ids.items[ids.n++] = arena_strdup(arena, found_ids[(i - 1) % FOUND_MAX]);
	pthread_mutex_unlock(&found_lock);
	return ids;
}

/* Who trusts on first use must not hear of a state that is old; what two nodes see at once is sorted out by the command that writes the
 * agent's record. */
static enum code get_agent(struct host_question *q)
{
	const Pb__PluginAgentRequest *asked = q->request;
	OWN_STRUCT(view) view = NULL;
	struct agent_record record;
	enum code rc;

	if (server == NULL)
		return not_yet(q, "AgentStore");
	TRY(replica_barrier(server->replica, clock_mono_ms() + CURRENT_MS, q->err));
	TRY(view_open(reader, &view, q->err));
	rc = view_agent(view, asked->agent_id, q->arena, &record, q->err);
	if (rc == CODE_NOT_FOUND)
		return err_set(q->err, rc, "no such agent");
	TRY(rc);
	note_found_agent(record.id);
	((Pb__PluginAgentResponse *)q->reply)->info = (Pb__PluginAgentRequest *)asked;
	return CODE_OK;
}

static const struct host_method identity_methods[] = {
	{ "FetchX509Identity", &pb__empty__descriptor, &pb__plugin_identity_response__descriptor, fetch_identity },
	{ NULL },
};
const struct host_service host_identity_provider = { "spire.hostservice.server.identityprovider.v1.IdentityProvider", identity_methods };

static const struct host_method agent_methods[] = {
	{ "GetAgentInfo", &pb__plugin_agent_request__descriptor, &pb__plugin_agent_response__descriptor, get_agent },
	{ NULL },
};
const struct host_service host_agent_store = { "spire.hostservice.server.agentstore.v1.AgentStore", agent_methods };

/* --- from when on --- */

struct serving {
	const struct server *server;
	struct reader *reader;
};

static void begin_serving(void *arg)
{
	const struct serving *now = arg;

	server = now->server;
	reader = now->reader;
}

static void end_serving(void *arg __attribute__((unused)))
{
	server = NULL;
	services_cancel();
}

enum code external_serve(const struct server *now, struct err *err)
{
	struct serving serving = { .server = now };

	TRY(replica_reader(now->replica, &serving.reader, err));
	if (!host_do(begin_serving, &serving))
		reader_close(serving.reader); /* there are no plugins */
	return CODE_OK;
}

void external_unserve(void)
{
	if (host_do(end_serving, NULL))
		reader_close(TAKE(reader));
}
