/* SPDX-License-Identifier: Apache-2.0 */
/* The steps for the token exchange: from an entry to its issuer, and from a token to its entry. */
#include "api/checks/chain_steps.h"
#include "api/exchange/exchange.h"
#include "cli/guess.h"
#include "config/oidc.h"
#include "exchange.pb-c.h"
#include "server/loaded_config.h"
#include "server/server.h"

enum { RULES_MAX = 5000 };

const char *chain_issuer_of(const Pb__Entry *entry)
{
	size_t len = strlen(EXCHANGE_PARENT);

	return strncmp(entry->parent_id->path, EXCHANGE_PARENT, len) == 0 ? entry->parent_id->path + len : NULL;
}

static bool names_only_claims(const Pb__Entry *entry)
{
	for (size_t i = 0; i < entry->n_selectors; i++)
		if (strcmp(entry->selectors[i]->type, OIDC_SELECTOR) != 0 ||
		    strchr(entry->selectors[i]->value, ':') == NULL)
			return false;
	return true;
}

static bool has_asterisk(const Pb__Entry *entry)
{
	for (size_t i = 0; i < entry->n_selectors; i++)
		if (strchr(entry->selectors[i]->value, '*') != NULL)
			return true;
	return false;
}

/* The issuers of this node's token exchange. */
static size_t issuers_of(struct checker *checker, const struct config_issuer **out)
{
	struct server *server = checker->call->server;
	void **known = checker_slot(checker, "configuration");
	const struct config *config = *known = *known ?: (void *)server_loaded(server, checker->arena);

	*out = config->exchange != NULL && server->exchange != NULL ? config->exchange->issuers.items : NULL;
	return *out != NULL ? config->exchange->issuers.n : 0;
}

bool explain_has_templates(struct checker *checker)
{
	const struct config_issuer *issuers;

	for (size_t i = issuers_of(checker, &issuers); i-- > 0;)
		if (issuers[i].path != NULL)
			return true;
	return false;
}

const char *explain_template_of(struct checker *checker, const char *path)
{
	const struct config_issuer *issuers;
	size_t n = issuers_of(checker, &issuers);

	for (size_t i = 0; i < n; i++)
		if (issuers[i].path != NULL && issuer_template_covers(issuers[i].path, path))
			return issuers[i].path;
	return NULL;
}

void chain_check_issuer(struct chain *chain, const Pb__Entry *entry)
{
	struct guess issuer = { chain_issuer_of(entry) ?: "" };
	const struct config_issuer *issuers;
	size_t n = issuers_of(chain->checker, &issuers);
	bool is_known = false;

	for (size_t i = 0; i < n; i++)
		is_known |= strcmp(issuers[i].name, issuer.typed) == 0;
	check_part(chain, EXPLAIN_PARENT, chain->is_brief ? "" : id_text(chain, entry->parent_id), NULL);
	if (!is_known) {
		SAY(chain, LINK_BROKEN, "this server's token exchange has no issuer \"%s\"", issuer.typed);
		LABEL(chain, "unknown issuer");
		for (size_t i = 0; i < n; i++)
			guess_offer(&issuer, issuers[i].name);
		if (issuer.best[0] != '\0')
			ADVISE(chain, "Did you mean " EXCHANGE_PARENT "%s?", issuer.best);
	} else if (!names_only_claims(entry)) {
		SAY(chain, LINK_BROKEN, "a token has only selectors of the form " OIDC_SELECTOR ":CLAIM:VALUE");
		LABEL(chain, "invalid selector");
	} else if (entry->admin || entry->downstream) {
		SAY(chain, LINK_BROKEN, "no token can get an ID with admin or downstream rights");
		LABEL(chain, "too many rights");
		ADVISE(chain, "Remove those rights, and make the ID a member of a role");
	} else if (has_asterisk(entry)) {
		SAY(chain, LINK_NOTE, "selectors have no wildcards, so * matches only that character");
		LABEL(chain, "no wildcards");
		ADVISE(chain, "Create an entry for each value, or select another claim");
	} else {
		SAY(chain, LINK_OK, "the token exchange accepts the tokens of issuer \"%s\"", issuer.typed);
	}
}

/* Whether the token has a selector of the same claim, with any value. */
static bool has_claim(const Pb__TokenExplanation *token, const char *selector)
{
	for (size_t i = 0; i < token->n_selectors; i++)
		if (strncmp(token->selectors[i]->value, selector, strcspn(selector, ":") + 1) == 0)
			return true;
	return false;
}

/* The nearest entry has the most matching selectors, less the missing ones. */
static enum code note_nearest(struct chain *chain, const Pb__TokenExplanation *token, const char *wanted_id)
{
	const char *parent_id =
		arena_printf(chain->arena, "spiffe://%s" EXCHANGE_PARENT "%s", chain->checker->td, token->issuer);
	const struct entry_filter filter = { .parent_id = parent_id };
	const Pb__Entry *nearest = NULL;
	struct stored_entries rules;
	struct selector_set has;
	const char *missing;
	int best = 0;

	has.n = selectors_set(token->selectors, token->n_selectors, chain->arena, &has.items);
	TRY(checker_entries(chain->checker, filter, 0, RULES_MAX, chain->arena, &rules));
	for (size_t i = 0; i < rules.n; i++) {
		const Pb__Entry *entry = rules.items[i].entry;
		int score = 0;

		for (size_t k = 0; k < entry->n_selectors; k++)
			score += selectors_have(has, entry->selectors[k]) ? 1 : -1;
		if ((nearest == NULL || score >= best) &&
		    (wanted_id[0] == '\0' || strcmp(wanted_id, id_text(chain, entry->spiffe_id)) == 0)) {
			nearest = entry;
			best = score;
		}
	}
	missing = nearest != NULL ? chain_lacking(chain, selectors_of(nearest), has) : NULL;
	if (missing != NULL)
		SAY(chain, LINK_NOTE, "entry %s for %s is the nearest, but the token lacks %s", nearest->id,
		    nearest->spiffe_id->path, missing);
	for (size_t i = 0; missing != NULL && i < nearest->n_selectors; i++)
		if (!has_claim(token, nearest->selectors[i]->value))
			ADVISE(chain, "Select a claim that the token has; a nested claim needs a "
				      "name in the issuer's `claims`");
	return CODE_OK;
}

enum code chain_follow_token(struct chain *chain, const char *text, const char *wanted_id, const char **spiffe_id,
			     const char **entry_id)
{
	Pb__TokenExplanation *token = pb_new(&pb__token_explanation__descriptor, chain->arena);
	Pb__ExplainTokenRequest request = PB__EXPLAIN_TOKEN_REQUEST__INIT;

	request.token = text;
	request.spiffe_id = wanted_id;
	TRY(exchange_explain(chain->checker->call, &request, token));
	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
	if (token->issuer[0] != '\0')
		SAY(chain, LINK_OK, "issuer \"%s\" has signed the token, whose selectors are %s", token->issuer,
		    selectors_text((struct selector_set){ token->selectors, token->n_selectors }, chain->arena));
	if (token->entry_id[0] != '\0')
		SAY(chain, LINK_OK, "entry %s matches, and gives the token %s", token->entry_id, token->spiffe_id);
	else if (token->spiffe_id[0] != '\0')
		SAY(chain, LINK_OK, "the issuer's path%s gives the token %s",
		    chain->checker->roles != NULL ? " or an entry" : "", token->spiffe_id);
	if (token->error[0] != '\0') {
		TRY(note_nearest(chain, token, wanted_id));
		add(chain, LINK_BROKEN, token->error);
	}
	if (token->token_error[0] != '\0')
		add(chain, LINK_BROKEN, token->token_error);
	*spiffe_id = token->spiffe_id;
	*entry_id = token->entry_id;
	return CODE_OK;
}
