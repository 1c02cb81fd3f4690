/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_NODE_H
#define AGENT_ATTEST_NODE_H

#include "config/enrollment_token.h"
#include "config/plugin.h"

/* NodeAttestors of the agent: node_*.c. Its check (config/plugin.h) sets config->agent->node_attestor. */

/* The server's end of an attestation. The first thing that is said is the payload, then come responses. *challenge: what it asks next, in the
 * arena; no data: it is satisfied. Waits. */
struct attestation {
	enum code (*say)(struct attestation *attestation, struct span bytes, struct span *challenge, struct err *err);
	struct arena *arena;
	const struct enrollment_token *enrollment; /* set before the first `say`, if the payload comes from one */
	bool is_repeat;                            /* an earlier attempt with the same key may have succeeded */
};

struct node_attestor {
	const char *name;
	const void *keys;
	const char *token_file, *certificate_file; /* what it presents, for the preflight; either may be NULL */
	const char *const *command;                /* the argv of a program that `attest` runs, or NULL */
	/* Before the loop runs; may block. Both may be NULL. */
	enum code (*open)(const struct config *config, struct node_attestor *attestor, struct err *err);
	void (*close)(struct node_attestor *attestor);
	/* In a task. Files are read anew each time: others renew them. */
	enum code (*attest)(const struct node_attestor *attestor, struct attestation *attestation, struct err *err);
	bool reads_files;        /* the payload depends only on files, which another program may still be writing */
	bool calls_workload_api; /* of another agent, which then inspects this process */
	void *self; /* what `open` has made */
};
void node_attestor_set(struct check *c, const struct node_attestor *attestor); /* copied */

/* A join token that is given goes before the plugin of the file. */
struct node_attestor node_attestor_of(const struct config *config);
struct node_attestor node_attestor_of_token(const char *join_token); /* borrows the token */

/* Whether the join token is, or claims to be, an enrollment token. A token file is read again, unless it is a pipe. */
bool node_has_enrollment_token(const struct config_agent *agent);
/* Whether there is a join token other than the one in this agent ID. A pipe is not read. */
bool node_has_other_token(const struct config_agent *agent, const char *agent_id);

#endif
