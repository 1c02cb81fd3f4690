/* SPDX-License-Identifier: Apache-2.0 */
/* While signing waits for a plugin (sign_stall.h), other members sign and no request reaches the plugin. Test
 * signatures show when it answers again. A job also tests the keys now and then. All results are discarded.
 *
 * The tasks run on the rotation's loop, beside the rotation's own task, which may itself be waiting for the plugin. */
#include "authority/rotation/inside.h"

#include "authority/compose.h"
#include "authority/sign.h"
#include "authority/sign_stall.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/log.h"
#include "plugin_host/external.h"

#include <string.h>

enum { LOOK_MS = 250, PAUSE_MS = 750, PROBE_MS = 10 * 1000, TEST_MS = 45 * 1000, RETEST_MS = 5000 };

static void note_plugin_down(const struct external_state *state, void *ctx)
{
	bool *down = ctx;

	if (strcmp(state->type, "KeyManager") == 0 || strcmp(state->type, "CredentialComposer") == 0)
		*down |= !state->runs;
}

static bool is_plugin_down(void)
{
	bool down = false;

	external_each(note_plugin_down, &down);
	return down;
}

/* The SPIFFE ID is the one of SPIRE's health check, so plugins expect it. */
static enum code sign_test_svid(const struct server *server, const struct keyring *keyring, enum authority_kind kind,
				bool composes, struct err *err)
{
	static const char *const audience[] = { "health-check" };
	OWN_STRUCT(arena) arena = arena_new();
	const char *id = arena_printf(arena, "spiffe://%s/for/health/check/only", server->td);
	int64_t now_s = replica_now_ms(server->replica) / 1000;
	struct x509_request x509 = { .spiffe_id = id, .ttl_s = 60, .now_s = now_s };
	struct jwt_request jwt = {
		.spiffe_id = id, .audience = audience, .n_audience = 1, .ttl_s = 60, .now_s = now_s
	};
	struct x509_svid certificate;
	struct jwt_svid token;
	OWN_BUF spki = { 0 };

	if (kind == AUTHORITY_JWT) {
		if (composes)
			compose_jwt(server->config, &jwt);
		return jwt_issue(keyring->jwt, &jwt, arena, &token, err);
	}
	TRY(key_public_der(key_public(keyring->x509->key), &spki, err));
	x509.spki = buf_span(&spki);
	if (composes)
		x509.composing = compose_x509(server->config);
	return x509_issue(keyring->x509, &x509, arena, &certificate, err);
}

static void probe(const struct server *server, enum authority_kind kind)
{
	OWN_STRUCT(keyring) keyring = keyring_current(server->keyring);
	struct err err = { 0 };
	int64_t former_ms;
	enum code rc;

	if (keyring == NULL)
		return; /* the attempts to sign the server's first SVID test the plugins */
	if (!sign_needs_plugin(server, keyring, kind) || !sign_may_use(server, keyring, kind)) {
		sign_stall_clear(kind); /* no signature of this kind can wait for a plugin */
		return;
	}
	former_ms = task_limit(clock_mono_ms() + fault_number("sign.probe_ms", PROBE_MS));
	sign_stall_begin(kind);
	rc = sign_stall_end(kind, sign_test_svid(server, keyring, kind, true, &err), &err);
	task_limit(former_ms);
	if (rc == CODE_INVALID_ARGUMENT) /* the request is valid, so this is a plugin's answer */
		sign_stall_clear(kind);
}

static void keep_probing(const struct server *server, enum authority_kind kind)
{
	while (task_sleep(LOOK_MS) == CODE_OK)
		if (sign_stall_needs_probe(kind) || is_plugin_down() ||
		    sign_check_key_process(server, kind, NULL) != CODE_OK) {
			probe(server, kind);
			task_sleep(PAUSE_MS);
		}
}

static void probe_x509(void *server)
{
	keep_probing(server, AUTHORITY_X509);
}

static void probe_jwt(void *server)
{
	keep_probing(server, AUTHORITY_JWT);
}

static void log_change(enum authority_kind kind, bool stalled)
{
	const char *name = kind == AUTHORITY_X509 ? "x509" : "jwt";

	if (stalled)
		log_warn("KeyManager or CredentialComposer does not sign; other members sign instead if they can",
			 KV("subsystem_name", "ca_manager"), KV("kind", name),
			 KV("remedy",
			    "`" NAME " status` names the plugin or the key process; check its log output, its "
			    "disk and the services that it calls"));
	else
		log_info("Signing plugins are responding again", KV("subsystem_name", "ca_manager"), KV("kind", name));
}

/* Does not wait for the next run of test_keys. */
static void report_error(void)
{
	struct err err = { 0 };
	enum code rc = sign_stall_error(AUTHORITY_X509, &err) ?: sign_stall_error(AUTHORITY_JWT, &err);

	job_report(PROBLEM_SIGNING_FAILING, NULL, rc, err.text);
}

static void report_stalls(void *arg)
{
	bool stalled[AUTHORITY_JWT + 1] = { false };

	while (task_sleep(LOOK_MS) == CODE_OK)
		for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT; kind++) {
			if (sign_is_stalled(kind) == stalled[kind])
				continue;
			stalled[kind] = !stalled[kind];
			log_change(kind, stalled[kind]);
			report_error();
			rotate_report(arg);
		}
}

/* A CredentialComposer is left out, because it may refuse the test's SPIFFE ID. */
static enum code test_keys(void *server, struct err *err)
{
	OWN_STRUCT(keyring) keyring = keyring_current(((struct server *)server)->keyring);
	int64_t former_ms = task_limit(clock_mono_ms() + PROBE_MS);
	enum code rc = CODE_OK;

	for (enum authority_kind kind = AUTHORITY_X509; kind <= AUTHORITY_JWT && rc == CODE_OK; kind++)
		if (sign_needs_plugin(server, keyring, kind) && sign_may_use(server, keyring, kind))
			rc = sign_test_svid(server, keyring, kind, false, err);
	task_limit(former_ms);
	return rc;
}

void rotate_start_probes(struct rotation *r)
{
	if (r->server->config->composers == NULL && !r->keys->ops->keeps_private)
		return;
	job_start(r->loop, &(struct job_plan){ PROBLEM_SIGNING_FAILING, NULL, test_keys, r->server,
					       job_time_ms(TEST_MS), job_time_ms(RETEST_MS), .waits_first = true });
	task_spawn(r->loop, "probe X.509 signing", probe_x509, r->server);
	task_spawn(r->loop, "probe JWT signing", probe_jwt, r->server);
	task_spawn(r->loop, "report signing stalls", report_stalls, r);
}
