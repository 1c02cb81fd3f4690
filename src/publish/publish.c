/* SPDX-License-Identifier: Apache-2.0 */
/* What all publishers share: when, what, and what is told of it. A task for each place looks once a second at a number
 * that changes with the bundle. What was published last is known to this process alone, so a start and a new leader
 * publish once more: the place's content is the same then. */
#include "publish/publish.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/gotext.h"
#include "base/job.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/task.h"
#include "bundle/jwks.h"
#include "bundle/pem.h"
#include "plugin_host/external.h"
#include "proto/pb.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { LOOK_MS = 1000, RETRY_MS = 20 * 1000 };

#define SUBSYSTEM KV("subsystem_name", "bundle_publishing")

struct publisher {
	struct server *server;
	struct reader *reader;
	struct fetcher *fetcher;
	const struct publish_place *place;

	uint64_t version; /* of the bundle that was published; 0: none by this leader */
	struct buf document;
	int64_t again_ms; /* the same once more; 0: never */
};

/* --- the document --- */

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
	if (format == PUBLISH_MESSAGE) {
		pb_encode(bundle, out);
		return CODE_OK;
	}
	if (refresh_hint_s > 0)
		shown.refresh_hint = refresh_hint_s;
	return jwks_write_compact(&shown, format == PUBLISH_JWKS ? JWKS_PLAIN : JWKS_SPIRE, out, err);
}

/* --- when --- */

/* *version 0: nothing new. */
static enum code look(struct publisher *p, uint64_t *version, struct buf *document, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(view) view = NULL;
	Pb__Bundle *bundle;
	uint64_t now;

	*version = 0;
	TRY(view_open(p->reader, &view, err));
	TRY(view_bundle_version(view, p->server->td, &now, err));
	if (now == 0 || now == p->version)
		return CODE_OK;
	TRY(view_bundle(view, p->server->td, arena, &bundle, err));
	TRY(publish_document(bundle, p->place->format, p->place->refresh_hint_s, document, err));
	*version = now;
	return CODE_OK;
}

static void count(const struct publisher *p, const char *status)
{
	metric_add(metric_get(METRIC_COUNTER, NAME "_bundle_publish_total",
			      METRIC_LABELS({ "plugin", p->place->plugin }, { "status", status })),
		   1);
}

static enum code put_again(struct publisher *p, struct err *err)
{
	if (p->again_ms == 0 || clock_mono_ms() < p->again_ms)
		return CODE_OK;
	TRY(p->place->put(p->fetcher, p->place->at, buf_span(&p->document), err));
	p->again_ms = clock_mono_ms() + p->place->again_ms;
	return CODE_OK;
}

static enum code publish(struct publisher *p, struct err *err)
{
	OWN_BUF document = { 0 };
	uint64_t version;

	TRY(look(p, &version, &document, err));
	if (version == 0)
		return put_again(p, err);
	/* A taint, for one, changes the bundle and not the document. */
	if (p->version == 0 || document.len != p->document.len ||
	    (document.len > 0 && memcmp(document.data, p->document.data, document.len) != 0)) {
		TRY(p->place->put(p->fetcher, p->place->at, (struct span){ document.data, document.len }, err));
		if (p->place->notifies)
			log_debug("Notifier handled event", KV("event", "bundle updated"), KV("notifier", p->place->plugin));
		else
			log_debug("Bundle published", SUBSYSTEM, KV("BundlePublisher", p->place->plugin));
		count(p, "OK");
		p->document.len = 0;
		buf_append(&p->document, document.data, document.len);
	}
	p->version = version;
	p->again_ms = p->place->again_ms == 0 ? 0 : clock_mono_ms() + p->place->again_ms;
	return CODE_OK;
}

static enum code publish_if_leader(void *arg, struct err *err)
{
	struct publisher *p = arg;
	enum code rc = CODE_OK;

	if (replica_leads(p->server->replica))
		rc = publish(p, err);
	else
		p->version = 0;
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
			.kind = JOB_PUBLISHER,
			.subject = subject_of(server->config, place, arena),
			.step = publish_if_leader,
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

enum code publish_read_format(struct check *c, const char *where, const char *text, enum publish_format *out, struct err *err)
{
	static const char *const names[] = { "spiffe", "jwks", "pem" }; /* in the order of the enum */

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
