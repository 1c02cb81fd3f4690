/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_RESTART_DELAY_H
#define AGENT_RESTART_DELAY_H

/* Call this before the agent exits with the error `why`. Under systemd, it waits if the previous process failed only
 * moments ago. Blocks; on SIGTERM, the process exits at once. */
void restart_delay(const char *why);

#endif
