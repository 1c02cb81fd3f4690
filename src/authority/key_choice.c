/* SPDX-License-Identifier: Apache-2.0 */
/* The journals show the types, because the trust bundle also has the keys of upstream and downstream servers. */
#include "authority/key_choice.h"

#include "ca/key.h"

#include <openssl/err.h>

struct predecessor {
	bool is_found, is_active;
	int64_t issued_at_s;
	enum key_type type;
};

static void search(const Pb__Journal *journal, enum authority_kind kind, struct predecessor *best)
{
	bool is_ca = kind == AUTHORITY_X509;

	for (size_t i = journal_count(journal, kind); i-- > 0;) {
		struct predecessor next = { true, journal_entry(journal, kind, i).status == SLOT_ACTIVE,
					    is_ca ? journal->x509[i]->issued_at : journal->jwt[i]->issued_at };
		OWN(EVP_PKEY) key = NULL;

		if (best->is_found &&
		    (next.is_active == best->is_active ? next.issued_at_s <= best->issued_at_s : best->is_active))
			continue;
		key = is_ca ? key_of_cert(&journal->x509[i]->certificate) : key_of_public(&journal->jwt[i]->public_key);
		if (key != NULL && key_type_of(key, &next.type, NULL) == CODE_OK)
			*best = next;
	}
}

static bool find_type(const char *configured, enum authority_kind kind, const Pb__Journal *own, Pb__Journal *const *all,
		      size_t n, enum key_type *out)
{
	struct predecessor best = { 0 };

	if (configured != NULL)
		return key_type_parse(configured, out, NULL) == CODE_OK;
	if (own != NULL)
		search(own, kind, &best);
	if (!best.is_found)
		for (size_t i = 0; i < n; i++)
			search(all[i], kind, &best);
	ERR_clear_error();
	*out = best.type;
	return best.is_found;
}

enum key_type key_choice(const struct config *config, enum authority_kind kind, const Pb__Journal *own,
			 Pb__Journal *const *all, size_t n)
{
	enum key_type type;

	if (kind == AUTHORITY_JWT && find_type(config->jwt_key_type, kind, own, all, n, &type))
		return type;
	return find_type(config->ca_key_type, AUTHORITY_X509, own, all, n, &type) ? type : KEY_EC_P256;
}
