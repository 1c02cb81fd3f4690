/* SPDX-License-Identifier: Apache-2.0 */
/* One page over net/http.h (HTTP/1.1) or grpc/h2.h, as the client's ALPN has it. A page never waits, and needs only
 * one version number of the state. The requests of a service run as tasks (endpoint_request.h).
 *
 * Both protocols share one limit on connections (net/conn_share.h). An HTTP/2 connection lasts two minutes at most, and
 * its client may leave only a few bytes unread. */
#include "federation/endpoint.h"

#include "availability/availability.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/job.h"
#include "base/json_writer.h"
#include "base/log.h"
#include "base/pem_text.h"
#include "base/span_text.h"
#include "base/sum.h"
#include "base/task.h"
#include "base/url.h"
#include "bundle/ca_handover.h"
#include "bundle/jwks.h"
#include "federation/endpoint_request.h"
#include "federation/webacme.h"
#include "grpc/h2.h"
#include "net/http.h"
#include "net/listener.h"
#include "net/webcert.h"
#include "proto/pb.h"
#include "server/server_identity.h"
#include "store/record.h"
#include "store/served_bundle.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

enum { WEBCERT_MS = 1000 };
enum {
	H2_GOAWAY_MS = 60 * 1000,
	H2_AGE_MS = 120 * 1000,
	H2_UNREAD = 64 << 10,
	H2_HEAD = 5, /* see h2_send */
	SWEEP_MS = 10 * 1000,
	MANY_KEYS = 80, /* AWS IAM and Microsoft Entra take at most 100 */
	MANY_KEYS_WARNING_MS = 3600 * 1000,
	H2_CALM = 0xb, /* ENHANCE_YOUR_CALM */
	HANDOVERS_PER_S = 500,
	HANDOVER_COUNTERS = 256,
};

struct endpoint {
	struct server *server;
	const char *subject; /* in a problem */
	struct loop *loop;
	struct listener *listener;
	struct reader *reader;
	struct tls_context *tls;
	struct shown shown;      /* https_spiffe */
	int64_t webcert_due_ms;
	struct webcert *webcert; /* https_web, by files */
	struct webacme *webacme; /* or by ACME */
	struct http_server *http;
	struct endpoint_service *service; /* may be NULL */
	struct link h2; /* struct session, the oldest first */
	uv_timer_t sweep;
	struct message stop, port;
	atomic_bool want_open, port_posted;
	int number; /* of the port */
	bool started, stopped, lacks_webcert;
	char address[256];
	struct document {
		uint64_t version; /* of `body`; 0: there is none */
		struct buf body;
	} bundle, roots, keys; /* `roots` is PEM, and `keys` is for OpenID Connect */
	int64_t warned_ms;
	struct buf discovery; /* empty: it is not asked for */
	struct buf handover;  /* the body of the last response */
	int64_t counted_s;
	unsigned handover_requests[HANDOVER_COUNTERS]; /* in that second, by a hash of the client's network */
};

/* --- the page --- */

struct page {
	int status;
	const char *type;
	struct span body;
	bool no_cache;
	const char *headers; /* as in struct http_answer */
};

static struct page plain(int status, const char *text)
{
	return (struct page){ status, "text/plain; charset=utf-8", { (const uint8_t *)text, strlen(text) } };
}

static void warn_of_many_keys(struct endpoint *e, size_t n)
{
	if (n >= MANY_KEYS && log_is_due(&e->warned_ms, MANY_KEYS_WARNING_MS))
		log_warn("The OIDC key set has many keys, and AWS and Azure accept at most 100; raise ca_ttl",
			 KV_NUM("keys", (int64_t)n), KV("subsystem_name", "endpoints"));
}

static enum code make_body(struct endpoint *e, struct view *view, uint64_t version, struct document *document, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct buf body = { 0 };
	Pb__Bundle *bundle;
	enum code rc;

	TRY(view_served_bundle(view, e->server->td, arena, &bundle, err));
	bundle->refresh_hint = e->server->config->bundle_endpoint.refresh_hint_s;
	if (document == &e->keys)
		warn_of_many_keys(e, bundle->n_jwt_authorities);
	for (size_t i = 0; document == &e->roots && i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *der = &bundle->x509_authorities[i]->asn1;

		pem_write(&body, "CERTIFICATE", (struct span){ der->data, der->len });
	}
	rc = document == &e->roots ? CODE_OK
				   : jwks_write(bundle, document == &e->keys ? JWKS_OIDC : JWKS_SPIRE, &body, err);
	if (rc != CODE_OK) {
		buf_done(&body);
		return CODE_DATA_LOSS;
	}
	buf_done(&document->body);
	document->body = body;
	document->version = version;
	return CODE_OK;
}

static enum code refresh_body(struct endpoint *e, struct document *document, struct err *err)
{
	OWN_STRUCT(view) view = NULL;
	uint64_t version;

	TRY(view_open(e->reader, &view, err));
	TRY(view_served_version(view, e->server->td, &version, err));
	if (version != 0 && version == document->version)
		return CODE_OK;
	return make_body(e, view, version, document, err);
}

/* OpenID Connect Discovery 1.0, section 3: what it requires, as SPIRE's provider has it. */
static void write_discovery(const struct config *config, struct buf *out)
{
	static const char *const algorithms[3] = { "RS256", "ES256", "ES384" };
	const char *issuer = config->jwt_issuer;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF compact = { 0 };

	json_write_object(&compact, J_STR("issuer", issuer), J_STR("jwks_uri", url_join(issuer, "/keys", arena)),
			  J_STR("authorization_endpoint", ""),
			  J_ARRAY("response_types_supported", J_STR(NULL, "id_token")),
			  J_ARRAY("subject_types_supported", J_STR(NULL, "public")),
			  J_STRINGS("id_token_signing_alg_values_supported", algorithms, 3));
	json_indent(out, buf_span(&compact), "  ");
}

/* `path` is `name` below the issuer's. */
static bool is_below_issuer(const struct endpoint *e, const char *path, const char *name)
{
	const char *above = e->server->config->bundle_endpoint.oidc_path;

	return above != NULL && strncmp(path, above, strlen(above)) == 0 && strcmp(path + strlen(above), name) == 0;
}

static bool exceeds_handover_limit(struct endpoint *e, const struct ip_port *from)
{
	char network[IP_PORT_TEXT];
	uint64_t hash = sum_add(0, network, strlen(ip_port_network(from, network)));

	if (e->counted_s != clock_mono_ms() / 1000)
		memset(e->handover_requests, 0, sizeof e->handover_requests);
	e->counted_s = clock_mono_ms() / 1000;
	return ++e->handover_requests[hash % HANDOVER_COUNTERS] >
	       fault_number("federation.handovers_per_s", HANDOVERS_PER_S);
}

/* A node without a leader serves it too, because the client checks the sequence number. */
static struct page serve_handover(struct endpoint *e, const char *hex, const struct ip_port *from)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	uint8_t pin[CA_PIN_LEN];
	Pb__CaHandover *handover;
	enum code rc = CODE_NOT_FOUND;
	size_t len;

	if (exceeds_handover_limit(e, from))
		return plain(429, "429 too many requests\n");
	if (e->server->config->max_absence_s > 0 && strlen(hex) == 2 * CA_PIN_LEN &&
	    strspn(hex, "0123456789abcdef") == 2 * CA_PIN_LEN &&
	    OPENSSL_hexstr2buf_ex(pin, sizeof pin, &len, hex, 0) == 1)
		rc = view_open(e->reader, &view, NULL) ?: view_ca_handover(view, pin, arena, &handover, NULL);
	if (rc != CODE_OK)
		return rc == CODE_NOT_FOUND ? plain(404, "404 page not found\n")
					    : plain(500, "500 unable to retrieve the CA handover\n");
	e->handover.len = 0;
	pb_encode(handover, &e->handover);
	return (struct page){ 200, "application/x-protobuf", buf_span(&e->handover), true };
}

static struct page serve_page(struct endpoint *e, const char *method, const char *path, const struct ip_port *from)
{
	struct document *document = is_below_issuer(e, path, "/keys") ? &e->keys : &e->bundle;
	struct err err = { 0 };
	enum code rc;

	if (strcmp(method, "GET") != 0)
		return plain(405, "405 method not allowed\n");
	if (text_after(path, CA_HANDOVER_PATH) != NULL)
		return serve_handover(e, text_after(path, CA_HANDOVER_PATH), from);
	if (is_below_issuer(e, path, "/.well-known/openid-configuration"))
		return (struct page){ 200, "application/json", { e->discovery.data, e->discovery.len }, true };
	if (e->service != NULL && strcmp(path, "/bundle.pem") == 0)
		document = &e->roots;
	if (document == &e->bundle && strcmp(path, "/") != 0 && strcmp(path, "/bundle") != 0)
		return plain(404, "404 page not found\n");
	/* A partner keeps its last bundle. A verifier of tokens may have no keys, so it still gets those of a voter. */
	if ((document == &e->bundle || (document == &e->keys && replica_is_signer(e->server->replica))) &&
	    availability_may_be_outdated(e->server->availability))
		return plain(503, "503 this node has no contact with the leader, so its bundle may be outdated\n");
	rc = refresh_body(e, document, &err);
	if (rc == CODE_OK)
		return (struct page){ 200, document == &e->roots ? "application/x-pem-file" : "application/json",
				      buf_span(&document->body), document != &e->bundle };
	log_error(rc == CODE_DATA_LOSS ? "Unable to marshal local bundle" : "Unable to retrieve local bundle",
		  KV("error", err.text), KV("subsystem_name", "endpoints"));
	return plain(500, rc == CODE_DATA_LOSS ? "500 unable to marshal local bundle\n"
					       : "500 unable to retrieve local bundle\n");
}

static char answered; /* stands for the pending request of an HTTP/2 stream that was answered at once */

static void release_request(void *pending)
{
	if (pending != &answered)
		pending_request_release(pending);
}

static void respond_http1(void *deferred, struct http_answer *answer)
{
	http_finish(deferred, answer);
}

static void start_http1_request(struct endpoint *e, const struct http_request *http)
{
	const char *authorization = http_head_field(http->head, "Authorization") ?: "";
	const struct endpoint_request request = { http->method,  http->path, http->query,
						  authorization, http->from, .refusal = http->refusal };
	struct http_deferred *deferred = http_defer(http);
	struct pending_request *pending = pending_request_start(e->service, &request, respond_http1, deferred);

	if (pending == NULL)
		return;
	http_on_release(deferred, release_request, pending);
	pending_request_append(pending, http->body, true);
}

static void serve_http1(void *ctx, const struct http_request *request, struct http_answer *answer)
{
	struct endpoint *e = ctx;
	struct page page;

	if (e->service != NULL && e->service->has_path(request->path)) {
		start_http1_request(e, request);
		return;
	}
	page = serve_page(e, request->method, request->path, &request->from);
	answer->status = page.status;
	answer->content_type = page.type;
	answer->no_cache = page.no_cache;
	buf_append(&answer->body, page.body.data, page.body.len);
}

/* --- HTTP/2 --- */

struct session {
	struct link link;
	struct endpoint *endpoint;
	struct h2 *h2;
	struct ip_port from;
	int64_t since_ms;
};

static void respond(struct h2_stream *stream, const struct page *page, bool without_body)
{
	char status[16], length[24], date[64];
	struct header list[8] = { { &list[1], ":status", status },
				  { &list[2], "content-type", page->type },
				  { &list[3], "content-length", length },
				  { page->no_cache ? &list[4] : NULL, "date", date },
				  { NULL, "cache-control", "no-cache" } };
	char lines[256], *line = lines;
	size_t len = page->body.len == 0 ? 0 : MAX(page->body.len, H2_HEAD);
	uint8_t head[H2_HEAD];
	struct buf rest = { 0 };
	time_t now = time(NULL);
	struct tm tm;

	snprintf(lines, sizeof lines, "%s", page->headers ?: "");
	snprintf(status, sizeof status, "%d", page->status);
	snprintf(length, sizeof length, "%zu", len);
	gmtime_r(&now, &tm);
	strftime(date, sizeof date, "%a, %d %b %Y %H:%M:%S GMT", &tm);
	for (size_t i = page->no_cache ? 5 : 4; *line != '\0' && i < sizeof list / sizeof *list; i++, line++) {
		list[i - 1].next = &list[i];
		list[i].name = strsep(&line, ":"); /* nghttp2 converts it to lowercase */
		list[i].value = strsep(&line, "\r") + 1;
	}
	without_body |= page->body.len == 0;
	h2_respond(stream, list, without_body);
	if (without_body)
		return;
	/* h2_send needs a full head. A shorter page is text or JSON, so newlines can pad it. */
	memset(head, '\n', sizeof head);
	memcpy(head, page->body.data, MIN(page->body.len, sizeof head));
	if (len > sizeof head)
		buf_append(&rest, page->body.data + sizeof head, len - sizeof head);
	h2_send(stream, head, &rest);
	h2_finish(stream, NULL);
}

static void respond_h2(void *stream, struct http_answer *answer)
{
	respond(stream,
		&(struct page){ answer->status, answer->content_type, buf_span(&answer->body), false, answer->headers },
		false);
}

static void *start_h2_request(struct session *session, struct h2_stream *stream, const char *path,
			      const struct header *headers)
{
	const char *query = header_find(headers, ":path") + strlen(path);
	const struct endpoint_request request = { header_find(headers, ":method"), path, query + (*query == '?'),
						  header_find(headers, "authorization") ?: "", session->from };
	void *pending = pending_request_start(session->endpoint->service, &request, respond_h2, stream);

	if (pending != NULL && strcasecmp(header_find(headers, "expect") ?: "", "100-continue") == 0)
		h2_continue(stream);
	h2_expect(stream, SIZE_MAX); /* so that a body that is too large can end */
	return pending ?: &answered;
}

static void *h2_begin(void *ctx, struct h2_stream *stream, struct arena *arena, struct header *headers)
{
	struct session *session = ctx;
	const char *method = header_find(headers, ":method"), *path = header_find(headers, ":path");
	const struct endpoint_service *service = session->endpoint->service;
	OWN_STRUCT(arena) owned = arena;
	struct page page;

	if (method == NULL || path == NULL || h2_backlog(session->h2) > H2_UNREAD) {
		h2_reset(stream, H2_CALM);
		return &answered;
	}
	path = arena_strndup(owned, path, strcspn(path, "?"));
	if (service != NULL && service->has_path(path) && strcmp(method, "HEAD") != 0)
		return start_h2_request(session, stream, path, headers);
	page = serve_page(session->endpoint, method, path, &session->from);
	respond(stream, &page, strcmp(method, "HEAD") == 0);
	return &answered;
}

static void h2_data(void *pending, const uint8_t *data, size_t len)
{
	pending_request_append(pending, (struct span){ data, len }, false); /* an answered stream gets no data */
}

static void h2_request_ended(void *pending)
{
	if (pending != &answered)
		pending_request_append(pending, (struct span){ 0 }, true);
}

static void h2_nothing(void *ctx __attribute__((unused)))
{
}

static void h2_closed(void *ctx, const struct err *why __attribute__((unused)))
{
	struct session *session = ctx;

	list_remove(&session->link);
	free(session);
}

static void serve_h2(void *ctx, struct conn_pool *pool, struct conn *conn, const struct ip_port *from)
{
	static const struct h2_events events = { h2_begin,        h2_data,    h2_request_ended, h2_nothing,
						 release_request, h2_nothing, h2_closed };
	struct endpoint *e = ctx;
	struct session *session = xcalloc(1, sizeof *session);
	const struct h2_options options = {
		.conn = conn,
		.tcp = true,
		.max_age_ms = H2_GOAWAY_MS,
		.handshake_ms = 10 * 1000,
		.events = &events,
		.ctx = session,
	};
	struct err err;

	session->endpoint = e;
	session->from = *from;
	session->since_ms = clock_mono_ms();
	list_push(&e->h2, &session->link);
	if (h2_open(pool, &options, &session->h2, &err) != CODE_OK) /* cannot be, with a connection that is open */
		abort();
}


static void sweep(uv_timer_t *timer)
{
	struct endpoint *e = timer->data;
	int64_t before_ms = clock_mono_ms() - H2_AGE_MS;

	while (!list_empty(&e->h2) && LIST_ITEM(e->h2.next, struct session, link)->since_ms < before_ms) {
		struct h2 *h2 = LIST_ITEM(e->h2.next, struct session, link)->h2;

		h2_log_limit(h2, CONN_LIMIT_AGE);
		h2_abort(h2);
	}
}

/* --- life --- */

OWNABLE_STRUCT(endpoint, endpoint_free)

static struct identity *webcert_shown(void *ctx)
{
	return webcert_identity(ctx);
}

/* A problem ends without the wait for file_sync_interval. */
static enum code sync_webcert(void *arg, struct err *err)
{
	struct endpoint *e = arg;
	const struct config_bundle_endpoint *config = &e->server->config->bundle_endpoint;

	if (e->lacks_webcert || (clock_mono_ms() < e->webcert_due_ms && !job_has_problem(PROBLEM_CERTIFICATE)))
		return CODE_OK;
	e->webcert_due_ms = 0;
	TRY(webcert_sync(e->webcert, err));
	e->webcert_due_ms = clock_mono_ms() + config->file_sync_interval_s * 1000 - WEBCERT_MS / 2;
	return CODE_OK;
}

static void watch_webcert(struct endpoint *e)
{
	const char *path = e->server->config->bundle_endpoint.cert_file_path;

	job_start(e->loop,
		  &(struct job_plan){ PROBLEM_CERTIFICATE, path, sync_webcert, e, WEBCERT_MS, .message = WEBCERT_FAILED,
				      .is_error = true,
				      .fields = { KV("of", "bundle endpoint"), KV("subsystem_name", "endpoints") } });
}

enum code endpoint_bind(struct server *server, enum config_endpoint_profile profile, struct endpoint **out,
			struct err *err)
{
	const struct config_bundle_endpoint *config = &server->config->bundle_endpoint;
	struct tls_options tls = { .alpn = TLS_ALPN_H2, .also_http11 = true };
	bool is_second = profile == ENDPOINT_HTTPS_WEB && config->ports[ENDPOINT_HTTPS_SPIFFE].is_served;
	OWN_STRUCT(endpoint) e = xcalloc(1, sizeof *e);
	enum code rc = CODE_OK;

	e->server = server;
	e->shown.slot = server->keyring;
	e->shown.with_links = true;
	list_init(&e->h2);
	if (config->oidc_path != NULL)
		write_discovery(server->config, &e->discovery);
	e->loop = loop_new(is_second ? "web endpoint" : "bundle endpoint");
	e->subject = is_second ? "the bundle endpoint's profile https_web" : "the bundle endpoint";
	tls.identity = shown_identity;
	tls.ctx = &e->shown;
	if (profile == ENDPOINT_HTTPS_WEB && config->acme) {
		e->webacme = webacme_new(server);
		tls.identity = webacme_identity;
		tls.acme = webacme_challenge;
		tls.ctx = e->webacme;
	} else if (profile == ENDPOINT_HTTPS_WEB) {
		rc = webcert_open("bundle endpoint", config->oidc_host, config->cert_file_path, config->key_file_path,
				  &e->webcert, err);
		tls.identity = webcert_shown;
		tls.ctx = e->webcert;
	}
	tls.only_pq = server->config->require_pq_kem;
	tls.policy = &server->config->tls;
	TRY(tls_context_new(&tls, &e->tls, err));
	e->lacks_webcert = rc != CODE_OK;
	e->want_open = !server->config->cluster.enabled;
	e->number = config->ports[profile].number;
	rc = rc ?: listener_tcp(e->loop, config->address ?: "", e->number, &e->listener, err);
	if (rc == CODE_OK) {
		snprintf(e->address, sizeof e->address, "%s", listener_address(e->listener));
		e->number = listener_port(e->listener);
	}
	if (!e->want_open)
		listener_close(TAKE(e->listener));
	*out = TAKE(e);
	return rc;
}

static void serve_port(struct endpoint *e)
{
	struct http_options http = {
		.tls = e->tls, .share = SHARE_BUNDLE, .handler = serve_http1, .ctx = e, .other = serve_h2
	};

	http.body_max = e->service != NULL ? ENDPOINT_BODY_MAX : 0;
	e->http = http_serve(e->loop, TAKE(e->listener), &http);
}

/* On the loop: the port becomes what is wanted. */
static enum code settle_port(struct endpoint *e, struct err *err)
{
	bool open = atomic_load(&e->want_open) && !e->lacks_webcert;

	if (!open && e->http != NULL)
		http_close(TAKE(e->http));
	if (!open || e->http != NULL)
		return CODE_OK;
	TRY(listener_tcp(e->loop, e->server->config->bundle_endpoint.address ?: "", e->number, &e->listener, err));
	serve_port(e);
	return CODE_OK;
}

/* Without a certificate the port stays closed, so that a load balancer chooses another node. */
static enum code keep_open(void *arg, struct err *err)
{
	struct endpoint *e = arg;

	if (e->lacks_webcert)
		TRY(webcert_sync(e->webcert, err));
	e->lacks_webcert = false;
	return settle_port(e, err);
}

static void deliver_port(struct message *message)
{
	struct endpoint *e = (struct endpoint *)((char *)message - offsetof(struct endpoint, port));

	atomic_store(&e->port_posted, false);
	settle_port(e, &(struct err){ 0 }); /* keep_open reports a failure */
}

void endpoint_set_port(struct endpoint *e, bool open)
{
	e->port.deliver = deliver_port;
	atomic_store(&e->want_open, open);
	if (!atomic_exchange(&e->port_posted, true))
		loop_post(e->loop, &e->port);
}

static bool is_open(void *ctx)
{
	return ((struct endpoint *)ctx)->http != NULL;
}

enum code endpoint_start(struct endpoint *e, struct key_manager *keys, const struct endpoint_service *service,
			 struct err *err)
{
	char hint[GO_DURATION_MAX];

	TRY(replica_reader(e->server->replica, &e->reader, err));
	if (service != NULL) {
		e->service = xmemdup(service, sizeof *service);
		e->service->api = (struct api_loop){ e->server, e->loop, e->reader };
		turns_init_per_group(&e->service->starts, 1, 1);
	}
	if (e->listener != NULL)
		serve_port(e);
	uv_timer_init(loop_uv(e->loop), &e->sweep);
	e->sweep.data = e;
	uv_timer_start(&e->sweep, sweep, SWEEP_MS, SWEEP_MS);
	if (e->webacme != NULL)
		TRY(webacme_start(e->webacme, e->loop, keys, is_open, e, err));
	job_start(e->loop, &(struct job_plan){ PROBLEM_FEATURE_OFF, e->subject, keep_open, e, WEBCERT_MS });
	if (e->webcert != NULL)
		watch_webcert(e);
	e->started = true;
	loop_start(e->loop);
	if (e->address[0] == '\0')
		return CODE_OK;
	log_info("Serving bundle endpoint", KV("addr", e->address),
		 KV("refresh_hint",
		    go_format_duration(e->server->config->bundle_endpoint.refresh_hint_s * 1000000000, hint)),
		 KV("subsystem_name", "endpoints"));
	return CODE_OK;
}

static void gone(void *ctx)
{
	loop_stop(((struct endpoint *)ctx)->loop);
}

static void deliver_stop(struct message *message)
{
	struct endpoint *e = (struct endpoint *)((char *)message - offsetof(struct endpoint, stop));

	uv_close((uv_handle_t *)&e->sweep, NULL);
	atomic_store(&e->want_open, false);
	if (e->http == NULL)
		gone(e);
	else
		http_close_then(TAKE(e->http), gone, e); /* keep_open can still run */
}

void endpoint_stop(struct endpoint *e)
{
	if (e == NULL || !e->started || e->stopped)
		return;
	e->stopped = true;
	e->stop.deliver = deliver_stop;
	loop_post(e->loop, &e->stop);
	loop_join(e->loop);
}

void endpoint_free(struct endpoint *e)
{
	if (e == NULL)
		return;
	endpoint_stop(e);
	listener_close(e->listener);
	loop_free(e->loop);
	tls_context_free(e->tls);
	webcert_free(e->webcert);
	webacme_free(e->webacme);
	shown_done(&e->shown);
	if (e->service != NULL)
		turns_done(&e->service->starts);
	free(e->service);
	reader_close(e->reader);
	buf_done(&e->bundle.body);
	buf_done(&e->roots.body);
	buf_done(&e->keys.body);
	buf_done(&e->discovery);
	buf_done(&e->handover);
	free(e);
}
