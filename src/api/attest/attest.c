/* SPDX-License-Identifier: Apache-2.0 */
/* What all NodeAttestors share: they are opened once, before anything is written, and serve until the end. */
#include "api/attest/attest.h"

#include "agent.pb-c.h"
#include "base/job.h"
#include "base/offload.h"
#include "net/fetch.h"

#include <stdlib.h>
#include <string.h>

enum { REOPEN_MS = 20 * 1000 };

void attest_add(struct check *c, const struct attestor *attestor)
{
	struct attestor **end = &c->out->attestors;

	while (*end != NULL)
		end = &(*end)->next;
	*end = arena_memdup(c->arena, attestor, sizeof *attestor);
}

const struct attestor *attest_find_builtin(const struct config *config, const char *type)
{
	const struct attestor *at = config->attestors;

	while (at != NULL && (at->external || strcmp(at->type, type) != 0))
		at = at->next;
	return at;
}

enum code attest_open(const struct config *config, struct attestor *attestor, struct err *err)
{
	struct err why = { 0 };
	enum code rc = attestor->open(config, attestor->keys, &attestor->self, &why);

	attestor->is_off = rc != CODE_OK && attestor->self == NULL; /* an external plugin retries automatically */
	if (rc == CODE_OK)
		return CODE_OK;
	if (attestor->external) {
		*err = why;
		return why.code;
	}
	err_set(err, why.code, "failed to configure plugin \"%s\": rpc error: code = %s desc = %s", attestor->type,
		code_name(why.code), why.text);
	err->reason = why.reason;
	return why.code;
}

void attest_close(struct attestor *attestor)
{
	attestor->close(attestor->self);
	attestor->self = NULL;
}

struct reopening {
	const struct config *config;
	struct attestor *attestor;
};

static enum code open_again(void *arg, struct err *err)
{
	const struct reopening *job = arg;

	return attest_open(job->config, job->attestor, err);
}

static enum code reopen(void *arg, struct err *err)
{
	const struct attestor *attestor = ((const struct reopening *)arg)->attestor;

	if (!attestor->is_off)
		return CODE_OK;
	TRY(offload_call(open_again, arg, err));
	if (attestor->run != NULL)
		attestor->run(attestor->self, loop_self());
	return CODE_OK;
}

void attest_run(const struct config *config, struct loop *loop)
{
	OWN_STRUCT(arena) arena = arena_new();

	for (struct attestor *attestor = config->attestors; attestor != NULL; attestor = attestor->next) {
		const char *subject = arena_printf(arena, "NodeAttestor \"%s\"", attestor->type);
		const struct reopening job = { config, attestor };

		if (attestor->is_off)
			job_start(loop,
				  &(struct job_plan){ PROBLEM_FEATURE_OFF, subject, reopen, xmemdup(&job, sizeof job),
						      job_time_ms(REOPEN_MS), .done = free });
		else if (attestor->run != NULL)
			attestor->run(attestor->self, loop);
	}
}

struct fetcher *attest_fetcher(struct call *call)
{
	struct api_loop *api = call->api;

	if (api->fetcher == NULL)
		api->fetcher = fetcher_new(api->loop);
	return api->fetcher;
}

enum code attest_ask(struct call *call, struct span challenge, struct span *response)
{
	Pb__AttestAgentResponse out = PB__ATTEST_AGENT_RESPONSE__INIT;
	Pb__AttestAgentRequest *in;

	out.step_case = PB__ATTEST_AGENT_RESPONSE__STEP_CHALLENGE;
	out.challenge = (ProtobufCBinaryData){ challenge.len, (uint8_t *)challenge.data };
	if (call_send(call, &out) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to send challenge to agent");
	if (call_recv(call, &pb__attest_agent_request__descriptor, (void **)&in) != CODE_OK)
		return err_wrap(call->err, CODE_INTERNAL, "failed to receive challenge from agent");
	if (in == NULL)
		return err_set(call->err, CODE_INTERNAL, "failed to receive challenge from agent: EOF");
	*response = (struct span){ 0 };
	if (in->step_case == PB__ATTEST_AGENT_REQUEST__STEP_CHALLENGE_RESPONSE)
		*response = (struct span){ in->challenge_response.data, in->challenge_response.len };
	return CODE_OK;
}
