/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_ROLE_FIXTURE_H
#define TESTS_LIB_ROLE_FIXTURE_H

#include "lib/harness.h"
#include "lib/test.h"
#include "store/login.h"
#include "store/role.h"

/* Roles and their callers for a test with a harness. The role NAME has the one member /callers/NAME. */

#define TD "example.org"
#define ID(path) "spiffe://" TD path
#define CHECK_HAS(text, phrase)                                                                                        \
	do {                                                                                                           \
		if (strstr((text), (phrase)) == NULL)                                                                  \
			fail_msg("'%s' lacks '%s'", (text), (phrase));                                                 \
	} while (0)

struct role_spec { /* each list is separated by spaces */
	const char *name, *members, *allow, *paths, *parents, *dns, *domains, *agents;
};

static inline size_t split_words(struct arena *arena, const char *text, const char ***out)
{
	char *rest = arena_strdup(arena, text ?: ""), *word;
	size_t n = 0;

	*out = NULL;
	while ((word = strtok_r(rest, " ", &rest)) != NULL) {
		*out = arena_grow(arena, *out, n, sizeof **out);
		(*out)[n++] = word;
	}
	return n;
}

static inline const char *member_id(struct arena *arena, const char *name)
{
	return arena_printf(arena, ID("/callers/%s"), name);
}

static inline Pb__Role *role_from(struct arena *arena, struct role_spec spec)
{
	Pb__Role *role = pb_new(&pb__role__descriptor, arena);

	role->name = spec.name;
	role->n_members = split_words(arena, spec.members ?: member_id(arena, spec.name), &role->members);
	role->n_permissions = split_words(arena, spec.allow, &role->permissions);
	role->n_paths = split_words(arena, spec.paths, &role->paths);
	role->n_parents = split_words(arena, spec.parents, &role->parents);
	role->n_dns_names = split_words(arena, spec.dns, &role->dns_names);
	role->n_federates_with = split_words(arena, spec.domains, &role->federates_with);
	role->n_agents = split_words(arena, spec.agents, &role->agents);
	return role;
}

/* A command whose message of that kind is `message`, or an empty one. */
static inline Pb__Command *command_of(struct harness *h, Pb__Command__KindCase kind, void *message)
{
	const ProtobufCFieldDescriptor *field = protobuf_c_message_descriptor_get_field(&pb__command__descriptor, kind);
	Pb__Command *command = pb_new(&pb__command__descriptor, h->arena);

	message = message ?: pb_new(field->descriptor, h->arena);
	command->format = 1;
	command->kind_case = kind;
	memcpy((char *)command + field->offset, &message, sizeof message);
	return command;
}

static inline void must_apply(struct harness *h, Pb__Command__KindCase kind, void *message)
{
	CHECK_STR(harness_propose(h, command_of(h, kind, message))->message, "");
}

/* Returns the role's member. */
static inline struct caller set_role(struct harness *h, struct role_spec spec)
{
	Pb__RoleSet set = PB__ROLE_SET__INIT;

	set.role = role_from(h->arena, spec);
	must_apply(h, PB__COMMAND__KIND_ROLE_SET, &set);
	return harness_client(member_id(h->arena, spec.name), "1");
}

static inline void delete_role(struct harness *h, const char *name)
{
	Pb__RoleDelete delete = PB__ROLE_DELETE__INIT;

	delete.name = name;
	must_apply(h, PB__COMMAND__KIND_ROLE_DELETE, &delete);
}

static inline struct caller login_with_role(struct harness *h, const char *id, const char *role)
{
	Pb__LoginCreate create = PB__LOGIN_CREATE__INIT;
	Pb__LoginRedeem redeem = PB__LOGIN_REDEEM__INIT;

	create.id = redeem.id = id;
	create.name = "laptop";
	create.role = role;
	create.lifetime_s = create.token_ttl_s = 3600;
	redeem.key_hash = (ProtobufCBinaryData){ 3, (uint8_t *)"key" };
	must_apply(h, PB__COMMAND__KIND_LOGIN_CREATE, &create);
	must_apply(h, PB__COMMAND__KIND_LOGIN_REDEEM, &redeem);
	return harness_client(arena_printf(h->arena, "login:laptop/%s", id), "1");
}

#endif
