/* SPDX-License-Identifier: Apache-2.0 */
/* What all NodeAttestors share: they are opened once, before anything is written, and serve until the end. */
#include "api/attest/attest.h"

#include "net/fetch.h"

#include <string.h>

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

	if (attestor->open(config, attestor->keys, &attestor->self, &why) == CODE_OK)
		return CODE_OK;
	if (attestor->external) {
		*err = why;
		return why.code;
	}
	return err_set(err, why.code, "failed to configure plugin \"%s\": rpc error: code = %s desc = %s", attestor->type,
		       code_name(why.code), why.text);
}

void attest_close(struct attestor *attestor)
{
	attestor->close(attestor->self);
	attestor->self = NULL;
}

void attest_run(const struct config *config, struct loop *loop)
{
	for (const struct attestor *attestor = config->attestors; attestor != NULL; attestor = attestor->next)
		if (attestor->run != NULL)
			attestor->run(attestor->self, loop);
}

struct fetcher *attest_fetcher(struct call *call)
{
	struct api_loop *api = call->api;

	if (api->fetcher == NULL)
		api->fetcher = fetcher_new(api->loop);
	return api->fetcher;
}
