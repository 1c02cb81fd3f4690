/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.Explain. Each entry with the SPIFFE ID has a chain of its own, which goes up parent by parent to an attested
 * agent, and then checks the other conditions. */
#include "api/auth/may_sign.h"
#include "api/checks/chain_steps.h"
#include "api/handlers/svc.h"
#include "availability/availability.h"
#include "plugin_host/external.h"
#include "registrar/registrar.h"
#include "server/server.h"

#include <inttypes.h>

enum { PAGE_ENTRIES = REGISTRAR_NAMES_MAX, PAGE_BYTES = 1 << 20, ALIASES_MAX = 5000 };

struct explanation {
	struct chain chain;
	const char *id;
	Pb__ClusterPods pods;
	bool asks_for_certificates;
	struct replica_cluster cluster; /* without a name on a single server */
	size_t bytes;
	Pb__Explanation *out;
};

/* --- this server --- */

static void check_signer(struct explanation *e)
{
	struct chain *chain = &e->chain;
	struct call *call = chain->checker->call;
	int64_t budget_s = availability_budget_left_s(call->server->availability);
	const char *node = e->cluster.name;

	check_part(chain, EXPLAIN_SERVER, node, NULL);
	if (call_check_fail_closed(call, "", id_path_of(e->id), NULL) != CODE_OK)
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and fail_closed covers this path", node);
	else if (e->cluster.quorum)
		SAY(chain, LINK_OK, "this server (%s) has contact with the leader and can sign", node);
	else if (budget_s > 0)
		SAY(chain, LINK_NOTE,
		    "this server (%s) has no contact with a leader; it can sign for another %" PRId64 " s", node,
		    budget_s);
	else
		SAY(chain, LINK_BROKEN,
		    "this server (%s) has no contact with a leader, and its signing budget (max_staleness) is used up",
		    node);
	if (is_broken(chain))
		ADVISE(chain, "`" NAME " status` shows which members are unreachable");
}

static void check_plugin(const struct external_state *plugin, void *ctx)
{
	struct chain *chain = ctx;

	if (!plugin->runs)
		SAY(chain, LINK_NOTE,
		    "%s \"%s\" is not running on this server, so requests that need the plugin must wait: %s",
		    plugin->type, plugin->name, plugin->why);
}

/* --- one entry --- */

static enum code check_workload(struct chain *chain, const Pb__Entry *entry)
{
	const char *missing = chain_lacking(chain, selectors_of(entry), chain->selectors), *refused = NULL;

	check_part(chain, EXPLAIN_WORKLOAD, "", NULL);
	if (chain->selectors.n > 0 && missing != NULL) {
		SAY(chain, LINK_BROKEN,
		    "the agent receives the entry, but the workload lacks the selectors %s (it has %s)", missing,
		    selectors_text(chain->selectors, chain->arena));
		ADVISE(chain, "%s", explain_edit_remedy(chain->checker, entry, "-selector TYPE:VALUE"));
	} else if (chain->selectors.n > 0) {
		SAY(chain, LINK_OK, "the workload has all of the entry's selectors");
	} else if (chain->needs.n > 0) {
		TRY(refusals_near_entry(chain->checker, entry, &refused));
	}
	if (refused != NULL) {
		add(chain, LINK_NOTE, refused);
		LABEL(chain, "a similar workload was refused");
		ADVISE(chain, "See `" NAME " agent refusals`");
	}
	return CODE_OK;
}

static void follow_certificate_options(struct explanation *e, const Pb__Entry *entry)
{
	struct chain *chain = &e->chain;

	SAY(chain, LINK_OK, "entry %s has options for Pod Certificates", entry->id);
	if (!caller_may(chain->checker->roles, PERMIT_CLUSTER_READ))
		say_hidden(chain, "the state of Pod Certificates");
	else if (e->asks_for_certificates)
		chain_add_certificate_options(chain, &e->pods, explain_certificate_cluster(entry));
	else
		SAY(chain, LINK_BROKEN, "no agent receives the entry");
}

static enum code follow(struct explanation *e, const Pb__Entry *entry, const struct checked_entry *clashes,
			const char **use)
{
	struct chain *chain = &e->chain;
	const char *lifetime;

	check_part(chain, EXPLAIN_ENTRY, e->id, entry->id);
	if (explain_certificate_cluster(entry) != NULL) {
		follow_certificate_options(e, entry);
		return CODE_OK;
	}
	SAY(chain, LINK_OK, "entry %s matches workloads with the selectors %s and has the parent ID %s", entry->id,
	    selectors_text(selectors_of(entry), chain->arena), id_text(chain, entry->parent_id));
	TRY(chain_check_entry(chain, entry));
	if (!is_broken(chain))
		TRY(check_workload(chain, entry));
	chain_add_clashes(chain, clashes);
	if (is_broken(chain))
		return CODE_OK;
	if (chain->needs.n > 0 || chain_issuer_of(entry) != NULL)
		*use = chain_add_use(chain, entry);
	if ((lifetime = explain_lifetime(chain->checker, entry)) != NULL)
		SAY(chain, LINK_NOTE, "the entry gets shorter SVIDs: %s", lifetime);
	if (entry->store_svid)
		SAY(chain, LINK_NOTE,
		    "the entry has -storeSVID: the agent passes the SVID to an SVIDStore plugin, not to workloads");
	TRY(chain_check_bundles(chain, entry));
	check_part(chain, EXPLAIN_SERVER, e->cluster.name, NULL);
	if (chain->checker->roles == NULL)
		external_each(check_plugin, chain);
	if (e->cluster.name != NULL && caller_may(chain->checker->roles, PERMIT_CLUSTER_READ))
		check_signer(e);
	return CODE_OK;
}

/* An agent gets its own ID by attestation, and any other ID needs an entry. */
static enum code follow_without_entry(struct chain *chain, const Pb__SPIFFEID *wanted, const char *id)
{
	check_part(chain, EXPLAIN_ENTRY, id, NULL);
	if (strcmp(wanted->trust_domain, chain->checker->td) != 0) {
		SAY(chain, LINK_BROKEN, "this server's trust domain is %s", chain->checker->td);
		ADVISE(chain, "run the command against a server of %s", wanted->trust_domain);
	} else if (is_agent_id(id)) {
		return chain_climb(chain, id);
	} else if (!may_have_entries(chain, id)) {
		SAY(chain, LINK_BROKEN,
		    "a workload's SPIFFE ID must have a path, and the path must not be under /spire");
	} else if (!roles_see(chain->checker->roles, PERMIT_ENTRIES_READ, id)) {
		say_hidden(chain, "the entries of this SPIFFE ID");
	} else {
		SAY(chain, LINK_BROKEN, "no entry has this SPIFFE ID");
		MARK(chain, ABSENCE_MISSING);
		ADVISE(chain, "create one with `" NAME " entry create -spiffeID %s -parentID ID -selector TYPE:VALUE`",
		       id);
	}
	return CODE_OK;
}

/* --- the response --- */

/* Moves the steps into the response. */
static Pb__CheckChain *end_chain(struct explanation *e, const char *entry_id)
{
	struct chain *chain = &e->chain;
	Pb__CheckChain *out = pb_new(&pb__check_chain__descriptor, chain->arena);
	enum explain_link verdict = is_broken(chain) ? LINK_BROKEN : LINK_OK;

	if (chain->n > 0)
		explain_add_cause(chain->checker, LAST_STEP(chain));
	for (const struct explain_step *step = chain->steps; step < chain->steps + chain->n; step++) {
		ARENA_PUSH(chain->arena, out->steps, out->n_steps, step_message(step, chain->arena));
		out->steps[out->n_steps - 1]->text = step_text(step, chain->arena);
		if (step->link == LINK_UNKNOWN && verdict == LINK_OK)
			verdict = LINK_UNKNOWN;
	}
	out->entry_id = entry_id;
	out->verdict = explain_link_name(verdict);
	e->bytes += protobuf_c_message_get_packed_size(&out->base);
	ARENA_PUSH(chain->arena, e->out->chains, e->out->n_chains, out);
	chain->n = 0;
	return out;
}

static void ask_for_pods(struct explanation *e, const struct stored_entries *found)
{
	Pb__ClusterPodsRequest request = PB__CLUSTER_PODS_REQUEST__INIT;
	const struct checker *checker = e->chain.checker;

	request.path = id_path_of(e->id);
	for (size_t i = 0; i < found->n; i++)
		ARENA_PUSH(checker->arena, request.entry_ids, request.n_entry_ids, found->items[i].entry->id);
	if (!caller_may(checker->roles, PERMIT_CLUSTER_READ) ||
	    cluster_pods(checker->call, &request, &e->pods) != CODE_OK)
		return;
	e->asks_for_certificates =
		e->chain.agent == NULL && e->chain.selectors.n == 0 && path_in_trust_domain(e->id, checker->td) != NULL;
	if (e->pods.n_pods == 0)
		return;
	e->out->pods = pb_new(&pb__cluster_pods__descriptor, checker->arena);
	e->out->pods->pods = e->pods.pods;
	e->out->pods->n_pods = e->pods.n_pods;
	e->out->pods->count = e->pods.count;
}

/* Asks about the clashes and the use of all entries at once. */
static enum code prepare_entries(struct chain *chain, const struct stored_entries *found, struct checked_entry *checked)
{
	Pb__Entry **entries = arena_alloc(chain->arena, found->n * sizeof *entries);

	for (size_t i = 0; i < found->n; i++) {
		entries[i] = found->items[i].entry;
		checked[i] = checked_of(found->items[i]);
		if (chain->selectors.n == 0)
			continue;
		/* The workload may match other entries, with unrelated selectors. */
		checked[i].entry = arena_memdup(chain->arena, entries[i], sizeof **entries);
		checked[i].entry->selectors = chain->selectors.items;
		checked[i].entry->n_selectors = chain->selectors.n;
	}
	explain_prepare_use(chain->checker, entries, found->n);
	TRY(find_dns_clashes(chain->checker, checked, found->n));
	return find_hint_clashes(chain->checker, checked, found->n);
}

static enum code explain_entries(struct explanation *e, const struct stored_entries *found)
{
	struct checked_entry *checked = arena_alloc(e->chain.arena, found->n * sizeof *checked);

	TRY(prepare_entries(&e->chain, found, checked));
	for (size_t i = 0; i < found->n && e->out->next_page == 0; i++) {
		const char *use = NULL;
		Pb__CheckChain *out;

		TRY(pause_if_due(e->chain.checker->call));
		TRY(follow(e, found->items[i].entry, &checked[i], &use));
		out = end_chain(e, found->items[i].entry->id);
		out->use = use ?: "";
		if (i < e->pods.n_named && e->pods.named[i]->name[0] != '\0')
			out->pod = e->pods.named[i];
		if (i + 1 == PAGE_ENTRIES || e->bytes > PAGE_BYTES)
			e->out->next_page = found->items[i].seq;
	}
	return CODE_OK;
}

/* The last chain, for an ID without an entry and for Pod Certificates without options. */
static enum code explain_rest(struct explanation *e, const Pb__SPIFFEID *wanted, bool has_entries)
{
	struct chain *chain = &e->chain;
	size_t from;

	if (!has_entries)
		TRY(follow_without_entry(chain, wanted, e->id));
	from = chain->n;
	if (e->asks_for_certificates)
		TRY(chain_add_other_certificates(chain, &e->pods, e->id));
	if (chain->n > from && from > 0 && chain->steps[from - 1].link == LINK_BROKEN) {
		chain->steps[from - 1].link = LINK_NOTE;
		chain->steps[from - 1].remedy = "only workloads that use an agent need one";
	}
	if (chain->n > 0) {
		bool is_for_certificates = chain->n > from;

		end_chain(e, "")->is_for_certificates = is_for_certificates;
	}
	return CODE_OK;
}

/* Resolves the alias that an agent got from its token. The latest attested agent counts. */
static enum code resolve_agent(struct chain *chain, const char *id)
{
	const struct known_agent *agent = NULL;
	struct stored_entries named;

	TRY(checker_entries(chain->checker, (struct entry_filter){ .spiffe_id = id }, 0, ALIASES_MAX, chain->arena,
			    &named));
	for (size_t i = named.n; i > 0 && agent == NULL; i--) {
		TRY(pause_if_due(chain->checker->call));
		TRY(checker_agent(chain->checker, id_text(chain, named.items[i - 1].entry->parent_id), &agent));
	}
	chain->agent = agent != NULL ? agent->id : id;
	return CODE_OK;
}

static enum code explain_id(struct explanation *e, const Pb__ExplainRequest *in)
{
	struct chain *chain = &e->chain;
	struct call *call = chain->checker->call;
	struct stored_entries found;

	if (in->spiffe_id == NULL)
		return err_set(call->err, CODE_INVALID_ARGUMENT, "a SPIFFE ID or a token is required");
	if (in->agent != NULL)
		TRY(resolve_agent(chain, id_text(chain, in->agent)));
	chain->selectors.n = selectors_set(in->selectors, in->n_selectors, chain->arena, &chain->selectors.items);
	if (call->server->config->cluster.enabled)
		TRY(replica_cluster(call->server->replica, chain->arena, &e->cluster, call->err));
	TRY(checker_entries(chain->checker, (struct entry_filter){ .spiffe_id = e->id }, in->page, PAGE_ENTRIES,
			    chain->arena, &found));
	ask_for_pods(e, &found);
	TRY(explain_entries(e, &found));
	return e->out->next_page == 0 ? explain_rest(e, in->spiffe_id, found.n > 0 || in->page != 0) : CODE_OK;
}

enum code cluster_explain(struct call *call, const void *request, void *reply)
{
	OWN_CHECKER checker = checker_new(call, call->arena);
	struct explanation *e = arena_zalloc(call->arena, sizeof *e);
	const Pb__ExplainRequest *in = request;
	const char *entry_id;

	e->chain =
		(struct chain){ &checker, call->arena, arena_alloc(call->arena, STEPS_MAX * sizeof *e->chain.steps) };
	pb__cluster_pods__init(&e->pods);
	e->out = reply;
	e->out->spiffe_id = e->id = in->spiffe_id != NULL ? spiffe_id_text(in->spiffe_id, call->arena) : "";
	if (in->spiffe_id != NULL && !is_agent_id(e->id)) /* an agent's ID may contain an unused join token */
		CALL_AUDIT_ADD(call, KV("spiffe_id", e->id));
	if (!in->has_token)
		return explain_id(e, in);
	TRY(chain_follow_token(&e->chain, in->token, e->id, &e->out->spiffe_id, &entry_id));
	end_chain(e, entry_id)->is_for_token = true;
	return CODE_OK;
}
