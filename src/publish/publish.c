/* SPDX-License-Identifier: Apache-2.0 */
/* Decides when to publish. Each destination has a job, which polls the bundle's version once a second.
 *
 * A destination converges on the current bundle, even if it has no preconditions or cannot be read:
 *
 *   - The leader writes each new document. A new leader writes once, because it cannot know what was published.
 *   - A former leader replaces its own last document if that is outdated, because its write may have arrived last.
 *   - The leader checks again when all writes that could be in flight have timed out: those of former leaders, and its
 *     own failed ones.
 *   - The leader checks periodically, which repairs deletions and all other changes.
 *
 * A check writes only if the destination differs, or cannot be read. */
#include "publish/publish.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/job.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/span_text.h"
#include "base/task.h"
#include "bundle/jwks.h"
#include "bundle/pem.h"
#include "ca/x509.h"
#include "plugin_host/external.h"
#include "proto/pb.h"
#include "publish/ownership.h"
#include "store/served_bundle.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum {
	LOOK_MS = 1000,
	RETRY_MS = 20 * 1000,
	CONFIRM_MS = 10 * 1000,
	IN_FLIGHT_MS = 90 * 1000,   /* longer than the timeout of any write */
	CHECK_MS = 60 * 1000,       /* for a destination that can be read */
	REPEAT_MS = 10 * 60 * 1000, /* for any other: each write may store a version or trigger work */
	CONFLICTS_MAX = 2,
};

#define SUBSYSTEM KV("subsystem_name", "bundle_publishing")

struct publisher {
	struct server *server;
	struct reader *reader;
	struct fetcher *fetcher;
	const struct publish_place *place;

	bool has_led; /* and may still have to replace its last document */
	uint64_t term;
	uint64_t version; /* of the bundle that was published; 0: none in that term */
	struct buf document;
	int64_t check_at_ms;
	int64_t in_flight_until_ms; /* 0: no write can still arrive */
};

/* --- the document --- */

static enum code append_new_cas(ProtobufCBinaryData der, struct buf *pem, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span *certs;
	size_t n;

	TRY(x509_split(pb_span(der), arena, &certs, &n, err));
	for (size_t i = 0; i < n; i++) {
		OWN_BUF block = { 0 };
		struct x509_facts facts;

		TRY(x509_read(certs[i], arena, &facts, err));
		pem_write(&block, "CERTIFICATE", certs[i]);
		if (facts.is_ca && strstr(buf_text(pem), buf_text(&block)) == NULL)
			buf_puts(pem, buf_text(&block));
	}
	return CODE_OK;
}

enum code publish_document(const Pb__Bundle *bundle, enum publish_format format, int64_t refresh_hint_s,
			   struct buf *out, struct err *err)
{
	Pb__Bundle shown = *bundle;

	if (format == PUBLISH_PEM) {
		for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
			const ProtobufCBinaryData *asn1 = &bundle->x509_authorities[i]->asn1;

			pem_write(out, "CERTIFICATE", (struct span){ asn1->data, asn1->len });
		}
		return CODE_OK;
	}
	if (format == PUBLISH_DISTINCT_CAS) {
		for (size_t i = 0; i < bundle->n_x509_authorities; i++)
			TRY(append_new_cas(bundle->x509_authorities[i]->asn1, out, err));
		return CODE_OK;
	}
	if (format == PUBLISH_MESSAGE) {
		pb_encode(bundle, out);
		return CODE_OK;
	}
	if (format == PUBLISH_OIDC_JWKS)
		return jwks_write_compact(bundle, JWKS_OIDC, out, err);
	if (refresh_hint_s > 0)
		shown.refresh_hint = refresh_hint_s;
	return jwks_write_compact(&shown, format == PUBLISH_JWKS ? JWKS_PLAIN : JWKS_SPIRE, out, err);
}

/* --- one attempt --- */

static enum code read_version(const struct publisher *p, uint64_t *version, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(p->reader, &view, err));
	return view_served_version(view, p->server->td, version, err);
}

static enum code read_document(const struct publisher *p, uint64_t *version, struct buf *document, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;

	TRY(view_open(p->reader, &view, err));
	TRY(view_served_version(view, p->server->td, version, err));
	TRY(view_served_bundle(view, p->server->td, arena, &bundle, err));
	return publish_document(bundle, p->place->format, p->place->refresh_hint_s, document, err);
}

enum code publish_note_read(struct publish_attempt *attempt, int status, struct span content, struct err *err)
{
	if (status == 408 || status == 429 || (status >= 500 && status != 501))
		return err_set(err, CODE_UNAVAILABLE, "cannot read the destination: status %d", status);
	attempt->has_read = status == 200 || status == 404;
	if (status == 200 && content.len > 0)
		attempt->found = (struct span){ arena_memdup(attempt->arena, content.data, content.len), content.len };
	return CODE_OK;
}

bool publish_is_there(const struct publish_attempt *attempt)
{
	return attempt->has_read && !attempt->must_write && span_equal(attempt->found, attempt->document);
}

enum code publish_may_replace(const struct publish_attempt *attempt, struct span found, struct err *err)
{
	const struct publisher *p = attempt->publisher;

	/* After a long outage of the destination, the state may have forgotten the keys of the last document. */
	if (span_equal(found, buf_span(&p->document)))
		return CODE_OK;
	return ownership_check(p->server, p->reader, found, p->document.len > 0, err);
}

enum code publish_confirm(struct publish_attempt *attempt, struct err *err)
{
	const struct publisher *p = attempt->publisher;
	uint64_t version;

	if (!attempt->has_read)
		TRY(ownership_check_unread(p->server, p->reader, err));
	TRY(replica_barrier(p->server->replica, clock_mono_ms() + CONFIRM_MS, err));
	TRY(read_version(p, &version, err));
	attempt->is_outdated = version != attempt->version;
	if (attempt->is_outdated)
		return err_set(err, CODE_ABORTED, "the bundle has changed");
	TRY(publish_may_replace(attempt, attempt->found, err));
	attempt->has_written = true;
	return CODE_OK;
}

static void count(const struct publisher *p, const char *status)
{
	metric_add(metric_get(METRIC_COUNTER, NAME "_bundle_publish_total",
			      METRIC_LABELS({ "plugin", p->place->plugin }, { "status", status })),
		   1);
}

static void report_success(const struct publisher *p)
{
	if (p->place->notifies)
		log_debug("Notifier handled event", KV("event", "bundle updated"), KV("notifier", p->place->plugin));
	else
		log_debug("Bundle published", SUBSYSTEM, KV("BundlePublisher", p->place->plugin));
	count(p, "OK");
}

static int64_t check_interval_ms(const struct publish_attempt *attempt)
{
	if (attempt->publisher->place->again_ms != 0)
		return attempt->publisher->place->again_ms;
	return attempt->has_read ? fault_number("publish.check_ms", CHECK_MS)
				 : fault_number("publish.repeat_ms", REPEAT_MS);
}

static enum code try_once(struct publish_attempt *attempt, bool is_check, int conflicts, struct err *err)
{
	struct publisher *p = attempt->publisher;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF document = { 0 };
	bool is_new;

	TRY(read_document(p, &attempt->version, &document, err));
	/* A taint, for example, can change the bundle but not the document. */
	is_new = p->version == 0 || !span_equal(buf_span(&document), buf_span(&p->document));
	if (is_new || is_check) {
		attempt->arena = arena;
		attempt->document = buf_span(&document);
		/* A write of equal content still sets the metadata, and reveals a missing permission early. */
		attempt->must_write = is_new && conflicts == 0;
		/* Others may change the destination constantly, or it may not support preconditions. */
		attempt->is_conditional = conflicts < CONFLICTS_MAX;
		TRY(p->place->put(attempt, p->place->at, err));
		if (is_new || (attempt->has_read && attempt->has_written))
			report_success(p);
		p->document.len = 0;
		buf_append(&p->document, document.data, document.len);
		p->check_at_ms = clock_mono_ms() + check_interval_ms(attempt);
	}
	p->version = attempt->version;
	return CODE_OK;
}

/* --- when --- */

static void expect_late_write(struct publisher *p)
{
	p->in_flight_until_ms = clock_mono_ms() + fault_number("publish.in_flight_ms", IN_FLIGHT_MS);
}

/* Publishes a new document. A check also publishes an unchanged one, unless the destination has it. */
static enum code publish(struct publisher *p, bool is_check, struct err *err)
{
	uint64_t version;

	TRY(read_version(p, &version, err));
	if (version == 0 || (version == p->version && !is_check))
		return CODE_OK;
	for (int conflicts = 0;;) {
		struct publish_attempt attempt = { .fetcher = p->fetcher, .publisher = p };
		enum code rc = try_once(&attempt, is_check, conflicts, err);

		if (rc == CODE_OK || rc == CODE_CANCELLED)
			return rc;
		if (!attempt.is_outdated && !attempt.has_conflict) {
			/* The write may have taken effect, or may still do so. */
			p->check_at_ms = 0;
			expect_late_write(p);
			return rc;
		}
		conflicts += attempt.has_conflict;
		is_check = true; /* a part of the destination may have the outdated document */
	}
}

static enum code step_as_leader(struct publisher *p, struct err *err)
{
	int64_t now_ms = clock_mono_ms();
	struct replica_view view;
	bool has_waited;

	/* Another node may have led between two steps. */
	replica_view(p->server->replica, &view);
	if (!p->has_led || p->term != view.term) {
		p->has_led = true;
		p->term = view.term;
		p->version = 0;
		expect_late_write(p);
	}
	has_waited = p->in_flight_until_ms != 0 && now_ms >= p->in_flight_until_ms;
	TRY(publish(p, has_waited || now_ms >= p->check_at_ms, err));
	if (has_waited)
		p->in_flight_until_ms = 0;
	return CODE_OK;
}

/* Repeats until this node's last document is current. After a failure, the repair is left to the leader. */
static enum code step_as_former_leader(struct publisher *p, struct err *err)
{
	uint64_t published = p->version;
	enum code rc;

	if (replica_barrier(p->server->replica, clock_mono_ms() + CONFIRM_MS, NULL) != CODE_OK)
		return CODE_OK;
	rc = publish(p, false, err);
	p->has_led = p->version != published;
	return rc;
}

static enum code step(void *arg, struct err *err)
{
	struct publisher *p = arg;
	enum code rc = CODE_OK;

	if (replica_leads(p->server->replica))
		rc = step_as_leader(p, err);
	else if (p->has_led && p->version != 0)
		rc = step_as_former_leader(p, err);
	if (rc != CODE_OK && rc != CODE_CANCELLED)
		count(p, code_name(rc));
	return rc;
}

static void publisher_free(void *p)
{
	buf_done(&((struct publisher *)p)->document);
	free(p);
}

/* One plugin can have several destinations. */
static const char *subject_of(const struct config *config, const struct publish_place *place, struct arena *arena)
{
	int number = 1;

	for (const struct publish_place *at = config->places; at != place; at = at->next)
		number += strcmp(at->plugin, place->plugin) == 0;
	return number == 1 ? place->plugin : arena_printf(arena, "%s (destination %d)", place->plugin, number);
}

void publish_run(struct server *server, struct loop *loop, struct reader *reader, struct fetcher *fetcher)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (const struct publish_place *place = server->config->places; place != NULL; place = place->next) {
		const struct publisher publisher = { server, reader, fetcher, place };
		const struct job_plan plan = {
			.kind = PROBLEM_PUBLISHER_FAILING,
			.subject = subject_of(server->config, place, arena),
			.step = step,
			.arg = xmemdup(&publisher, sizeof publisher),
			.every_ms = LOOK_MS,
			.retry_ms = fault_number("publish.retry_ms", job_time_ms(RETRY_MS)),
			.done = publisher_free,
			.message = place->notifies ? "Notifier failed to handle event" : "Failed to publish bundle",
			.is_error = !place->notifies,
			.fields = { KV("event", place->notifies ? "bundle updated" : NULL),
				    KV("subsystem_name", place->notifies ? NULL : "bundle_publishing"),
				    KV(place->notifies ? "notifier" : "BundlePublisher", place->plugin) },
		};

		job_start(loop, &plan);
	}
}

/* --- external plugins --- */

void publish_close(const struct config *config)
{
	for (const struct publish_place *place = config->places; place != NULL; place = place->next)
		if (place->program != NULL)
			external_close(TAKE(*place->running));
}

/* --- the keys --- */

void publish_add(struct check *c, const struct publish_place *place)
{
	struct publish_place **end = &c->out->places;

	while (*end != NULL)
		end = &(*end)->next;
	*end = arena_memdup(c->arena, place, sizeof *place);
}

enum code publish_lacks(const char *what, struct err *err)
{
	return WRONG(err, "configuration is missing the %s", what);
}

enum code publish_read_format(struct check *c, const char *where, const char *text, enum publish_format *out,
			      struct err *err)
{
	static const char *const names[] = { "spiffe", "jwks", "oidc_jwks", "pem" }; /* in the order of the enum */

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (strcasecmp(text, names[i]) == 0) {
			*out = (enum publish_format)i;
			return CODE_OK;
		}
	return WRONG(err, "could not parse bundle format from %s: unknown bundle format: %s", where,
		     go_quoted(c->arena, text));
}

enum code publish_read_hint(const char *where, const char *text, int64_t *out_s, struct err *err)
{
	int64_t ns = 0;

	if (text != NULL && go_parse_duration(text, &ns, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"rpc error: code = InvalidArgument desc = could not parse refresh_hint%s", where);
	*out_s = ns / GO_SECOND;
	return CODE_OK;
}
