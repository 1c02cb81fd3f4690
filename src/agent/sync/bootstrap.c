/* SPDX-License-Identifier: Apache-2.0 */
/* By which roots servers are known before one has told its bundle. Read anew for each try: others keep that file. */
#include "agent/sync/inside.h"

#include "agent/attest/workload_client.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "base/limits.h"
#include "base/sum.h"
#include "base/text_file.h"
#include "bundle/bundle_conv.h"
#include "ca/chain.h"
#include "net/http_client.h"
#include "proto/pb.h"

enum { DOWNLOAD_MS = 20 * 1000, BUNDLE_MAX = 4 << 20 };

void trust_bundle(struct agent *agent, const Pb__Bundle *bundle)
{
	struct arena *arena = arena_new();
	Pb__Bundle *copy = pb_new(&pb__bundle__descriptor, arena); /* if it cannot be copied, nobody is trusted */
	OWN_BUF bytes = { 0 };

	if (bundle != NULL) {
		pb_encode(bundle, &bytes);
		pb_parse(&pb__bundle__descriptor, buf_span(&bytes), arena, (void **)&copy, NULL);
	}
	arena_free(agent->trusted_arena);
	agent->trusted_arena = arena;
	agent->trusted = bundle != NULL ? copy : NULL;
	uplink_set_bundle(agent->uplink, agent->trusted);
	uplink_set_bundle(agent->stranger, agent->trusted);
}

static enum code parse(const struct config *config, struct span bytes, struct arena *arena, Pb__Bundle **out,
		       struct err *err)
{
	const char *name = config->agent->trust_bundle_url != NULL ? "the response" : config->agent->trust_bundle_path;
	const char *skipped;
	struct span text;

	TRY(text_decode(bytes, name, LIMIT_INPUT, arena, &text, err));
	TRY(bundle_read_bootstrap(text, name, !config->agent->trust_bundle_is_spiffe, config->trust_domain, arena, out,
				  &skipped, err));
	if (skipped[0] != '\0')
		log_warn("Skipped a part of the bootstrap trust bundle", ATTESTOR,
			 KV("path", config->agent->trust_bundle_path), KV("error", skipped));
	return CODE_OK;
}

enum code agent_check_trust_bundle(const struct config *config, struct err *err)
{
	const char *path = config->agent->trust_bundle_path;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Bundle *bundle;
	struct span text;

	if (path == NULL || node_has_enrollment_token(config->agent))
		return CODE_OK;
	TRY(text_file_read(path, LIMIT_INPUT, arena, &text, err));
	if (parse(config, text, arena, &bundle, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "could not parse trust bundle %s", path);
	return CODE_OK;
}

/* Fails if the bundle in `text` lacks the CA of the SVID. The SVID may have expired. */
static enum code check_has_ca(const struct config *config, struct span text, const struct span *svid, size_t n_svid,
			      struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_CERTS chain = { 0 }, roots = { 0 }, issuers = { 0 };
	Pb__Bundle *bundle;
	int64_t midlife_s;

	TRY(parse(config, text, arena, &bundle, err));
	TRY(certs_parse(svid, n_svid, &chain, err));
	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		TRY(certs_parse((struct span[]){ pb_span(bundle->x509_authorities[i]->asn1) }, 1, &roots, err));
	midlife_s =
		cert_time(X509_get0_notBefore(chain.list[0])) / 2 + cert_time(X509_get0_notAfter(chain.list[0])) / 2;
	if (chain_verify(chain.list[0], &chain, &roots, midlife_s, &issuers, err) == CODE_OK)
		return CODE_OK;
	return err_set(err, CODE_FAILED_PRECONDITION, "%s is outdated: it lacks the CA that signs now",
		       config->agent->trust_bundle_path);
}

enum code bootstrap_check_stored(const struct config *config, const struct span *svid, size_t n_svid, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;

	TRY(text_file_read(config->agent->trust_bundle_path, LIMIT_INPUT, arena, &text, err));
	return check_has_ca(config, text, svid, n_svid, err);
}

/* The CA of the agent's SVID also signs its server's certificate. An agent that cannot attest again needs a new token
 * anyway, which comes with the current CAs. */
enum code bootstrap_check_file(void *arg, struct err *err)
{
	struct agent *agent = arg;
	const char *path = agent->config->agent->trust_bundle_path;
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;
	uint64_t sum;

	if (!agent->own.can_reattest)
		return CODE_OK;
	TRY(text_file_read(path, LIMIT_INPUT, arena, &text, err));
	sum = sum_add((uint64_t)agent->own.not_before_s, text.data, text.len);
	if (agent->own.arena == NULL || sum == agent->bootstrap_sum)
		return CODE_OK;
	TRY(check_has_ca(agent->config, text, agent->own.chain, agent->own.n_chain, err));
	agent->bootstrap_sum = sum;
	return CODE_OK;
}

/* The service behind trust_bundle_unix_socket may use these query parameters to choose a bundle. */
static void add_query(const struct agent *agent, struct url *url, struct arena *arena)
{
	const struct config_agent *config = agent->config->agent;
	char since[GO_TIME_MAX];

	url->query = arena_printf(arena,
				  "%s%sspiffe-trust-domain=%s&spire-attest-mode=%s&spire-attest-start-time=%s"
				  "&spire-connection-attempts=%u&spire-server-address=%s&spire-server-port=%d",
				  url->has_query ? url->query : "", url->has_query ? "&" : "",
				  agent->config->trust_domain, agent->rebootstraps ? "rebootstrap" : "bootstrap",
				  go_time_rfc3339(agent->bootstrap_since_s, since), agent->bootstrap_attempts,
				  config->servers.items[0], config->server_port);
	url->has_query = true;
}

static enum code download(const struct agent *agent, struct buf *out, struct err *err)
{
	const struct config_agent *config = agent->config->agent;
	struct task_conn_options options = { .pool = agent->pool, .unix_path = config->trust_bundle_unix_socket };
	OWN_STRUCT(arena) arena = arena_new();
	struct url url;

	options.deadline_ms = clock_mono_ms() + DOWNLOAD_MS;
	options.max = BUNDLE_MAX;
	TRY(url_parse(config->trust_bundle_url, arena, &url, err));
	if (options.unix_path != NULL)
		add_query(agent, &url, arena);
	if (http_client_download(&options, url, out, err) == CODE_OK)
		return CODE_OK;
	/* The query may contain a secret. */
	return err_wrap(err, err->code, "unable to fetch trust bundle URL %s://%s%s", url.scheme, url.host, url.path);
}

enum code bootstrap(struct agent *agent, struct err *err)
{
	const struct config_agent *config = agent->config->agent;
	const char *source = config->trust_bundle_url != NULL ? "from trust_bundle_url" : config->trust_bundle_path;
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF body = { 0 };
	Pb__Bundle *bundle;
	struct span text;

	if (agent->bootstrap_attempts++ == 0)
		agent->bootstrap_since_s = clock_wall_s();
	if (config->needs_enrollment_token || node_has_enrollment_token(config)) {
		trust_bundle(agent, pb_new(&pb__bundle__descriptor, arena)); /* no root, until pins.c has found some */
		return CODE_OK;
	}
	if (config->trust_bundle_workload_api != NULL) {
		TRY(workload_client_bundle(config->trust_bundle_workload_api, agent->config->trust_domain, arena,
					   &bundle, err));
		trust_bundle(agent, bundle);
		return CODE_OK;
	}
	if (source == NULL) {
		log_warn("Insecure bootstrap enabled; skipping server certificate verification", ATTESTOR);
		trust_bundle(agent, NULL);
		return CODE_OK;
	}
	if (config->trust_bundle_url != NULL) {
		TRY(download(agent, &body, err));
		text = (struct span){ (const uint8_t *)buf_text(&body), body.len };
	} else if (text_file_read(source, LIMIT_INPUT, arena, &text, err) != CODE_OK) {
		return err_wrap(err, CODE_INVALID_ARGUMENT, "could not parse trust bundle");
	}
	if (parse(agent->config, text, arena, &bundle, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "could not parse trust bundle %s, whose trust_bundle_format is %s", source,
				config->trust_bundle_is_spiffe ? "spiffe" : "pem");
	trust_bundle(agent, bundle);
	return CODE_OK;
}
