/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/signer_trust.h"

#include "authority/anchors.h"
#include "store/topics.h"

#include <pthread.h>
#include <stdlib.h>

struct signer_trust {
	const char *td;
	struct reader *reader;
	pthread_mutex_t lock; /* of the reader */
};

enum code signer_trust_new(const struct server *server, struct signer_trust **out, struct err *err)
{
	struct reader *reader;

	TRY(replica_reader(server->replica, &reader, err));
	*out = xcalloc(1, sizeof **out);
	**out = (struct signer_trust){ server->td, reader, PTHREAD_MUTEX_INITIALIZER };
	return CODE_OK;
}

void signer_trust_free(struct signer_trust *trust)
{
	if (trust == NULL)
		return;
	reader_close(trust->reader);
	pthread_mutex_destroy(&trust->lock);
	free(trust);
}

static enum code read_bundle(struct signer_trust *trust, struct arena *arena, Pb__Bundle **out)
{
	struct err err = { 0 };
	struct view *view;
	enum code rc;

	pthread_mutex_lock(&trust->lock);
	rc = view_open(trust->reader, &view, &err);
	if (rc == CODE_OK) {
		rc = view_bundle(view, trust->td, arena, out, &err);
		view_close(view);
	}
	pthread_mutex_unlock(&trust->lock);
	return rc;
}

static const struct anchor *anchor_of_signer(const struct anchors *anchors, const struct keyring *keyring,
					     enum authority_kind kind)
{
	if (kind == AUTHORITY_JWT)
		return anchors_find(anchors, kind, keyring->jwt->kid);
	if (keyring->x509->n_upstream > 0)
		return anchors_of_chain(anchors, keyring->x509->upstream, keyring->x509->n_upstream);
	return anchors_of_chain(anchors, (const struct span[]){ buf_span(&keyring->x509->cert) }, 1);
}

bool signer_is_trusted(struct signer_trust *trust, struct keyring *keyring, enum authority_kind kind)
{
	OWN_STRUCT(arena) arena = NULL;
	const struct anchor *anchor;
	struct anchors anchors;
	Pb__Bundle *bundle;
	uint64_t moment;

	if (trust == NULL || topic_untouched(TOPIC_ALL, keyring->trusted_at[kind]))
		return true;
	moment = topics_now();
	arena = arena_new();
	if (read_bundle(trust, arena, &bundle) != CODE_OK)
		return true; /* as in the rotation's task, a failed read changes nothing */
	anchors = anchors_of(bundle, arena);
	anchor = anchor_of_signer(&anchors, keyring, kind);
	if (anchor == NULL || anchor->trust != TRUST_GOOD)
		return false;
	keyring->trusted_at[kind] = moment;
	return true;
}
