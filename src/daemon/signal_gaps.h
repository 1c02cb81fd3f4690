/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DAEMON_SIGNAL_GAPS_H
#define DAEMON_SIGNAL_GAPS_H

#include <stdbool.h>
#include <uv.h>

/* The main loop handles signals only while it runs. Before and after, a signal such as logrotate's SIGUSR2 would kill
 * the server. Each restart for new settings passes through both gaps. */

void signal_gaps_before_loop(void); /* records SIGUSR1 and SIGUSR2 */
void signal_gaps_replay(void);      /* raises the recorded signals, once the loop has its handlers */

/* Closes the loop's signal handles. Then ignores SIGUSR1 and SIGUSR2, because a restart reads all files again.
 * Records one SIGINT or SIGTERM, which may be the late duplicate of the signal that stopped the loop (monitor.h).
 * The next one kills the process. */
void signal_gaps_after_loop(uv_signal_t *handles, size_t n);
bool signal_gaps_has_stop(void);

#endif
