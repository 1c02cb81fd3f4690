/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/setup/node_address.h"

#include "base/gotext.h"
#include "base/host_name.h"
#include "base/id.h"
#include "base/loop.h"
#include "cli/terminal.h"
#include "net/dialing.h"
#include "net/own_address.h"

#include <arpa/inet.h>
#include <string.h>
#include <unistd.h>

enum { DIAL_MS = 3000 };

/* Behind NAT an address is right although no interface has it, so the warnings are only advice. */
static struct node_address describe_ip(const char *ip, bool may_replace, struct arena *arena)
{
	struct node_address out = { arena_strdup(arena, ip), .is_local = true };
	const struct own_address *found = NULL;
	struct own_address *own;
	struct err ignored;
	size_t n;

	if (host_is_loopback(address_join(arena, ip, 1)) || own_addresses(arena, &own, &n, &ignored) != CODE_OK)
		return out;
	for (size_t i = 0; i < n && found == NULL; i++)
		if (strcmp(own[i].ip, ip) == 0)
			found = may_replace ? own_address_lasting(own, n, &own[i]) : &own[i];
	if (found == NULL) {
		out.is_local = false;
		out.advice = arena_printf(
			arena,
			"Warning: no interface of this machine has the address %s. That is right only behind NAT.", ip);
		return out;
	}
	out.host = found->ip;
	if (found->is_transient)
		out.advice = arena_printf(arena,
					  "Warning: %s is a temporary, deprecated or tentative address. The cluster "
					  "loses this node when the address expires.\nGive the machine a permanent "
					  "address, and run this command again with -address.",
					  found->ip);
	return out;
}

enum code node_address_given(const char *text, struct arena *arena, struct node_address *out, struct err *err)
{
	static const char name_characters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";
	size_t len = strlen(text), dot = len > 1 && text[len - 1] == '.';
	const char *host =
		len > 2 && text[0] == '[' && text[len - 1] == ']' ? arena_strndup(arena, text + 1, len - 2) : text;
	int family = strchr(host, ':') != NULL ? AF_INET6 : AF_INET;
	char ip[INET6_ADDRSTRLEN];
	struct in6_addr binary;

	if (inet_pton(family, host, &binary) == 1) {
		*out = describe_ip(inet_ntop(family, &binary, ip, sizeof ip), false, arena);
		return CODE_OK;
	}
	/* "10.0.0.300" is a valid DNS name, but surely a mistake. */
	if (strspn(text, "0123456789.") == len || text[strspn(text, name_characters)] != '\0' ||
	    dns_check(arena_strndup(arena, text, len - dot), err) != CODE_OK)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"-address %s is not an IP address or a DNS name; give ports with -peerPort and -serverPort",
			go_quoted(arena, text));
	*out = (struct node_address){ .host = text };
	return CODE_OK;
}

bool node_address_bound(const char *text, struct arena *arena, struct node_address *out)
{
	struct node_address found;
	struct err ignored;

	if (text[0] == '\0' || node_address_given(text, arena, &found, &ignored) != CODE_OK ||
	    strcmp(found.host, "0.0.0.0") == 0 || strcmp(found.host, "::") == 0)
		return false;
	*out = found;
	out->source = "the bind address";
	return true;
}

enum code node_address_guess(struct arena *arena, struct node_address *out, struct err *err)
{
	OWN_BUF others = { 0 };
	struct own_address *own;
	size_t n;

	TRY(own_addresses(arena, &own, &n, err));
	if (n == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "this machine has no network address; configure its network, or pass -address");
	for (size_t i = 1; i < n; i++)
		if (!own[i].is_transient)
			buf_printf(&others, "%s%s (%s)", others.len > 0 ? ", " : "", own[i].ip, own[i].interface);
	*out = describe_ip(own[0].ip, false, arena);
	out->source = arena_printf(arena, "interface %s", own[0].interface);
	if (out->advice == NULL && others.len > 0)
		out->advice =
			arena_printf(arena,
				     "This machine also has %s.\nIf the other machines must use one of those, run "
				     "this command again with -address.",
				     buf_text(&others));
	return CODE_OK;
}

struct probe {
	const struct join_token *token;
	const char *member; /* the address that accepted the connection; NULL: none did */
	char local_ip[IP_PORT_TEXT];
	struct buf failures;
};

static void probe_members(void *arg)
{
	struct probe *probe = arg;

	for (size_t i = 0; i < probe->token->n_addresses; i++) {
		struct err why = { 0 };
		struct ip_port here;
		int fd;

		if (dialing_connect(probe->token->addresses[i], DIAL_MS, &fd, &why) == CODE_OK) {
			ip_port_here(fd, &here);
			close(fd);
			ip_port_ip(&here, probe->local_ip);
			probe->member = probe->token->addresses[i];
			return;
		}
		buf_printf(&probe->failures, "%s%s", i > 0 ? "; " : "", why.text);
	}
}

enum code node_address_toward(const struct join_token *token, struct arena *arena, struct node_address *out,
			      struct err *err)
{
	struct loop *loop = loop_new_private("probe");
	struct probe probe = { .token = token };
	const char *failures;

	terminal_busy("Connecting to the cluster");
	if (loop == NULL || !loop_run_task(loop, probe_members, &probe))
		buf_puts(&probe.failures, "out of file descriptors or memory");
	terminal_idle();
	loop_free(loop);
	failures = arena_strdup(arena, buf_text(&probe.failures));
	buf_done(&probe.failures);
	if (probe.member == NULL)
		return err_set(
			err, CODE_UNAVAILABLE,
			"cannot connect to any member of the cluster (%s); check that a member is running at such "
			"an address, and that its firewall lets this machine connect to that port",
			failures);
	*out = describe_ip(probe.local_ip, true, arena);
	out->source = arena_printf(arena, "the route to %s", probe.member);
	if (!out->is_local) /* the list omits link-local addresses */
		out->advice = NULL;
	return CODE_OK;
}
