/* SPDX-License-Identifier: Apache-2.0 */
/* A Node that is deleted and registered again has a new UID. The entries of its pods move to the agent ID with that
 * UID, but the running agent keeps its old ID until it attests again. Evicting the old ID makes it attest at once.
 *
 * The stored records are compared with the current nodes, so this also works if the leader changed in between. */
#include "registrar/inside.h"

#include "base/clock.h"
#include "base/job.h"
#include "base/log.h"
#include "kube/kube_objects.h"
#include "proto/pb.h"
#include "store/expect.h"

#include <string.h>

#define NODE_NAME "agent_node_name:"

enum {
	BATCH = 100,
	ASK_MS = 2000, /* for one batch; the entries wait meanwhile */
	PROPOSE_MS = 30 * 1000,
	WARN_EVERY_MS = 5 * 60 * 1000,
};

struct candidate {
	const char *id, *serial, *node_name, *node_uid;
};

struct scan {
	struct watch *watch;
	struct arena *arena;
	struct view *view;
	const char *prefix; /* of the IDs of this cluster's agents */
	int64_t now_s;
	struct candidate found[BATCH];
	size_t n;
};

static enum code check_agent(const struct agent_record *agent, void *ctx, struct err *err)
{
	OWN_STRUCT(arena) arena = NULL;
	struct scan *scan = ctx;
	const char *uid, *name = NULL, *current;
	Pb__Selector **selectors;
	size_t n;

	/* An agent with an expired SVID has to attest anyway. */
	if (scan->n == BATCH || agent->not_after <= scan->now_s ||
	    strncmp(agent->id, scan->prefix, strlen(scan->prefix)) != 0)
		return CODE_OK;
	uid = agent->id + strlen(scan->prefix);
	if (strchr(uid, '/') != NULL) /* the ID has a pod's UID */
		return CODE_OK;
	arena = arena_new();
	TRY(view_agent_selectors(scan->view, agent->id, arena, &selectors, &n, err));
	for (size_t i = 0; i < n; i++)
		if (strncmp(selectors[i]->value, NODE_NAME, strlen(NODE_NAME)) == 0)
			name = selectors[i]->value + strlen(NODE_NAME);
	current = name == NULL ? NULL : nodes_uid(&scan->watch->pods, name);
	if (current != NULL && strcmp(current, uid) != 0)
		scan->found[scan->n++] = (struct candidate){ .id = arena_strdup(scan->arena, agent->id),
							     .serial = arena_strdup(scan->arena, agent->serial),
							     .node_name = arena_strdup(scan->arena, name),
							     .node_uid = arena_strdup(scan->arena, uid) };
	return CODE_OK;
}

static Pb__SelectorMatch *match_any_node(const struct strings *nodes, struct arena *arena)
{
	Pb__SelectorMatch *match = pb_new(&pb__selector_match__descriptor, arena);

	match->match = PB__SELECTOR_MATCH__MATCH_BEHAVIOR__MATCH_ANY;
	for (size_t i = 0; i < nodes->n; i++) {
		Pb__Selector *selector = pb_new(&pb__selector__descriptor, arena);

		selector->type = "k8s_psat";
		selector->value = arena_printf(arena, NODE_NAME "%s", nodes->items[i]);
		ARENA_PUSH(arena, match->selectors, match->n_selectors, selector);
	}
	return match;
}

static enum code find_candidates(struct scan *scan, const struct strings *nodes, struct err *err)
{
	/* Evicting a banned agent would lift its ban. */
	struct agent_filter filter = { .attestation_type = "k8s_psat", .banned = 0, .can_reattest = 1 };
	OWN_STRUCT(view) view = NULL;

	if (nodes != NULL)
		filter.selectors = match_any_node(nodes, scan->arena);
	TRY(view_open(scan->watch->registrar->reader, &view, err));
	scan->view = view;
	scan->n = 0;
	return view_agents(view, &filter, 0, 0, check_agent, scan, err);
}

/* The watch may lag behind an attestation. A UID never returns, so a different one in a later response is proof. */
static enum code confirm(struct scan *scan, size_t *n_confirmed, struct err *err)
{
	struct kube_asking asking = { .fetcher = scan->watch->registrar->fetcher,
				      .arena = scan->arena,
				      .deadline_ms = clock_mono_ms() + ASK_MS };
	struct kube *kube;

	TRY(kube_find(scan->watch->cluster->kube_config_file, scan->arena, &kube, err));
	asking.kube = kube;
	for (size_t i = 0; i < scan->n; i++) {
		struct kube_node node;
		enum code rc = kube_get_node(&asking, scan->found[i].node_name, &node, err);

		if (rc != CODE_OK && asking.status != 404)
			return rc;
		if (rc == CODE_OK && node.uid[0] != '\0' && strcmp(node.uid, scan->found[i].node_uid) != 0)
			scan->found[(*n_confirmed)++] = scan->found[i];
	}
	return CODE_OK;
}

static void log_eviction(const struct watch *w, const struct candidate *agent, const Pb__Outcome *outcome,
			 struct arena *arena)
{
	const struct config *config = w->registrar->server->config;
	const char *revision = arena_printf(arena, "%llu", (unsigned long long)outcome->revision);

	log_warn("Kubernetes node was registered again with a new UID; evicted its agent so that it attests again",
		 KV("cluster", w->cluster->name), KV("node_name", agent->node_name), KV("agent_id", agent->id));
	if (config->audit_log_enabled)
		log_record(RECORD_REGISTRAR_EVICTION,
			   (const struct log_pair[]){ KV("type", "audit"),
						      KV("status", "success"),
						      KV("cluster", w->cluster->name),
						      KV("node_name", agent->node_name),
						      KV("agent_id", agent->id),
						      KV("state_revision", config->audit_log_chain ? revision : NULL),
						      { 0 } });
}

static enum code evict(struct scan *scan, size_t n, struct err *err)
{
	Pb__Command **commands = arena_alloc(scan->arena, n * sizeof *commands);
	Pb__Outcome **outcomes = arena_alloc(scan->arena, n * sizeof *outcomes);

	for (size_t i = 0; i < n; i++) {
		commands[i] = pb_new(&pb__command__descriptor, scan->arena);
		commands[i]->format = 1;
		commands[i]->kind_case = PB__COMMAND__KIND_AGENT_DELETE;
		commands[i]->agent_delete = pb_new(&pb__agent_delete__descriptor, scan->arena);
		commands[i]->agent_delete->id = scan->found[i].id;
		ARENA_PUSH(scan->arena, commands[i]->expects, commands[i]->n_expects,
			   expect_agent(scan->found[i].id, scan->found[i].serial, scan->arena));
	}
	TRY(propose_all(scan->watch->registrar->server->replica, commands, n, clock_mono_ms() + PROPOSE_MS, scan->arena,
			outcomes, err));
	for (size_t i = 0; i < n; i++)
		if (outcomes[i]->code == CODE_OK)
			log_eviction(scan->watch, &scan->found[i], outcomes[i], scan->arena);
		else /* the agent may have renewed its SVID, and still needs the eviction */
			scan->watch->look |= outcomes[i]->code == CODE_ABORTED;
	return CODE_OK;
}

static enum code evict_batch(struct watch *w, const struct strings *nodes, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct scan *scan = arena_zalloc(arena, sizeof *scan);
	const struct server *server = w->registrar->server;
	size_t n = 0;
	enum code rc;

	scan->watch = w;
	scan->arena = arena;
	scan->prefix = arena_printf(arena, "spiffe://%s" AGENT_PATH "%s/", server->td, w->cluster->name);
	scan->now_s = replica_now_ms(server->replica) / 1000;
	TRY(find_candidates(scan, nodes, err));
	if (scan->n == 0)
		return CODE_OK;
	rc = confirm(scan, &n, err);
	if (n == 0 || !replica_leads(w->registrar->server->replica))
		return rc;
	TRY(evict(scan, n, err));
	w->look |= n == BATCH || rc != CODE_OK; /* there are more */
	return CODE_OK;
}

void stale_agents_evict(struct watch *w, const struct strings *nodes)
{
	struct err err = { 0 };
	enum code rc = w->registrar->leads ? evict_batch(w, nodes, &err) : CODE_OK;
	OWN_BUF subject = { 0 };

	buf_printf(&subject, "the eviction of a replaced node's agent in cluster %s", w->cluster->name);
	if (rc != CODE_OK || nodes == NULL) /* success with some nodes does not clear a failure with another */
		job_report(PROBLEM_KUBERNETES_FAILING, buf_text(&subject), rc, err.text);
	if (rc != CODE_OK && rc != CODE_CANCELLED && log_is_due(&w->eviction_warned_ms, WARN_EVERY_MS))
		log_warn("Registrar cannot evict the agent of a Kubernetes node that was registered again; the node's "
			 "pods get no SVIDs until the agent attests again",
			 KV("cluster", w->cluster->name), KV("error", err.text),
			 KV("remedy", "allow the server to get nodes, or run `" NAME " agent evict` for that agent"));
	if (w->look)
		watch_tell(w);
}
