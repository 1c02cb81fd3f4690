/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/commands/svids.h"

#include "base/secret.h"
#include "bundle/pem.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <string.h>

struct search {
	struct svid_choice found; /* of the first match; NULL: none yet */
	size_t index;
	bool is_ambiguous;
	struct buf seen;
};

static void consider(struct search *search, const struct svid_choice *choice, size_t index, const char *id,
		     const char *hint)
{
	const char *td = strstr(id, "://");
	const char *compared = choice->spiffe_id[0] == '/' && td != NULL ? strchrnul(td + 3, '/') : id;

	buf_printf(&search->seen, "%s%s", index > 0 ? ", " : "", printable(id));
	if (hint[0] != '\0')
		buf_printf(&search->seen, " (hint \"%s\")", printable(hint));
	if ((choice->spiffe_id[0] != '\0' && strcmp(choice->spiffe_id, compared) != 0) ||
	    (choice->hint[0] != '\0' && strcmp(choice->hint, hint) != 0))
		return;
	if (search->found.spiffe_id == NULL) {
		search->found = (struct svid_choice){ id, hint };
		search->index = index;
	}
	search->is_ambiguous |= strcmp(search->found.spiffe_id, id) != 0 || strcmp(search->found.hint, hint) != 0;
}

static enum code conclude(struct search *search, const struct svid_choice *choice, struct err *err)
{
	OWN_BUF seen = search->seen;
	OWN_BUF wanted = { 0 };

	if (search->is_ambiguous)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "several SVIDs match; choose one with -spiffeID or -hint: %s", buf_text(&seen));
	if (search->found.spiffe_id != NULL)
		return CODE_OK;
	if (choice->spiffe_id[0] != '\0')
		buf_printf(&wanted, " for %s", printable(choice->spiffe_id));
	if (choice->hint[0] != '\0')
		buf_printf(&wanted, " with hint \"%s\"", printable(choice->hint));
	return err_set(err, CODE_NOT_FOUND, "this process has no SVID%s; it has %s", buf_text(&wanted),
		       seen.len > 0 ? buf_text(&seen) : "none");
}

enum code svid_choose_x509(const struct svid_choice *choice, Pb__WorkloadX509SVIDResponse *reply, struct err *err)
{
	struct search search = { 0 };
	Pb__WorkloadX509SVID *chosen;

	for (size_t i = 0; i < reply->n_svids; i++)
		consider(&search, choice, i, reply->svids[i]->spiffe_id, reply->svids[i]->hint);
	TRY(conclude(&search, choice, err));
	chosen = reply->svids[search.index];
	reply->svids[search.index] = reply->svids[0]; /* its key must still be wiped */
	reply->svids[0] = chosen;
	return CODE_OK;
}

enum code svid_choose_jwt(const struct svid_choice *choice, Pb__WorkloadJwtResponse *reply, struct err *err)
{
	struct search search = { 0 };

	for (size_t i = 0; i < reply->n_svids; i++)
		consider(&search, choice, i, reply->svids[i]->spiffe_id, reply->svids[i]->hint);
	TRY(conclude(&search, choice, err));
	reply->svids[0] = reply->svids[search.index];
	return CODE_OK;
}

enum code svid_add_pem(struct file_set *set, const char *path, mode_t mode, const ProtobufCBinaryData *key,
		       const ProtobufCBinaryData *certificates, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF chain = { 0 };
	OWN_SECRET pem = { 0 };
	struct span *ders = NULL;
	size_t n = 0;

	if (certificates != NULL && certificates->len > 0) /* a federated bundle may be empty */
		TRY(x509_split(pb_span(*certificates), arena, &ders, &n, err));
	for (size_t i = 0; i < n; i++)
		pem_write(&chain, "CERTIFICATE", ders[i]);
	if (key != NULL) {
		buf_reserve(&pem, 2 * key->len + 128 + chain.len); /* a buffer that grows leaves copies of the key */
		pem_write(&pem, "PRIVATE KEY", pb_span(*key));
	}
	buf_append(&pem, chain.data, chain.len);
	file_set_add(set, path, mode, buf_span(&pem));
	return CODE_OK;
}
