/* SPDX-License-Identifier: Apache-2.0 */
/* A round trip to the key process costs as much as a P-256 signature. So the tasks that want signatures in one turn of
 * their loop share a request. Each task adds its digests and yields. The first task that continues sends the request,
 * and if that task gives up, the next one does. */
#include "keys/signer.h"

#include "base/clock.h"
#include "base/task.h"
#include "keys/supervisor.h"

#include <stdlib.h>
#include <string.h>

enum { SIGN_MS = 20 * 1000 };

struct signer {
	struct key_request request;
	bool shares_requests;
};

struct group {
	struct key_request request;
	struct buf digests, signatures;
	unsigned members;
};

static _Thread_local struct {
	int fd;
	bool is_busy;
	struct group *open[KEY_SLOTS]; /* not sent yet */
} thread = { -1 };

static struct group *group_join(const struct signer *signer, struct span digests, size_t n)
{
	struct group **open = &thread.open[signer->request.slot];

	if (*open == NULL || !signer->shares_requests || (*open)->request.count + n > KEY_BATCH_MAX ||
	    memcmp((*open)->request.key_id, signer->request.key_id, KEY_ID_SIZE) != 0)
		*open = xmemdup(&(struct group){ signer->request }, sizeof **open);
	buf_append(&(*open)->digests, digests.data, digests.len);
	(*open)->request.count += (uint32_t)n;
	(*open)->members++;
	return *open;
}

static void group_close(const struct group *group)
{
	if (thread.open[group->request.slot] == group)
		thread.open[group->request.slot] = NULL;
}

static void group_leave(struct group *group)
{
	if (--group->members > 0)
		return;
	group_close(group);
	buf_done(&group->digests);
	buf_done(&group->signatures);
	free(group);
}
OWNABLE_STRUCT(group, group_leave)

static enum code group_complete(struct group *group, struct err *err)
{
	OWN_KEY_CALL call = { .deadline_ms = clock_mono_ms() + SIGN_MS };
	enum code rc;

	for (unsigned round = 0; thread.is_busy && group->signatures.len == 0; round++)
		TRY(key_call_pause(&call, round, err));
	if (group->signatures.len > 0)
		return CODE_OK;
	group_close(group);
	call.request = group->request;
	call.data = buf_span(&group->digests);
	thread.is_busy = true;
	rc = key_supervisor_call(&thread.fd, &call, err);
	thread.is_busy = false;
	if (rc == CODE_OK)
		buf_append(&group->signatures, call.reply.data, call.reply.len);
	return rc;
}

static enum code sign(void *ctx, struct span digests, size_t n, struct buf *storage, struct span *out, struct err *err)
{
	const struct signer *signer = ctx;
	OWN_STRUCT(group) group = group_join(signer, digests, n);
	size_t first = group->request.count - n;
	struct span rest;

	if (signer->shares_requests && task_self() != NULL)
		task_sleep(0);
	TRY(group_complete(group, err));
	buf_append(storage, group->signatures.data, group->signatures.len);
	rest = buf_span(storage);
	for (size_t i = 0; i < first; i++)
		key_next_field(&rest);
	for (size_t i = 0; i < n; i++)
		out[i] = key_next_field(&rest);
	return CODE_OK;
}

static enum code check(void *signer __attribute__((unused)), struct err *err)
{
	return key_supervisor_check(err);
}

enum code key_signer_new(unsigned slot, EVP_PKEY *public_key, struct key **out, struct err *err)
{
	struct signer *signer = xmemdup(&(struct signer){ { KEY_OP_SIGN, slot } }, sizeof *signer);
	const struct key_holder holder = { .check = check, .release = free, .ctx = signer, .sign_many = sign };
	enum code rc = key_subject_key_id(public_key, signer->request.key_id, err);

	if (rc == CODE_OK)
		rc = key_held_elsewhere(public_key, &holder, out, err);
	if (rc == CODE_OK)
		signer->shares_requests = key_signs_batches(*out);
	else
		free(signer);
	return rc;
}
