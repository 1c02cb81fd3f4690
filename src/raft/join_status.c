/* SPDX-License-Identifier: Apache-2.0 */
/* A node that no member can reach would keep `systemctl start` waiting for the unit's whole time limit. So it reports
 * that it has started, as a member without a leader does (availability/supervisor.c), and keeps trying. From then on it
 * must also notify the watchdog. */
#include "raft/join_status.h"

#include "base/fault.h"
#include "base/systemd.h"
#include "raft/peers.h"
#include "raft/raft_loop.h"

enum { UPDATE_MS = 500, UNREACHED_MS = 10 * 1000 };

static void update_status(void *replica)
{
	struct replica *r = replica;
	int64_t reached_ms = clock_mono_ms();
	bool started = false;

	while (r->record.joined != JOINED_FULLY) {
		OWN_BUF text = { 0 };

		if (peers_reach_this_node(r)) {
			reached_ms = clock_mono_ms();
			buf_puts(&text, "Catching up with the cluster");
		} else if (clock_mono_ms() - reached_ms < fault_number("member.unreached_ms", UNREACHED_MS)) {
			buf_printf(&text, "Waiting for a member to connect to %s", r->cluster->advertise);
		} else {
			started = true;
			buf_printf(&text,
				   JOIN_STATUS_UNREACHED " at %s; check that cluster { advertise } is correct and that "
							 "the peer port is open",
				   r->cluster->advertise);
		}
		systemd_say(started ? "READY=1\nWATCHDOG=1\n" : "", buf_text(&text));
		if (task_sleep(systemd_watchdog_ms(UPDATE_MS)) != CODE_OK)
			return;
	}
	if (started)
		systemd_say(SYSTEMD_STARTING, "Starting");
}

void join_status_start(struct replica *r)
{
	if (systemd_listens())
		raft_loop_spawn(r, "report the join to systemd", update_status, r);
}
