/* SPDX-License-Identifier: Apache-2.0 */
/* Who was removed keeps its keys. Its journal says which authorities they are; nothing but the bundle says whether they
 * still count. */
#include "api/cluster/strays.h"

#include "authority/upstream_chain.h"
#include "base/gotime.h"
#include "ca/x509.h"
#include "server/server.h"

#include <string.h>

enum { STRAYS_MAX = 100 };

struct search {
	struct call *call;
	const Pb__Bundle *bundle;
	int64_t now_s;
	Pb__StrayAuthority **found;
	size_t n;
};

static const Pb__X509Certificate *x509_in_bundle(const struct search *s, const char *id)
{
	for (size_t i = 0; i < s->bundle->n_x509_authorities; i++) {
		const Pb__X509Certificate *authority = s->bundle->x509_authorities[i];
		struct x509_facts facts;

		if (x509_read((struct span){ authority->asn1.data, authority->asn1.len }, s->call->arena, &facts,
			      NULL) == CODE_OK &&
		    strcmp(facts.subject_key_id, id) == 0)
			return authority;
	}
	return NULL;
}

static const Pb__JWTKey *jwt_in_bundle(const struct search *s, const char *id)
{
	for (size_t i = 0; i < s->bundle->n_jwt_authorities; i++)
		if (strcmp(s->bundle->jwt_authorities[i]->key_id, id) == 0)
			return s->bundle->jwt_authorities[i];
	return NULL;
}

static void add(struct search *s, const Pb__Member *member, const char *kind, const char *id, const char *above,
		int64_t expires_at, bool tainted)
{
	Pb__StrayAuthority *out;

	if (s->n == STRAYS_MAX || expires_at <= s->now_s)
		return;
	out = pb_new(&pb__stray_authority__descriptor, s->call->arena);
	out->node = member->name;
	out->kind = kind;
	out->authority_id = id;
	out->upstream_authority_id = above;
	out->expires_at = expires_at;
	out->tainted = tainted;
	s->found[s->n++] = out;
}

static void add_journal(struct search *s, const Pb__Member *member, const Pb__Journal *journal)
{
	for (size_t i = 0; i < journal->n_x509; i++) {
		const Pb__Journal__X509Authority *authority = journal->x509[i];
		const char *above = authority->upstream_authority_id;
		const Pb__X509Certificate *root = x509_in_bundle(s, above[0] == '\0' ? authority->authority_id : above);

		if (root == NULL && above[0] != '\0') { /* an intermediate CA is not in the bundle */
			above = upstream_root_id(authority, s->call->arena);
			root = x509_in_bundle(s, above);
		}
		if (root != NULL)
			add(s, member, "x509", authority->authority_id, above, authority->not_after, root->tainted);
	}
	for (size_t i = 0; i < journal->n_jwt; i++) {
		const Pb__JWTKey *key = jwt_in_bundle(s, journal->jwt[i]->authority_id);

		if (key != NULL)
			add(s, member, "jwt", key->key_id, "", journal->jwt[i]->not_after, key->tainted);
	}
}

/* A node that has joined again with its data directory has its authorities again. */
static bool is_back(Pb__Member *const *members, size_t n, const Pb__Member *member)
{
	for (size_t i = 0; i < n; i++)
		if (!members[i]->removed && strcmp(members[i]->node_id, member->node_id) == 0)
			return true;
	return false;
}

enum code strays_list(struct call *call, const char *name, Pb__StrayAuthority ***out, size_t *n)
{
	struct search s = { .call = call, .now_s = call_now_s(call) };
	OWN_STRUCT(view) view = NULL;
	Pb__Member **members;
	Pb__Bundle *bundle;
	size_t n_members;
	enum code rc;

	*n = 0;
	TRY(call_view(call, &view));
	TRY(view_members(view, call->arena, &members, &n_members, call->err));
	rc = view_bundle(view, call->server->td, call->arena, &bundle, call->err);
	if (rc == CODE_NOT_FOUND)
		return CODE_OK;
	TRY(rc);
	s.bundle = bundle;
	s.found = arena_alloc(call->arena, STRAYS_MAX * sizeof *s.found);
	for (size_t i = 0; i < n_members; i++) {
		Pb__Journal *journal;

		if (!members[i]->removed || (name != NULL && strcmp(members[i]->name, name) != 0) ||
		    is_back(members, n_members, members[i]))
			continue;
		rc = view_journal(view, members[i]->node_id, call->arena, &journal, call->err);
		if (rc == CODE_NOT_FOUND)
			continue;
		TRY(rc);
		add_journal(&s, members[i], journal);
	}
	*out = s.found;
	*n = s.n;
	return CODE_OK;
}

struct cluster_problem cluster_stray_problem(struct arena *arena, const Pb__StrayAuthority *stray)
{
	bool x509 = strcmp(stray->kind, "x509") == 0, upstream = stray->upstream_authority_id[0] != '\0';
	const char *command = upstream ? "upstreamauthority" : x509 ? "localauthority x509" : "localauthority jwt";
	const char *flag = upstream ? "-subjectKeyID" : "-authorityID";
	const char *id = upstream ? stray->upstream_authority_id : stray->authority_id;
	const char *taint = stray->tainted ? "" : arena_printf(arena, NAME " %s taint %s %s\n", command, flag, id);
	char end[GO_TIME_MAX];

	return (struct cluster_problem){
		.code = ORPHANED_AUTHORITY,
		.member = stray->node,
		.text = arena_printf(arena,
				     "former member %s can still sign until %s with its orphaned %s authority %s%s",
				     stray->node, go_time_rfc3339(stray->expires_at, end), x509 ? "X.509" : "JWT",
				     stray->authority_id,
				     upstream ? ", which chains to the upstream CA that all members share" : ""),
		.remedy = arena_printf(arena, "%s" NAME " %s revoke %s %s     # one minute after the taint", taint,
				       command, flag, id),
	};
}

void strays_add_problems(struct arena *arena, Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_stray_authorities; i++) {
		struct cluster_problem problem = cluster_stray_problem(arena, status->stray_authorities[i]);

		cluster_add_problem(arena, status, &problem);
	}
}
