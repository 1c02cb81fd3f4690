/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/signer.h"

#include "base/arena.h"
#include "proto/pb.h"
#include "raft/link/link.h"
#include "store/codec.h"
#include "store/store.h"

#include "batch.pb-c.h"

#include <string.h>

/* An origin: 47 random bits, the low 15 bits of the member's ID, and a 0. */
enum { ORIGIN_TAG = 0xffff };

uint64_t signer_origin(uint64_t member, uint64_t random)
{
	return (random >> 1 & ~(uint64_t)ORIGIN_TAG) | (member << 1 & ORIGIN_TAG);
}

static bool may_use_origin(const struct signer *signer, uint64_t origin)
{
	return (origin & ORIGIN_TAG) == signer_origin(signer->id, 0);
}

static bool is_anothers_pin(const struct signer *signer, ProtobufCBinaryData pin)
{
	for (size_t i = 0; i < signer->n_members; i++) {
		const Pb__Member *other = signer->members[i];

		for (size_t k = 0; other->id != signer->id && k < other->n_pins; k++)
			if (other->pins[k].len == PIN_LEN && memcmp(other->pins[k].data, pin.data, PIN_LEN) == 0)
				return true;
	}
	return false;
}

/* The node ID selects a CA journal, and a pin identifies a connection. An invalid name would prevent the removal. */
static bool is_own_row(const struct signer *signer, const Pb__Member *row)
{
	if (row == NULL || row->id != signer->id || strcmp(row->node_id, signer->node_id) != 0 || row->removed ||
	    row->lost || row->n_pins > 2 ||
	    !link_texts_are_valid(row->name, row->address, row->api_address, row->software))
		return false;
	for (size_t i = 0; i < row->n_pins; i++)
		if (row->pins[i].len != PIN_LEN || is_anothers_pin(signer, row->pins[i]))
			return false;
	return true;
}

static bool has_authority(const Pb__Journal *journal, const char *x509, const char *jwt)
{
	for (size_t i = 0; journal != NULL && i < journal->n_x509; i++)
		if (x509[0] != '\0' && strcmp(journal->x509[i]->authority_id, x509) == 0)
			return true;
	for (size_t i = 0; journal != NULL && i < journal->n_jwt; i++)
		if (jwt[0] != '\0' && strcmp(journal->jwt[i]->authority_id, jwt) == 0)
			return true;
	return false;
}

static unsigned unless(bool own, unsigned permission)
{
	return own ? 0 : permission;
}

static unsigned writes_need(const Pb__CompareAndSet *command)
{
	unsigned needs = 0;

	for (size_t i = 0; i < command->n_writes; i++)
		needs |= command->writes[i]->kind == PB__OBJECT_KIND__ENTRY ? CONFIG_SIGNER_ENTRIES
									    : CONFIG_SIGNER_FEDERATION;
	return needs;
}

unsigned signer_needs(const struct signer *signer, const Pb__Command *command)
{
	for (size_t i = 0; i < command->n_expects; i++)
		if (command->expects[i]->name[0] == '\0') /* every member would read a whole table */
			return SIGNER_NEVER;
	switch (command->kind_case) {
	case PB__COMMAND__KIND_AGENT_ATTEST:
	case PB__COMMAND__KIND_AGENT_RENEW:
	case PB__COMMAND__KIND_AGENT_ACTIVATE:
	case PB__COMMAND__KIND_AGENT_STATUS:
	case PB__COMMAND__KIND_AGENT_REPLAY:
	case PB__COMMAND__KIND_AGENT_ADOPT:
		return 0;
	case PB__COMMAND__KIND_BUNDLE_APPEND:
		return unless(strcmp(command->bundle_append->trust_domain, signer->trust_domain) == 0 &&
				      command->bundle_append->reinstates == PB__BUNDLE_APPEND__REINSTATES__NONE,
			      SIGNER_NEVER);
	case PB__COMMAND__KIND_JOURNAL_SET:
		return unless(strcmp(command->journal_set->node, signer->node_id) == 0 && command->rotation[0] == '\0',
			      SIGNER_NEVER);
	case PB__COMMAND__KIND_AUTHORITY_WITHDRAW:
		return unless(strcmp(command->authority_withdraw->node, signer->node_id) == 0, SIGNER_NEVER);
	case PB__COMMAND__KIND_AUTHORITY_TAINT:
		return unless(has_authority(signer->journal, command->authority_taint->x509_subject_key_id,
					    command->authority_taint->jwt_key_id),
			      CONFIG_SIGNER_AUTHORITIES);
	case PB__COMMAND__KIND_AUTHORITY_REVOKE:
		return unless(has_authority(signer->journal, command->authority_revoke->x509_subject_key_id,
					    command->authority_revoke->jwt_key_id),
			      CONFIG_SIGNER_AUTHORITIES);
	case PB__COMMAND__KIND_MEMBER_PUT:
		return unless(is_own_row(signer, command->member_put->member), SIGNER_NEVER);
	case PB__COMMAND__KIND_ENTRY_CREATE:
	case PB__COMMAND__KIND_ENTRY_UPDATE:
	case PB__COMMAND__KIND_ENTRY_DELETE:
		return CONFIG_SIGNER_ENTRIES;
	case PB__COMMAND__KIND_COMPARE_AND_SET:
		return writes_need(command->compare_and_set);
	case PB__COMMAND__KIND_AGENT_BAN:
	case PB__COMMAND__KIND_AGENT_DELETE:
	case PB__COMMAND__KIND_TOKEN_CREATE:
		return CONFIG_SIGNER_AGENTS;
	case PB__COMMAND__KIND_BUNDLE_CREATE:
	case PB__COMMAND__KIND_BUNDLE_UPDATE:
	case PB__COMMAND__KIND_BUNDLE_SET:
	case PB__COMMAND__KIND_BUNDLE_DELETE:
	case PB__COMMAND__KIND_RELATIONSHIP_CREATE:
	case PB__COMMAND__KIND_RELATIONSHIP_UPDATE:
	case PB__COMMAND__KIND_RELATIONSHIP_DELETE:
		return CONFIG_SIGNER_FEDERATION;
	default: /* members, and what the leader alone proposes */
		return SIGNER_NEVER;
	}
}

/* Refused by every version in the same way: nobody has a right by an entry for that caller. The text is what the caller
 * of the signer reads. */
static struct span refusal(const struct signer *signer, struct arena *arena)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__MemberRemove nobody = PB__MEMBER_REMOVE__INIT;

	command.format = COMMAND_FORMAT;
	command.right = PB__COMMAND__RIGHT__ADMIN_ENTRY;
	command.caller = arena_printf(arena,
				      "%s (a signer, not permitted to make this change; send it to a voter, or allow "
				      "it in cluster { signer_permissions } on the voters)",
				      signer->name);
	command.kind_case = PB__COMMAND__KIND_MEMBER_REMOVE;
	command.member_remove = &nobody;
	return message_pack_arena(&command, arena);
}

enum code signer_sift(const struct signer *signer, struct span parcel, struct buf *out, unsigned *refused,
		      struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	Pb__Parcel *in = message_unpack(&pb__parcel__descriptor, parcel, arena);

	*refused = 0;
	if (in == NULL || !may_use_origin(signer, in->boot))
		return err_set(err, CODE_FAILED_PRECONDITION, "malformed batch of changes");
	for (size_t i = 0; i < in->n_commands; i++) {
		ProtobufCBinaryData *bytes = &in->commands[i];
		const Pb__Command *command =
			message_unpack(&pb__command__descriptor, (struct span){ bytes->data, bytes->len }, arena);
		struct span no;

		if (command == NULL || command_check(command, NULL) != CODE_OK)
			return err_set(err, CODE_FAILED_PRECONDITION, "malformed change");
		if (command->kind_case == PB__COMMAND__KIND_JOIN_REDEEM) /* the new node asks the next member then */
			return err_set(err, CODE_FAILED_PRECONDITION, "'%s' is a signer and cannot admit new nodes",
				       signer->name);
		if ((signer_needs(signer, command) & ~signer->permissions) == 0)
			continue;
		no = refusal(signer, arena);
		*bytes = (ProtobufCBinaryData){ no.len, (uint8_t *)no.data };
		(*refused)++;
	}
	if (*refused == 0)
		buf_append(out, parcel.data, parcel.len);
	else
		pb_encode(in, out);
	return CODE_OK;
}
