/* SPDX-License-Identifier: Apache-2.0 */
#include "authority/rotation/inside.h"

#include "base/clock.h"
#include "proto/pb.h"

enum { PROPOSE_MS = 30 * 1000 };

enum code rotate_propose(struct rotation *r, Pb__Command **commands, size_t n, struct err *err)
{
	return rotate_propose_within(r, PROPOSE_MS, commands, n, err);
}

enum code rotate_propose_within(struct rotation *r, int64_t within_ms, Pb__Command **commands, size_t n,
				struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Outcome **outs = arena_zalloc(arena, n * sizeof *outs);

	for (size_t i = 0; i < n; i++)
		commands[i]->format = 1;
	TRY(propose_all(r->server->replica, commands, n, clock_mono_ms() + within_ms, arena, outs, err));
	for (size_t i = 0; i < n; i++)
		if (outs[i]->code != CODE_OK)
			return err_set(err, (enum code)outs[i]->code, "%s", outs[i]->message);
	return CODE_OK;
}

Pb__Command *rotate_append_command(const struct rotation *r, struct arena *arena)
{
	Pb__Command *command = pb_new(&pb__command__descriptor, arena);

	command->kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
	command->bundle_append = pb_new(&pb__bundle_append__descriptor, arena);
	command->bundle_append->trust_domain = r->server->td;
	return command;
}

Pb__Command *rotate_retire_command(const struct rotation *r, enum authority_kind kind, const char *id, bool revoke,
				   struct arena *arena)
{
	Pb__Command *command = pb_new(&pb__command__descriptor, arena);
	Pb__AuthorityTaint *tainted = pb_new(&pb__authority_taint__descriptor, arena);
	Pb__AuthorityRevoke *revoked = pb_new(&pb__authority_revoke__descriptor, arena);

	tainted->trust_domain = revoked->trust_domain = r->server->td;
	if (kind == AUTHORITY_X509)
		tainted->x509_subject_key_id = revoked->x509_subject_key_id = arena_strdup(arena, id);
	else
		tainted->jwt_key_id = revoked->jwt_key_id = arena_strdup(arena, id);
	command->kind_case = revoke ? PB__COMMAND__KIND_AUTHORITY_REVOKE : PB__COMMAND__KIND_AUTHORITY_TAINT;
	if (revoke)
		command->authority_revoke = revoked;
	else
		command->authority_taint = tainted;
	return command;
}
