/* SPDX-License-Identifier: Apache-2.0 */
/* NodeAttestor "x509pop": the agent shows a certificate and proves that it has the key. The checks and their texts are
 * in ca/x509pop.h. */
#include "agent.pb-c.h"
#include "api/attest/attest.h"
#include "base/clock.h"
#include "base/job.h"
#include "ca/x509pop.h"
#include "grpc/metadata.h"

#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

struct keys {
	const char *mode, *spiffe_prefix, *ca_bundle_path, *agent_path_template, *group_template, *hash_algorithm;
	struct strings ca_bundle_paths, allowed_groups, extension_oids;
	int64_t max_intermediates, max_rsa_key_size;
	enum tri verify_client_ip;
};

static const struct option options[] = {
	OPT(STRING, keys, mode, "mode", "external_pki",
	    "Which certificates agents present: `external_pki` (from your own CA) or `spiffe` (X509-SVIDs)"),
	OPT(STRING, keys, ca_bundle_path, "ca_bundle_path", NULL,
	    "PEM file with the CA certificates that verify agent certificates. In `external_pki` mode, this key or "
	    "`ca_bundle_paths` is required"),
	OPT(STRINGS, keys, ca_bundle_paths, "ca_bundle_paths", NULL,
	    "Paths to several PEM files with CA certificates; use instead of `ca_bundle_path`"),
	OPT(STRING, keys, agent_path_template, "agent_path_template", NULL,
	    "Go template for the path of an agent's SPIFFE ID, as in SPIRE. Default: `/x509pop/` followed by the "
	    "certificate's fingerprint, or in `spiffe` mode by the SVID's path without `spiffe_prefix`"),
	{ .key = "spiffe_prefix",
	  .type = OPTION_STRING,
	  .offset = offsetof(struct keys, spiffe_prefix),
	  .empty_counts = true,
	  .if_empty = "every workload can attest as an agent, as with \"/\"",
	  .help = "In `spiffe` mode, only SVIDs under this path prefix may attest. Default: `/spire-exchange`" },
	OPT(INT, keys, max_intermediates, "max_intermediates", NULL,
	    "Maximum number of intermediate certificates in an agent's chain. Default: 4 (SPIRE 1.14)"),
	OPT(INT, keys, max_rsa_key_size, "max_rsa_key_size", NULL,
	    "Maximum RSA key size in bits. Default: 8192 (SPIRE 1.14)"),
	OPT(BOOL, keys, verify_client_ip, "verify_client_ip", "false",
	    "Require the agent's certificate to contain the IP address that it connects from (SPIRE 1.14)"),
	OPT(STRING, keys, group_template, "group_template", NULL,
	    "Go template for an agent's group, with the fields of `agent_path_template`. If `allowed_groups` lists "
	    "the result, the agent gets the selector `x509pop:group:GROUP` (SPIRE 1.16)"),
	OPT(STRINGS, keys, allowed_groups, "allowed_groups", NULL,
	    "Groups that become selectors. Required with `group_template` (SPIRE 1.16)"),
	OPT(STRINGS, keys, extension_oids, "extension_oids", NULL,
	    "Extensions of an agent's certificate whose strings become the selectors `x509pop:ext:oid:OID:VALUE` "
	    "(SPIRE 1.16)"),
	OPT(STRING, keys, hash_algorithm, "hash_algorithm", "sha256",
	    "Hash of the agent's proof: `sha256` or `sha384`. With `sha384`, agents older than SPIRE 1.16.1 or "
	    "Trefoil 0.7.0 cannot attest"),
	END,
};

static enum code open_files(const struct config *config, const void *data, void **self, struct err *err)
{
	const struct keys *keys = data;
	const struct x509pop_options given = {
		.trust_domain = config->trust_domain,
		.mode = keys->mode,
		.spiffe_prefix = keys->spiffe_prefix,
		.ca_bundle_path = keys->ca_bundle_path,
		.ca_bundle_paths = keys->ca_bundle_paths.items,
		.n_ca_bundle_paths = keys->ca_bundle_paths.n,
		.agent_path_template = keys->agent_path_template,
		.max_intermediates = (int)keys->max_intermediates,
		.max_rsa_key_size = (int)keys->max_rsa_key_size,
		.verify_client_ip = keys->verify_client_ip == TRI_TRUE,
		.group_template = keys->group_template,
		.allowed_groups = keys->allowed_groups.items,
		.n_allowed_groups = keys->allowed_groups.n,
		.extension_oids = keys->extension_oids.items,
		.n_extension_oids = keys->extension_oids.n,
		.hash_algorithm = keys->hash_algorithm,
	};
	struct x509pop *pop;

	TRY(x509pop_open(&given, &pop, err));
	*self = pop;
	return CODE_OK;
}

static void close_files(void *self)
{
	x509pop_close(self);
}

/* --- certificates that expire soon --- */

enum { FORGET_EVERY_MS = 10 * 1000 };

/* Agents attest about twice in each agent_ttl, so recent attestations show which certificates the fleet depends on.
 * Of each kind, only the one that expires first is reported. */
static struct expiring {
	enum problem_kind kind;
	char subject[400]; /* of the problem; "": there is none */
	int64_t until_s, seen_s, ttl_s;
} expiring_ca = { PROBLEM_ATTESTOR_CA }, expiring_leaf = { PROBLEM_CERTIFICATE };
static pthread_mutex_t expiring_lock = PTHREAD_MUTEX_INITIALIZER;

static void note_expiry(struct expiring *first, const struct x509pop_certificate *cert, const char *subject,
			int64_t ttl_s)
{
	int64_t now_s = clock_wall_s();

	if (cert->subject == NULL || !job_expires_soon(cert->from_s, cert->until_s))
		return;
	pthread_mutex_lock(&expiring_lock);
	/* The next certificate takes over before the reported one is forgotten, so that the problem has no gap. */
	if (first->subject[0] == '\0' || cert->until_s <= first->until_s || now_s - first->seen_s > ttl_s / 2) {
		if (first->subject[0] != '\0')
			job_forget(first->kind, first->subject);
		*first = (struct expiring){ first->kind, .until_s = cert->until_s, .seen_s = now_s, .ttl_s = ttl_s };
		snprintf(first->subject, sizeof first->subject, "%s", subject);
		job_valid(first->kind, first->subject, cert->from_s, cert->until_s);
	}
	pthread_mutex_unlock(&expiring_lock);
}

static void note_expiries(struct call *call, const struct x509pop_result *result)
{
	int64_t ttl_s = call->server->config->agent_ttl_s;

	note_expiry(&expiring_ca, &result->ca,
		    arena_printf(call->arena, "x509pop that agents use (%.200s)", result->ca.subject ?: ""), ttl_s);
	if (call_metadata(call, METADATA_REPEAT) == NULL) /* Trefoil's agent reports its own certificate */
		note_expiry(&expiring_leaf, &result->leaf,
			    arena_printf(call->arena, "%.150s of agent %s", result->leaf.subject, result->agent_id),
			    ttl_s);
}

static enum code forget_unused(void *arg __attribute__((unused)), struct err *err __attribute__((unused)))
{
	struct expiring *all[] = { &expiring_ca, &expiring_leaf };

	pthread_mutex_lock(&expiring_lock);
	for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) {
		if (all[i]->subject[0] == '\0' || clock_wall_s() - all[i]->seen_s <= all[i]->ttl_s)
			continue;
		job_forget(all[i]->kind, all[i]->subject);
		all[i]->subject[0] = '\0';
	}
	pthread_mutex_unlock(&expiring_lock);
	return CODE_OK;
}

static void run(void *self __attribute__((unused)), struct loop *loop)
{
	job_start(loop, &(struct job_plan){ PROBLEM_MAINTENANCE_FAILING, "forget unused x509pop certificates",
					    forget_unused, NULL, job_time_ms(FORGET_EVERY_MS), .waits_first = true });
}

/* --- attestation --- */

static void take_selectors(struct call *call, const struct x509pop_result *from, struct attested *out)
{
	out->selectors = arena_alloc(call->arena, (from->n_selectors + 1) * sizeof *out->selectors);
	for (size_t i = 0; i < from->n_selectors; i++) {
		Pb__Selector *selector = pb_new(&pb__selector__descriptor, call->arena);

		selector->type = "x509pop";
		selector->value = from->selectors[i];
		out->selectors[out->n_selectors++] = selector;
	}
}

static enum code attest(const struct attestor *attestor, struct call *call, struct span payload, struct attested *out)
{
	const struct x509pop *pop = attestor->self;
	struct x509pop_input input = { .payload = payload,
				       .client_ip = call->caller->ip,
				       .now_s = call_now_s(call) };
	struct x509pop_attempt *attempt;
	struct x509pop_result result;
	struct span challenge, response;
	enum code rc;

	if (x509pop_wants_bundle(pop))
		TRY(call_roots(call, &input.bundle, &input.n_bundle));
	if ((rc = x509pop_begin(pop, &input, call->arena, &attempt, &challenge, call->err)) != CODE_OK)
		return err_wrap(call->err, rc, "nodeattestor(x509pop)");
	TRY(attest_ask(call, challenge, &response));
	if ((rc = x509pop_finish(attempt, response, &result, call->err)) != CODE_OK)
		return err_wrap(call->err, rc, "nodeattestor(x509pop)");
	if (id_parse(result.agent_id, call->arena, &out->id, call->err) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "invalid agent ID");
	take_selectors(call, &result, out);
	if (!x509pop_wants_bundle(pop)) /* SVIDs and their CAs are renewed automatically */
		note_expiries(call, &result);
	out->can_reattest = result.can_reattest;
	return CODE_OK;
}

static const char *attesting_path(const struct keys *keys, struct arena *arena)
{
	const char *prefix = keys->spiffe_prefix ?: X509POP_DEFAULT_PREFIX;
	size_t len = strlen(prefix);

	if (keys->mode == NULL || strcmp(keys->mode, "spiffe") != 0)
		return NULL;
	return arena_printf(arena, "%s%s", prefix, len > 0 && prefix[len - 1] == '/' ? "" : "/");
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct keys *keys = data;
	struct attestor attestor = {
		.type = "x509pop", .keys = keys, .open = open_files, .close = close_files, .attest = attest, .run = run
	};
	const char **files;

	if (keys->max_intermediates < 0 || keys->max_intermediates > INT_MAX || keys->max_rsa_key_size < 0 ||
	    keys->max_rsa_key_size > INT_MAX)
		return WRONG(err, "max_intermediates and max_rsa_key_size must not be negative");
	files = arena_alloc(c->arena, (keys->ca_bundle_paths.n + 1) * sizeof *files);
	files[attestor.files.n++] = keys->ca_bundle_path;
	for (size_t i = 0; i < keys->ca_bundle_paths.n; i++)
		files[attestor.files.n++] = keys->ca_bundle_paths.items[i];
	attestor.files.items = files;
	c->out->attesting_path = attesting_path(keys, c->arena);
	if (c->out->attesting_path == NULL)
		allow_empty(&c->decoder, "plugins.NodeAttestor.x509pop.plugin_data.spiffe_prefix");
	attest_add(c, &attestor);
	return CODE_OK;
}

PLUGIN(attest_x509pop) = {
	.type = "NodeAttestor",
	.name = "x509pop",
	.keys = { .size = sizeof(struct keys), .options = options },
	.check = check,
};
