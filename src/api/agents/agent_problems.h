/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AGENTS_AGENT_PROBLEMS_H
#define API_AGENTS_AGENT_PROBLEMS_H

#include "proto/job_problems.h"

/* The problems that connected agents have reported to this process, grouped by their codes. Thread-safe. */
struct agent_problems;

/* Replaces one agent's problems with those of an encoded JobProblems. *own is NULL while the agent has none, and `id`
 * must be valid until then. Ignores the server's codes, and shortens long texts. */
void agent_problems_set(struct agent_problems **own, const char *id, struct span report);

void agent_problems_add(Pb__JobProblems *list, struct arena *arena); /* for each code, a count and one example */

#endif
