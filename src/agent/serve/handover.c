/* SPDX-License-Identifier: Apache-2.0 */
/* The only shared state is the socket path, and a hard link to the socket that was there before. */
#include "agent/serve/handover.h"

#include "agent/attest/probes.h"
#include "base/clock.h"
#include "base/offload.h"
#include "base/task.h"
#include "net/place.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PREVIOUS "%s.old"

enum {
	TAKEOVER_MS = 2000, /* for an agent that has just attested to take the socket */
	SETTLE_MS = 1000,   /* for a client that has just connected to send its request */
	DRAIN_MS = 10 * 1000,
	POLL_MS = 100,
};

static enum code probe_other(void *path, struct err *err __attribute__((unused)))
{
	pid_t pid = 0;

	return place_probe(path, &pid) == 0 && pid != getpid() ? CODE_OK : CODE_NOT_FOUND;
}

static bool other_agent_serves(const struct agent *agent)
{
	return offload_call(probe_other, (void *)agent->config->socket_path, NULL) == CODE_OK;
}

bool handover_is_standby(const struct rpc_socket *socket)
{
	return socket->lost.code == CODE_ALREADY_EXISTS && socket->agent->handover != NULL;
}

static bool may_attest(const struct agent *agent)
{
	const struct sockets *sockets = agent->sockets;

	if (!sockets->are_open)
		return attestor_probes_check(agent->config, NULL) == CODE_OK || !other_agent_serves(agent);
	if (rpc_has_unanswered(&sockets->public) || rpc_has_unanswered(&sockets->admin))
		return true;
	return !handover_is_standby(&sockets->public) && clock_mono_ms() >= agent->superseded_ms + TAKEOVER_MS;
}

static bool may_serve(const struct agent *agent)
{
	return (agent->synced_at_s != 0 && !agent->is_failing && agent_check_ready(agent, NULL) == CODE_OK &&
		attestor_probes_check(agent->config, NULL) == CODE_OK) ||
	       !other_agent_serves(agent);
}

const struct handover_policy handover_policy = { may_attest, may_serve };

static enum code publish(struct listener *listener, const char *path, mode_t mode, struct err *err)
{
	OWN_BUF previous = { 0 };

	if (chmod(listener_address(listener), mode) != 0)
		return err_errno(err, CODE_INTERNAL, errno, "chmod", listener_address(listener));
	buf_printf(&previous, PREVIOUS, path);
	unlink(buf_text(&previous));
	if (probe_other((void *)path, NULL) == CODE_OK && link(path, buf_text(&previous)) == 0)
		log_info("Taking over the socket from another agent", KV("address", path));
	return listener_rename(listener, path, err);
}

enum code handover_bind(struct rpc_socket *socket, const char *path, mode_t mode, struct err *err)
{
	struct listener *before = socket->listener;
	OWN_BUF temporary = { 0 };

	buf_printf(&temporary, "%s.%d", path, (int)getpid());
	TRY(place_check(path, err));
	TRY(rpc_bind(socket, buf_text(&temporary), err));
	if (publish(socket->listener, path, mode, err) == CODE_OK)
		return CODE_OK;
	listener_close(socket->listener);
	socket->listener = before;
	return err->code;
}

void handover_drain(struct rpc_socket *socket)
{
	rpc_drain(socket, clock_mono_ms() - SETTLE_MS, DRAIN_MS);
}

static enum code restore_previous(void *path, struct err *err __attribute__((unused)))
{
	OWN_BUF previous = { 0 };

	if (path == NULL || probe_other(path, NULL) == CODE_OK)
		return CODE_OK;
	buf_printf(&previous, PREVIOUS, (const char *)path);
	if (probe_other((void *)buf_text(&previous), NULL) != CODE_OK || rename(buf_text(&previous), path) != 0)
		unlink(buf_text(&previous));
	return CODE_OK;
}

void handover_leave(struct agent *agent)
{
	struct sockets *sockets = agent->sockets;
	int64_t deadline_ms = clock_mono_ms() + SETTLE_MS + DRAIN_MS;

	if (!sockets->are_open)
		return;
	offload_call(restore_previous, (void *)agent->config->socket_path, NULL);
	offload_call(restore_previous, (void *)agent->config->agent->admin_socket_path, NULL);
	while (other_agent_serves(agent) && task_sleep(POLL_MS) == CODE_OK && clock_mono_ms() < deadline_ms) {
		if (account_used(&sockets->public.total, RESOURCE_CONNECTIONS) == 0 &&
		    !rpc_has_unanswered(&sockets->admin))
			break;
	}
}
