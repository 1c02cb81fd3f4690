/* SPDX-License-Identifier: Apache-2.0 */
/* cluster {}: names, addresses and durations (peers.md "Configuration"). A text of error names the key, the value
 * and what is allowed. */
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/id.h"
#include "config/config_raw.h"

#include <arpa/inet.h>
#include <string.h>
#include <unistd.h>

enum { NAME_MAX_LEN = 63, HOST_MAX_LEN = 255, ELECTION_LEAST_MS = 60, ELECTION_MOST_MS = 60000 };

static enum code bad_value(struct check *c, const char *key, const char *value, const char *allowed, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "cluster.%s: expected %s, got %s", key, allowed,
		       go_quoted(c->arena, value));
}

static bool is_name(const char *text)
{
	size_t len = strlen(text);

	return len > 0 && len <= NAME_MAX_LEN && strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-") == len;
}

bool config_is_zone(const char *text)
{
	size_t len = strlen(text);

	return len > 0 && len <= CONFIG_ZONE_MAX &&
	       strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.") == len;
}

static const char *own_host(struct check *c)
{
	char name[HOST_MAX_LEN + 1] = "";

	gethostname(name, sizeof name - 1); /* one that is cut off is refused as any other */
	return arena_strdup(c->arena, name);
}

static enum code check_name(struct check *c, struct err *err)
{
	const char *given = c->raw->cluster.name, *host = own_host(c);

	host = arena_strndup(c->arena, host, strcspn(host, ".")); /* up to the first dot */
	c->out->cluster.name = given != NULL ? given : host;
	if (is_name(c->out->cluster.name))
		return CODE_OK;
	if (given != NULL)
		return bad_value(c, "name", given, "1 to 63 characters from a-z, 0-9 and '-'", err);
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "cluster.name: must be configured, because the host name %s is not 1 to 63 characters from a-z, "
		       "0-9 and '-'",
		       go_quoted(c->arena, host));
}

/* HOST:PORT, [v6]:PORT. */
static bool is_host_port(const char *text)
{
	const char *colon = strrchr(text, ':');
	size_t host = colon == NULL ? 0 : (size_t)(colon - text);
	int64_t port;

	if (host == 0 || host > HOST_MAX_LEN || strspn(colon + 1, "0123456789") != strlen(colon + 1))
		return false;
	if (go_parse_int(colon + 1, &port) != GO_INT_OK || port < 1 || port > 65535)
		return false;
	if (text[0] == '[')
		return host > 2 && text[host - 1] == ']';
	return memchr(text, ':', host) == NULL && strcspn(text, " \t/[]") >= host;
}

static bool is_unspecified(const char *address)
{
	struct in6_addr six;
	struct in_addr four;

	if (inet_pton(AF_INET, address, &four) == 1)
		return four.s_addr == INADDR_ANY;
	return address[0] == '\0' || (inet_pton(AF_INET6, address, &six) == 1 && IN6_IS_ADDR_UNSPECIFIED(&six));
}

/* One address cannot be listened on twice. */
static enum code check_port_is_free(struct check *c, struct err *err)
{
	const struct config_cluster *out = &c->out->cluster;

	if (out->bind_port != c->out->bind_port || (!is_unspecified(out->bind_address) && !is_unspecified(c->out->bind_address) &&
						    strcmp(out->bind_address, c->out->bind_address) != 0))
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "cluster.bind_port: must differ from server.bind_port, but both are %d", out->bind_port);
}

/* What others dial: as given, or the address listened on, or this host. */
static enum code read_advertised(struct check *c, const char *key, const char *given, const char *address, int port, const char **out,
				 struct err *err)
{
	const char *name = is_unspecified(address) ? own_host(c) : address;

	*out = given != NULL               ? given
	       : strchr(name, ':') != NULL ? arena_printf(c->arena, "[%s]:%d", name, port)
					   : arena_printf(c->arena, "%s:%d", name, port);
	if (!is_host_port(*out))
		return bad_value(c, key, *out, "HOST:PORT", err);
	if (is_unspecified(arena_strndup(c->arena, *out, (size_t)(strrchr(*out, ':') - *out))) || strncmp(*out, "[::]:", 5) == 0)
		return bad_value(c, key, *out, "an address that other machines can connect to", err);
	return CODE_OK;
}

static enum code check_listener(struct check *c, struct err *err)
{
	const struct raw_cluster *raw = &c->raw->cluster;
	struct config_cluster *out = &c->out->cluster;
	size_t len = strlen(raw->bind_address);
	bool brackets = raw->bind_address[0] == '[' && raw->bind_address[len - 1] == ']';

	out->bind_address = brackets ? arena_strndup(c->arena, raw->bind_address + 1, len - 2) : raw->bind_address;
	if (raw->bind_port < 1 || raw->bind_port > 65535)
		return err_set(err, CODE_INVALID_ARGUMENT, "cluster.bind_port: expected a port from 1 to 65535, got %lld",
			       (long long)raw->bind_port);
	out->bind_port = (int)raw->bind_port;
	TRY(check_port_is_free(c, err));
	return read_advertised(c, "advertise", raw->advertise, out->bind_address, out->bind_port, &out->advertise, err);
}

static enum code check_api_advertise(struct check *c, struct err *err)
{
	return read_advertised(c, "api_advertise", c->raw->cluster.api_advertise, c->out->bind_address, c->out->bind_port,
			       &c->out->cluster.api_advertise, err);
}

static enum code check_known_members(struct check *c, struct err *err)
{
	const struct strings *known = &c->raw->cluster.known_members;

	for (size_t i = 0; i < known->n; i++)
		if (!is_host_port(known->items[i]))
			return bad_value(c, "known_members", known->items[i], "HOST:PORT", err);
	c->out->cluster.known_members = *known;
	return CODE_OK;
}

static enum code check_admin_ids(struct check *c, struct err *err)
{
	const struct strings *ids = &c->raw->cluster.admin_ids;

	for (size_t i = 0; i < ids->n; i++) {
		struct spiffe_id id;
		enum code rc = id_parse(ids->items[i], c->arena, &id, err);

		if (rc == CODE_OK)
			rc = id_check_member(&id, c->out->trust_domain, err);
		if (rc != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "cluster.admin_ids: %s",
					go_quoted(c->arena, ids->items[i]));
	}
	c->out->cluster.admin_ids = *ids;
	return CODE_OK;
}

static enum code check_fail_closed(struct check *c, struct err *err)
{
	const struct strings *paths = &c->raw->cluster.fail_closed;

	for (size_t i = 0; i < paths->n; i++)
		if (paths->items[i][0] != '/')
			return bad_value(c, "fail_closed", paths->items[i],
					 "a SPIFFE ID path, such as \"/ns/payments/\"", err);
	c->out->cluster.fail_closed = *paths;
	return CODE_OK;
}

static enum code check_signer_permissions(struct check *c, struct err *err)
{
	static const struct {
		const char *word;
		unsigned bit;
	} words[] = { { "entries", CONFIG_SIGNER_ENTRIES },
		      { "agents", CONFIG_SIGNER_AGENTS },
		      { "federation", CONFIG_SIGNER_FEDERATION },
		      { "authorities", CONFIG_SIGNER_AUTHORITIES } };
	const struct strings *given = &c->raw->cluster.signer_permissions;

	for (size_t i = 0; i < given->n; i++) {
		unsigned bit = 0;

		for (size_t k = 0; k < sizeof words / sizeof *words; k++)
			if (strcmp(given->items[i], words[k].word) == 0)
				bit = words[k].bit;
		if (bit == 0)
			return bad_value(c, "signer_permissions", given->items[i],
					 "\"entries\", \"agents\", \"federation\" or \"authorities\"", err);
		c->out->cluster.signer_permissions |= bit;
	}
	return CODE_OK;
}

static enum code check_seconds(struct check *c, const char *key, const char *text, int64_t *out, struct err *err)
{
	return read_seconds(arena_printf(c->arena, "cluster.%s: %s", key, go_quoted(c->arena, text)), text, out, err);
}

static enum code check_spread(struct check *c, struct err *err)
{
	return check_seconds(c, "authority_spread", c->raw->cluster.authority_spread, &c->out->cluster.authority_spread_s, err);
}

static enum code check_drain(struct check *c, struct err *err)
{
	return check_seconds(c, "drain", c->raw->cluster.drain, &c->out->cluster.drain_s, err);
}

static enum code check_election_timeout(struct check *c, struct err *err)
{
	const char *text = c->raw->cluster.election_timeout;
	int64_t ns;

	if (go_parse_duration(text, &ns, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cluster.election_timeout: %s", go_quoted(c->arena, text));
	c->out->cluster.election_timeout_ms = ns / 1000000;
	if (ns / 1000000 < ELECTION_LEAST_MS || ns / 1000000 > ELECTION_MOST_MS)
		return bad_value(c, "election_timeout", text, "60ms to 1m", err);
	return CODE_OK;
}

static int64_t least(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

static enum code check_staleness(struct check *c, struct err *err)
{
	return check_seconds(c, "max_staleness", c->raw->cluster.max_staleness, &c->out->cluster.max_staleness_s, err);
}

static void shorten(struct check *c, const char *key, int64_t *value_s, int64_t most_s)
{
	if (*value_s <= most_s)
		return;
	*value_s = most_s;
	NOTE(c, LOG_WARN,
	     arena_printf(c->arena, "%s is too long for the configured ca_ttl; using a shorter value", key),
	     KV(key, duration_exact(most_s * GO_SECOND, c->arena)));
}

/* A new authority must propagate between its preparation and its activation (authority/slots.h), and a member that is
 * cut off must stop serving in that time. Such a member also delays the propagation by max_staleness (V8). That may
 * use up half of the old authority's remaining time. */
void fit_cluster_to_ca_ttl(struct check *c)
{
	const int64_t ttl_s = c->out->ca_ttl_s, day_s = 24 * 3600;
	const int64_t last_s = least(ttl_s / 6, 7 * day_s), prepared_s = least(ttl_s / 2, 30 * day_s) - last_s;
	struct config_cluster *cluster = &c->out->cluster;

	if (!cluster->enabled)
		return;
	shorten(c, "authority_spread", &cluster->authority_spread_s, prepared_s - least(prepared_s / 2, 60));
	shorten(c, "max_staleness", &cluster->max_staleness_s,
		least(prepared_s, prepared_s + last_s / 2 - cluster->authority_spread_s));
}

static enum code check_zone(struct check *c, struct err *err)
{
	const char *zone = c->raw->cluster.zone;

	if (zone != NULL && !config_is_zone(zone))
		return bad_value(c, "zone", zone, "1 to 63 characters from A-Z, a-z, 0-9, '-', '_' and '.'", err);
	c->out->cluster.zone = zone;
	return CODE_OK;
}

static enum code check_autopilot_duration(struct check *c, const char *key, const char *text, int64_t *out_ms,
					  struct err *err)
{
	int64_t seconds;

	TRY(check_seconds(c, arena_printf(c->arena, "autopilot.%s", key), text, &seconds, err));
	*out_ms = seconds * 1000;
	return CODE_OK;
}

static enum code check_autopilot(struct check *c, struct err *err)
{
	const struct raw_autopilot *raw = &c->raw->cluster.autopilot;
	struct config_autopilot *out = &c->out->cluster.autopilot;

	if (raw->voters != 0 && raw->voters != 3 && raw->voters != 5 && raw->voters != 7)
		return err_set(err, CODE_INVALID_ARGUMENT, "cluster.autopilot.voters: expected 3, 5 or 7, got %lld",
			       (long long)raw->voters);
	out->voters = (unsigned)raw->voters;
	TRY(check_autopilot_duration(c, "replace_after", raw->replace_after, &out->replace_after_ms, err));
	TRY(check_autopilot_duration(c, "stable_for", raw->stable_for, &out->stable_for_ms, err));
	return check_autopilot_duration(c, "remove_after", raw->remove_after, &out->remove_after_ms, err);
}

enum code check_cluster(struct check *c, struct err *err)
{
	static enum code (*const checks[])(struct check *c, struct err *err) = {
		check_name,	   check_listener,    check_api_advertise, check_known_members, check_admin_ids,
		check_fail_closed, check_spread,      check_drain,	   check_staleness,	check_election_timeout,
		check_signer_permissions, check_zone, check_autopilot,
	};
	OWN_BUF wrong = { 0 };

	c->out->cluster.enabled = c->raw->cluster.there;
	if (!c->raw->cluster.there)
		return CODE_OK;
	c->out->cluster.join_token_file = c->raw->cluster.join_token_file;
	for (size_t i = 0; i < sizeof checks / sizeof *checks; i++) /* all that is wrong is named at once */
		if (checks[i](c, err) != CODE_OK)
			buf_printf(&wrong, "%s%s", wrong.len > 0 ? "; " : "", err->text);
	return wrong.len == 0 ? CODE_OK : err_set(err, CODE_INVALID_ARGUMENT, "%s", buf_text(&wrong));
}
