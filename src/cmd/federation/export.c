/* SPDX-License-Identifier: Apache-2.0 */
/* Writes SPIRE's formats, so that the partner need not run Trefoil. */
#include "base/clock.h"
#include "base/gotime.h"
#include "base/host_name.h"
#include "base/string_list.h"
#include "base/url.h"
#include "bundle/jwks.h"
#include "cli/terminal.h"
#include "cmd/commands.h"
#include "cmd/federation/partner.h"
#include "net/dialing.h"

#include "bundle.pb-c.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { HTTPS_PORT = 443 };

struct export_options {
	struct cli_flags cli;
	const char *url, *output;
};

static void print_json(const struct partner *own, const char *bundle)
{
	OWN_BUF compact = { 0 }, text = { 0 };

	json_write_object(
		&compact,
		J_ARRAY("federationRelationships",
			J_OBJECT(NULL, J_STR("trustDomain", own->td), J_STR("bundleEndpointURL", own->url),
				 J_STR("bundleEndpointProfile", partner_profile(own)),
				 J_OPT("endpointSPIFFEID", own->endpoint_id),
				 J_STR("trustDomainBundleFormat", "spiffe"), J_RAW("trustDomainBundle", bundle))));
	json_indent(&text, buf_span(&compact), "  ");
	puts(buf_text(&text));
}

/* A JSON string is also a YAML string. */
static void print_yaml(const struct partner *own, const char *bundle, struct arena *arena)
{
	printf("apiVersion: spire.spiffe.io/v1alpha1\nkind: ClusterFederatedTrustDomain\nmetadata:\n  name: %s\n",
	       json_text(arena, J_STR(NULL, string_replace(arena, own->td, "_", "-"))));
	printf("spec:\n  trustDomain: %s\n  bundleEndpointURL: %s\n  bundleEndpointProfile:\n    type: %s\n",
	       json_text(arena, J_STR(NULL, own->td)), json_text(arena, J_STR(NULL, own->url)), partner_profile(own));
	if (own->endpoint_id != NULL)
		printf("    endpointSPIFFEID: %s\n", json_text(arena, J_STR(NULL, own->endpoint_id)));
	printf("  trustDomainBundle: |\n    %s\n", bundle);
}

static void warn_of_single_member(struct cli *cli, const struct url *url)
{
	char host[DIALING_HOST_MAX], other[DIALING_HOST_MAX], port[DIALING_PORT_MAX];
	Pb__ClusterStatusRequest request = PB__CLUSTER_STATUS_REQUEST__INIT;
	Pb__ClusterStatus *status;
	size_t named = 0, voters = 0;

	if (!dialing_split(url_address(url, cli->arena), host, port) ||
	    cli_call(cli, RPC(Status, &request, &status), &(struct err){ 0 }) != CODE_OK)
		return;
	for (size_t i = 0; i < status->n_members; i++) {
		voters += status->members[i]->voter;
		named += dialing_split(status->members[i]->api_address, other, port) && strcasecmp(host, other) == 0;
	}
	if (named == 1 && voters > 1)
		terminal_say("Warning: the URL names a single member, so partners cannot refresh while it is "
			     "down. Use a name for all voters, or a load balancer.");
}

/* A member that serves both profiles lists https_spiffe first. A load balancer may change the port, so an unknown port
 * means https_spiffe, unless it is that of the web. */
static const Pb__ClusterBundleEndpoint *choose_endpoint(const Pb__ClusterFederation *all, const struct url *url,
							struct arena *arena)
{
	unsigned long port = strtoul(host_port(url_address(url, arena)) ?: "", NULL, 10);
	const Pb__ClusterBundleEndpoint *spiffe = all->endpoints[0], *web, *chosen;

	if (all->n_endpoints == 1 || strcmp(all->endpoints[1]->member, spiffe->member) != 0)
		return spiffe;
	web = all->endpoints[1];
	chosen = port != spiffe->port && (port == web->port || port == HTTPS_PORT) ? web : spiffe;
	terminal_say("The file is for the profile %s, so the URL must lead to port %u of the servers.",
		     config_profile_name(chosen == web ? ENDPOINT_HTTPS_WEB : ENDPOINT_HTTPS_SPIFFE), chosen->port);
	return chosen;
}

static enum code run_export(struct cli *cli, const void *options, struct err *err)
{
	Pb__GetBundleRequest request = PB__GET_BUNDLE_REQUEST__INIT;
	const struct export_options *o = options;
	const Pb__ClusterBundleEndpoint *endpoint;
	Pb__ClusterFederation *all;
	OWN_BUF keys = { 0 };
	char time[GO_TIME_MAX];
	struct partner own;
	Pb__Bundle *bundle;
	struct url url;

	if (url_parse(o->url, cli->arena, &url, err) != CODE_OK || strcmp(url.scheme, "https") != 0 ||
	    url.host[0] == '\0' || url.has_user)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"-url must say where partners reach the bundle endpoint, such as https://a.example.com:8443");
	if (strcmp(o->output, "json") != 0 && strcmp(o->output, "yaml") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "-output must be json or yaml");
	TRY(partner_states(cli, false, &all, err));
	if (all->n_endpoints == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server has no bundle endpoint; enable it with `" NAME
			       " settings set server.federation.bundle_endpoint.port=8443 "
			       "server.federation.bundle_endpoint.profile.https_spiffe={}`");
	endpoint = choose_endpoint(all, &url, cli->arena);
	TRY(cli_call(cli, RPC(GetBundle, &request, &bundle), err));
	bundle->refresh_hint = endpoint->refresh_hint_s;
	TRY(jwks_write_compact(bundle, JWKS_SPIRE, &keys, err));
	own = (struct partner){ bundle->trust_domain, url_text(&url, cli->arena), NULL, bundle };
	if (!endpoint->is_web)
		own.endpoint_id = arena_printf(cli->arena, "spiffe://%s/spire/server", own.td);
	if (strcmp(o->output, "json") == 0)
		print_json(&own, buf_text(&keys));
	else
		print_yaml(&own, buf_text(&keys), cli->arena);
	terminal_say(PARTNER_FIRST_NOTE "%s", partner_fingerprint(&own, cli->arena));
	terminal_say("The file is not secret, but it must reach the partner unchanged.");
	if (endpoint->bundle_lasts_s != 0)
		terminal_say("The partner must add it by %s, because the CAs rotate.",
			     go_time_rfc3339(clock_wall_s() + endpoint->bundle_lasts_s, time));
	warn_of_single_member(cli, &url);
	return CODE_OK;
}

static const struct flag flags[] = {
	CLI_SOCKET_FLAG(struct export_options),
	FLAG_STRING(struct export_options, url, "url", "",
		    "URL at which partners reach this trust domain's bundle endpoint"),
	FLAG_STRING(struct export_options, output, "output", "json",
		    "File format: json, as for `federation create -data`, or yaml for a ClusterFederatedTrustDomain"),
	FLAG_END,
};
const struct cli_command cmd_federation_export = { { "federation export", flags, .only_reads = true },
						   sizeof(struct export_options),
						   run_export };
