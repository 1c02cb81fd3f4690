/* SPDX-License-Identifier: Apache-2.0 */
/* UpstreamAuthorities that are external plugins. What they stream at each change of theirs is read by tasks of the rotation's loop: for
 * the CA that was minted last, and for the bundle as a whole. A plugin may have either, both or none. */
#include "authority/upstream.h"
#include "base/clock.h"
#include "base/cond.h"
#include "base/job.h"
#include "base/log.h"
#include "base/task.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"

#include <stdlib.h>

enum { FIRST_MS = 60 * 1000, AGAIN_MS = 5000 };

struct above {
	struct upstream *upstream;
	struct external *plugin;
	struct following *roots; /* of the newest CA; NULL: it has ended */
	bool whole;              /* the bundle is told as a whole */
};

struct following {
	struct above *above;
	struct external_stream *stream;
	struct task *task;
};

static enum code ask(struct above *above, const char *method, const void *request, const ProtobufCMessageDescriptor *type, int64_t deadline_ms,
		     struct arena *arena, void **answer, struct external_stream **out, struct err *err)
{
	OWN_STRUCT(external_stream) stream = NULL;

	TRY(external_stream_open(above->plugin, method, NULL, deadline_ms, &stream, err));
	external_send(stream, request);
	external_send_end(stream);
	TRY(external_recv(stream, type, arena, answer, deadline_ms, err));
	if (*answer == NULL)
		return err_set(err, CODE_INTERNAL, "plugin closed stream unexpectedly");
	*out = TAKE(stream);
	return CODE_OK;
}

static void tell(struct above *above, Pb__X509Certificate **roots, size_t n_roots, Pb__JWTKey **keys, size_t n_keys)
{
	Pb__Bundle bundle = PB__BUNDLE__INIT;

	bundle.x509_authorities = roots;
	bundle.n_x509_authorities = n_roots;
	bundle.jwt_authorities = keys;
	bundle.n_jwt_authorities = n_keys;
	upstream_tell(above->upstream, &bundle);
}

/* --- the CA --- */

/* Until a new CA is minted, or the plugin has no more to say. */
static void follow_roots(void *arg)
{
	struct following *f = arg;
	struct above *above = f->above;
	struct err err = { 0 };

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__PluginMintResponse *news;

		if (external_recv(f->stream, &pb__plugin_mint_response__descriptor, arena, (void **)&news, INT64_MAX, &err) != CODE_OK || news == NULL)
			break;
		if (!above->whole && news->n_upstream_x509_roots > 0)
			tell(above, news->upstream_x509_roots, news->n_upstream_x509_roots, NULL, 0);
	}
	if (err.code != CODE_OK && err.code != CODE_CANCELLED)
		log_error("The upstream authority plugin stopped streaming X.509 root updates prematurely; updates "
			  "resume when the next CA is prepared",
			  KV("error", err.text), KV("subsystem_name", "ca_manager"));
	external_stream_close(f->stream);
	if (above->roots == f)
		above->roots = NULL;
	free(f);
}

static void begin_to_follow(struct above *above, struct external_stream *stream) /* takes the stream over */
{
	struct following *f = xcalloc(1, sizeof *f);

	if (above->roots != NULL)
		task_cancel(above->roots->task);
	*f = (struct following){ .above = above, .stream = stream };
	f->task = task_spawn(loop_self(), "upstream roots", follow_roots, f);
	above->roots = f->task == NULL ? NULL : f;
	if (f->task == NULL) {
		external_stream_close(stream);
		free(f);
	}
}

static enum code mint(void *self, const struct upstream_request *request, struct arena *arena, struct upstream_minted *out,
		      struct err *err)
{
	Pb__PluginMintRequest wanted = PB__PLUGIN_MINT_REQUEST__INIT;
	struct external_stream *stream;
	Pb__PluginMintResponse *minted;
	struct above *above = self;

	wanted.csr = (ProtobufCBinaryData){ request->csr.len, (uint8_t *)request->csr.data };
	wanted.preferred_ttl = request->ttl_s > INT32_MAX ? INT32_MAX : (int32_t)request->ttl_s;
	TRY(ask(above, "MintX509CAAndSubscribe", &wanted, &pb__plugin_mint_response__descriptor, clock_sooner(request->deadline_ms, FIRST_MS), arena,
		(void **)&minted, &stream, err));
	begin_to_follow(above, stream);
	if (minted->n_x509_ca_chain == 0 || minted->n_upstream_x509_roots == 0)
		return err_set(err, CODE_INTERNAL, "plugin response missing %s", minted->n_x509_ca_chain == 0 ? "X.509 CA chain" : "upstream X.509 roots");
	out->n_chain = minted->n_x509_ca_chain;
	out->chain = arena_alloc(arena, out->n_chain * sizeof *out->chain);
	for (size_t i = 0; i < out->n_chain; i++)
		out->chain[i] = (struct span){ minted->x509_ca_chain[i]->asn1.data, minted->x509_ca_chain[i]->asn1.len };
	out->roots = minted->upstream_x509_roots;
	out->n_roots = minted->n_upstream_x509_roots;
	return CODE_OK;
}

/* --- JWT keys --- */

/* Later ones come with the bundle. */
static enum code publish_jwt(void *self, const Pb__JWTKey *key, int64_t deadline_ms, struct arena *arena, struct upstream_keys *out,
			     struct err *err)
{
	Pb__PluginPublishKeyRequest request = PB__PLUGIN_PUBLISH_KEY_REQUEST__INIT;
	OWN_STRUCT(external_stream) stream = NULL;
	Pb__PluginPublishKeyResponse *answer;

	request.jwt_key = (Pb__JWTKey *)key;
	TRY(ask(self, "PublishJWTKeyAndSubscribe", &request, &pb__plugin_publish_key_response__descriptor, deadline_ms, arena, (void **)&answer, &stream,
		err));
	*out = (struct upstream_keys){ answer->upstream_jwt_keys, answer->n_upstream_jwt_keys };
	return CODE_OK;
}

/* --- the bundle --- */

static enum code follow_bundle(struct above *above, struct err *err)
{
	Pb__PluginLocalBundleRequest request = PB__PLUGIN_LOCAL_BUNDLE_REQUEST__INIT;
	OWN_STRUCT(external_stream) stream = NULL;

	TRY(external_stream_open(above->plugin, "SubscribeToLocalBundle", NULL, clock_mono_ms() + FIRST_MS, &stream, err));
	external_send(stream, &request);
	external_send_end(stream);
	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__PluginLocalBundleResponse *news;

		TRY(external_recv(stream, &pb__plugin_local_bundle_response__descriptor, arena, (void **)&news, INT64_MAX, err));
		if (news == NULL)
			return CODE_OK;
		above->whole = true;
		job_report(PROBLEM_UPSTREAM_UNREACHABLE, "plugin", CODE_OK, NULL);
		if (news->n_upstream_x509_roots > 0)
			tell(above, news->upstream_x509_roots, news->n_upstream_x509_roots, news->upstream_jwt_keys, news->n_upstream_jwt_keys);
	}
}

static void keep_following(void *arg)
{
	struct err err = { 0 };
	enum code rc;

	do {
		rc = follow_bundle(arg, &err);
		job_report(PROBLEM_UPSTREAM_UNREACHABLE, "plugin", rc == CODE_UNIMPLEMENTED ? CODE_OK : rc, err.text);
		if (rc != CODE_OK && rc != CODE_UNIMPLEMENTED && rc != CODE_CANCELLED)
			log_warn("The upstream authority plugin stopped streaming bundle updates; retrying",
				 KV("error", err.text), KV("subsystem_name", "ca_manager"));
	} while (rc != CODE_OK && rc != CODE_UNIMPLEMENTED && task_sleep(AGAIN_MS) == CODE_OK);
}

static void watch(void *self)
{
	if (task_spawn(loop_self(), "upstream bundle", keep_following, self) == NULL)
		log_error("Cannot watch the upstream authority's bundle: too many tasks are running",
			  KV("subsystem_name", "ca_manager"));
}

/* --- the plugin --- */

static enum code open_above(struct upstream *upstream, const struct config *config, struct err *err)
{
	struct external *plugin = NULL;
	struct above *above;
	enum code rc = external_open_unreachable(config, upstream->keys, &plugin, err);

	if (plugin == NULL)
		return rc;
	above = xcalloc(1, sizeof *above);
	above->upstream = upstream;
	above->plugin = plugin;
	upstream->self = above;
	return rc;
}

static void close_above(void *self)
{
	struct above *above = self;

	external_close(above->plugin);
	free(above);
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct config_plugin *declared = data;
	const struct upstream upstream = {
		.name = declared->name,
		.external = true,
		.keys = declared,
		.open = open_above,
		.close = close_above,
		.mint = mint,
		.publish_jwt = publish_jwt,
		.watch = watch,
	};

	TRY(external_check(declared, err));
	upstream_add(c, &upstream);
	return CODE_OK;
}

PLUGIN(upstream_external) = { .type = "UpstreamAuthority", .external = true, .check = check };
