/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_OIDC_H
#define CONFIG_OIDC_H

#include "config/plugin.h"

/* The issuers of OIDC tokens that the token exchange or the NodeAttestor `oidc` trusts. */

/* The parent of the entries that are rules of the exchange. The name of an issuer follows. */
#define EXCHANGE_PARENT "/spire/exchange/"
#define OIDC_SELECTOR "oidc"
#define HASHED_CLAIM "{sha256:" /* in a path, for a value such as an ARN */

#define UNSAFE_ISSUER "An issuer has unsafe rules, so its tokens may be refused"

/* A map from the names of claims to lists. */
struct claim_list {
	const char *claim;
	struct strings values;
	const struct claim_list *next;
};

struct config_issuer {
	bool there;
	const char *name, *url, *audience;
	const char *path, *ca_file, *jwks_file, *customer_claim; /* may be NULL */
	const char *max_token_age;
	enum tri single_tenant;
	struct raw_node raw_require, raw_claims;

	/* Derived values. */
	const char *key; /* of the block, as in the shared settings */
	const struct claim_list *require, *claims;
	struct strings segments; /* of `path`; one that begins with '{' is a placeholder without its '}' */
	int64_t max_age_s;
	/* Why the rules are unsafe, or NULL. Earlier releases accepted such rules, so the server still starts. But a
	 * token then gets an SVID only through an entry that names the customer. */
	const char *flaw;
	/* The flaw is that this is no known shared issuer, and has neither customer_claim nor single_tenant. No entry
	 * is then known to name the customer. Only stored settings can have this flaw. */
	bool is_unconfirmed;
};

struct config_exchange {
	bool there;
	struct blocks issuers; /* struct config_issuer */
};

extern const struct section section_issuer, section_exchange; /* the first is for an OPTION_LABELLED */

/* Validates the blocks, and sets their derived values. `key` is the blocks' key without a label. An error begins
 * with "issuer". */
enum code check_issuers(struct check *c, const char *key, struct blocks *issuers, struct err *err);
enum code check_exchange(struct check *c, struct err *err);

/* The claim that best identifies a customer of a known shared issuer. NULL for other issuers. */
const char *issuer_recommended_claim(const struct config_issuer *issuer, struct arena *arena);
const char *issuer_claim_key(const struct config_issuer *issuer, const char *name); /* resolves a name of `claims` */
/* Whether only one customer of a known shared issuer can get a token whose claim has exactly this value. */
bool issuer_claim_names_customer(const struct config_issuer *issuer, const char *name, const char *value,
				 struct arena *arena);
bool issuer_template_covers(const char *template, const char *path); /* can an issuer's `path` produce this path? */

/* The names and a checksum of the rules, in no order and without the paths of files. `issuers` may be NULL. */
const char *issuers_summary(const struct blocks *issuers, struct arena *arena);
const struct blocks *exchange_issuers(const struct config *config); /* or NULL */

/* These cover the exchange and the attestor. */
struct strings issuer_files(const struct config *config, struct arena *arena);    /* ca_file and jwks_file */
struct strings issuer_warnings(const struct config *config, struct arena *arena); /* of the flaws */

#endif
