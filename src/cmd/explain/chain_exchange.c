/* SPDX-License-Identifier: Apache-2.0 */
/* The steps for the token exchange: from an entry to its issuer, and from a token to its entry. */
#include "cli/guess.h"
#include "cmd/explain/chain_steps.h"
#include "config/oidc.h"
#include "exchange.pb-c.h"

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

const char *explain_template_of(struct lookups *lookups, const char *path)
{
	const Pb__ExplainTokenRequest request = PB__EXPLAIN_TOKEN_REQUEST__INIT;
	const Pb__TokenExplanation *known;

	if (lookup_call(lookups, RPC(ExplainToken, &request, &known), &(struct err){ 0 }) != CODE_OK)
		return NULL;
	for (size_t i = 0; i < known->n_paths; i++)
		if (issuer_template_covers(known->paths[i], path))
			return known->paths[i];
	return NULL;
}

enum code chain_check_issuer(struct chain *chain, const Pb__Entry *entry, struct err *err)
{
	const Pb__ExplainTokenRequest request = PB__EXPLAIN_TOKEN_REQUEST__INIT;
	const Pb__TokenExplanation none = PB__TOKEN_EXPLANATION__INIT, *known = &none;
	enum code rc = lookup_call(chain->lookups, RPC(ExplainToken, &request, &known), err);
	struct guess issuer = { chain_issuer_of(entry) };

	if (rc != CODE_OK && rc != CODE_UNIMPLEMENTED)
		return rc;
	check_part(chain, EXPLAIN_PARENT, chain->is_brief ? "" : id_text(chain, entry->parent_id), NULL);
	if (!strings_have(&(struct strings){ known->issuers, known->n_issuers }, issuer.typed)) {
		SAY(chain, LINK_BROKEN, "this server's token exchange has no issuer \"%s\"", issuer.typed);
		LABEL(chain, "unknown issuer");
		for (size_t i = 0; i < known->n_issuers; i++)
			guess_offer(&issuer, known->issuers[i]);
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
	return CODE_OK;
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
static void note_nearest(struct chain *chain, const Pb__TokenExplanation *token, const char *wanted_id)
{
	Pb__ListEntriesRequest__Filter filter = PB__LIST_ENTRIES_REQUEST__FILTER__INIT;
	Pb__SPIFFEID parent = PB__SPIFFEID__INIT;
	const Pb__ListEntriesResponse *rules;
	const Pb__Entry *nearest = NULL;
	const char *missing;
	int best = 0;

	parent.trust_domain = chain->td;
	parent.path = arena_printf(chain->cli->arena, EXCHANGE_PARENT "%s", token->issuer);
	filter.by_parent_id = &parent;
	rules = lookup_some(chain->lookups, &filter);
	for (size_t i = 0; i < rules->n_entries; i++) {
		const Pb__Entry *entry = rules->entries[i];
		int score = 0;

		for (size_t k = 0; k < entry->n_selectors; k++)
			score += selectors_have(token->selectors, token->n_selectors, entry->selectors[k]) ? 1 : -1;
		if ((nearest == NULL || score >= best) &&
		    (wanted_id[0] == '\0' || strcmp(wanted_id, id_text(chain, entry->spiffe_id)) == 0)) {
			nearest = entry;
			best = score;
		}
	}
	missing = nearest != NULL ? lacking(chain, nearest->selectors, nearest->n_selectors, token->selectors,
					    token->n_selectors)
				  : NULL;
	if (missing != NULL)
		SAY(chain, LINK_NOTE, "entry %s for %s is the nearest, but the token lacks %s", nearest->id,
		    nearest->spiffe_id->path, missing);
	for (size_t i = 0; missing != NULL && i < nearest->n_selectors; i++)
		if (!has_claim(token, nearest->selectors[i]->value))
			ADVISE(chain, "Select a claim that the token has; a nested claim needs a "
				      "name in the issuer's `claims`");
}

enum code chain_follow_token(struct chain *chain, const struct explain_question *question, struct explanation *out,
			     struct err *err)
{
	Pb__ExplainTokenRequest request = PB__EXPLAIN_TOKEN_REQUEST__INIT;
	const Pb__TokenExplanation *token;

	request.token = question->token;
	request.spiffe_id = question->spiffe_id;
	TRY(cli_call(chain->cli, RPC(ExplainToken, &request, &token), err));
	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
	if (token->issuer[0] != '\0')
		SAY(chain, LINK_OK, "issuer \"%s\" has signed the token, whose selectors are %s", token->issuer,
		    selectors_text(chain, token->selectors, token->n_selectors));
	if (token->entry_id[0] != '\0')
		SAY(chain, LINK_OK, "entry %s matches, and gives the token %s", token->entry_id, token->spiffe_id);
	else if (token->spiffe_id[0] != '\0')
		SAY(chain, LINK_OK, "the issuer's path%s gives the token %s",
		    chain->roles != NULL ? " or an entry" : "", token->spiffe_id);
	if (token->error[0] != '\0') {
		note_nearest(chain, token, question->spiffe_id);
		add(chain, LINK_BROKEN, token->error);
	}
	if (token->token_error[0] != '\0')
		add(chain, LINK_BROKEN, token->token_error);
	*out = (struct explanation){ token->spiffe_id, !is_broken(chain), .chains = chain_copy_steps(chain, 0),
				     .n_chains = 1 };
	out->chains->entry_id = token->entry_id;
	return CODE_OK;
}
