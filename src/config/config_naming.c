/* SPDX-License-Identifier: Apache-2.0 */
/* naming {}: how names are to be, and whether those of the configuration itself are so. */
#include "config/config_raw.h"
#include "config/naming.h"

#include <string.h>

static enum code read_mode(struct check *c, enum config_naming_mode *out, struct err *err)
{
	static const char *const names[] = { "off", "warn", "enforce" }; /* in the order of the enum */
	const char *text = c->raw->naming.mode;

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (strcmp(text, names[i]) == 0) {
			*out = (enum config_naming_mode)i;
			return CODE_OK;
		}
	return err_set(err, CODE_INVALID_ARGUMENT, "naming.mode: expected warn, enforce or off, got %s",
		       go_quoted(c->arena, text));
}

static enum code read_environments(struct check *c, struct strings *out, struct err *err)
{
	static const char *usual[] = { "prod", "staging", "dev" };

	*out = c->raw->naming.environments;
	if (out->n == 0)
		*out = (struct strings){ usual, sizeof usual / sizeof usual[0] };
	for (size_t i = 0; i < out->n; i++)
		if (out->items[i][0] == '\0' ||
		    strspn(out->items[i], "abcdefghijklmnopqrstuvwxyz0123456789-") != strlen(out->items[i]))
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"naming.environments: expected labels with characters from a-z, 0-9 and '-', got %s",
				go_quoted(c->arena, out->items[i]));
	return CODE_OK;
}

static enum code judge(struct check *c, const char *key, const char *finding, struct err *err)
{
	if (finding == NULL)
		return CODE_OK;
	if (c->out->naming.mode == NAMING_ENFORCE)
		return err_set(err, CODE_INVALID_ARGUMENT, "naming: %s: %s", key, finding);
	NOTE(c, LOG_WARN, "Name violates the naming policy", KV("key", key), KV("reason", finding));
	return CODE_OK;
}

enum code check_naming(struct check *c, struct err *err)
{
	struct config_naming *out = &c->out->naming;
	const char *td = c->out->trust_domain;

	if (!c->raw->naming.there)
		return CODE_OK;
	TRY(read_mode(c, &out->mode, err));
	TRY(read_environments(c, &out->environments, err));
	out->across_environments = c->raw->naming.across_environments == TRI_TRUE;
	TRY(judge(c, "server.trust_domain", naming_check_trust_domain(out, td, c->arena), err));
	for (size_t i = 0; i < c->out->n_federates_with; i++) {
		const char *other = c->out->federates_with[i].trust_domain;

		TRY(judge(c, "server.federation.federates_with", naming_check_federation(out, td, other, c->arena),
			  err));
	}
	return CODE_OK;
}
