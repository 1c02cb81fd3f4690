/* SPDX-License-Identifier: Apache-2.0 */
/* The entries of a cluster's pods. What is in the state counts, not what was done before: a pod waits for its turn when the API server has
 * said something of it, and now and then all of them do. Ids follow from the pods, so what two leaders make is made once. */
#include "registrar/inside.h"

#include "base/clock.h"
#include "base/fault.h"
#include "base/job.h"
#include "base/metric.h"
#include "config/naming.h"
#include "proto/pb.h"
#include "registrar/provisional.h"
#include "registrar/wish.h"

#include <stdlib.h>
#include <string.h>

enum {
	LOOK_MS = 15 * 1000, /* also for what others have changed: an entry that somebody deleted, a bundle that has come */
	AT_ONCE = 500,
	ROUTINE = 100, /* of those of which nothing is new */
	PROPOSE_MS = 30 * 1000,
	AGAIN_MS = 500,
	SAY_MS = 60 * 1000,
};

/* A pod's turn. */
struct turn {
	struct pod *pod;
	Pb__Command *command; /* NULL: there is nothing to do */
	const char *spiffe_id;
};

struct turns_of {
	struct watch *watch;
	struct arena *arena;
	struct view *view;
	struct turn items[AT_ONCE];
	size_t n;
};

/* --- the log --- */

static void set_text(char **held, const char *text)
{
	free(*held);
	*held = text == NULL ? NULL : xstrdup(text);
}

static bool is_news(char **said, const char *text)
{
	if (*said != NULL && strcmp(*said, text) == 0)
		return false;
	set_text(said, text);
	return true;
}

#define OF_POD(w, pod)                                                                                                                     \
	KV("cluster", (w)->cluster->name), KV("namespace", (pod)->said.namespace), KV("pod", (pod)->said.name), KV("annotation", (pod)->said.id)

/* Once for what it asks for and why it does not get it. */
static void refuse(struct watch *w, struct pod *pod, const char *why, const char *remedy)
{
	OWN_BUF text = { 0 };

	buf_printf(&text, "%s%s%s", pod->said.id, pod->said.id[0] != '\0' ? ": " : "", why);
	events_report(w, pod, POD_REFUSED, why, remedy);
	if (is_news(&pod->refused, buf_text(&text)))
		log_warn("Cannot register a pod for the SPIFFE ID in its annotation", OF_POD(w, pod), KV("reason", why),
			 KV("remedy", remedy));
}

static const char *kind_name(const Pb__Command *command)
{
	return command->kind_case == PB__COMMAND__KIND_ENTRY_CREATE   ? "create"
	       : command->kind_case == PB__COMMAND__KIND_ENTRY_UPDATE ? "update"
								      : "delete";
}

/* What the API's calls have in the audit log, the registrar's changes have, too. */
static void tell_done(struct watch *w, const struct turn *turn, const Pb__Outcome *outcome)
{
	const struct pod *pod = turn->pod;
	OWN_BUF revision = { 0 }, id = { 0 };

	buf_printf(&revision, "%llu", (unsigned long long)outcome->revision);
	buf_printf(&id, "%s%s", w->prefix, pod->said.uid);
	log_debug("Registrar applied an entry change", OF_POD(w, pod), KV("change", kind_name(turn->command)),
		  KV("entry_id", buf_text(&id)), KV("spiffe_id", turn->spiffe_id));
	if (!w->registrar->server->config->audit_log_enabled)
		return;
	log_record(RECORD_REGISTRAR,
		   (const struct log_pair[]){ KV("type", "audit"), KV("status", "success"), OF_POD(w, pod), KV("change", kind_name(turn->command)),
					      KV("entry_id", buf_text(&id)), KV("spiffe_id", turn->spiffe_id),
					      KV("state_revision", w->registrar->server->config->audit_log_chain ? buf_text(&revision) : NULL),
					      { 0 } });
}

/* --- what a pod needs --- */

static Pb__Command *new_command(struct arena *arena, Pb__Command__KindCase kind)
{
	Pb__Command *command = pb_new(&pb__command__descriptor, arena);

	command->format = 1;
	command->unguarded_because = "the registrar compares its entries with the pods again";
	command->kind_case = kind;
	return command;
}

static Pb__Command *create(struct arena *arena, Pb__Entry *entry)
{
	Pb__Command *command = new_command(arena, PB__COMMAND__KIND_ENTRY_CREATE);

	command->entry_create = pb_new(&pb__entry_create__descriptor, arena);
	command->entry_create->entry = entry;
	return command;
}

static Pb__Command *update(struct arena *arena, Pb__Entry *entry)
{
	Pb__Command *command = new_command(arena, PB__COMMAND__KIND_ENTRY_UPDATE);
	Pb__EntryMask *mask = pb_new(&pb__entry_mask__descriptor, arena);

	mask->spiffe_id = mask->parent_id = mask->selectors = mask->federates_with = true;
	command->entry_update = pb_new(&pb__entry_update__descriptor, arena);
	command->entry_update->entry = entry;
	command->entry_update->mask = mask;
	return command;
}

static Pb__Command *delete(struct arena *arena, const char *id)
{
	Pb__Command *command = new_command(arena, PB__COMMAND__KIND_ENTRY_DELETE);

	command->entry_delete = pb_new(&pb__entry_delete__descriptor, arena);
	command->entry_delete->id = id;
	return command;
}

static enum code find_entry(struct turns_of *t, const char *id, Pb__Entry **out, struct err *err)
{
	enum code rc = view_entry(t->view, id, t->arena, out, err);

	if (rc == CODE_NOT_FOUND)
		*out = NULL;
	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* The state refuses an entry that names a trust domain without a bundle. It gets it when there is one. */
static enum code leave_out_unknown(struct turns_of *t, struct pod *pod, struct strings *tds, struct err *err)
{
	size_t n = 0;

	for (size_t i = 0; i < tds->n; i++) {
		uint64_t version;

		TRY(view_bundle_version(t->view, tds->items[i], &version, err));
		if (version != 0)
			tds->items[n++] = tds->items[i];
		else if (n == i) /* the first one */
			events_report(
				t->watch, pod, POD_MISSING_BUNDLE,
				arena_printf(t->arena, "the server has no bundle of %s", tds->items[i]),
				"correct spiffe.io/federatesWith, or have an administrator set up the federation");
	}
	tds->n = n;
	return CODE_OK;
}

/* Its UID stands for its namespace and its account. */
static bool carries(const void *ctx, const char *type, const char *value)
{
	const struct pod_said *said = ctx;

	return strcmp(type, "k8s") == 0 && ((strncmp(value, "ns:", 3) == 0 && strcmp(value + 3, said->namespace) == 0) ||
					    (strncmp(value, "sa:", 3) == 0 && strcmp(value + 3, said->account) == 0));
}

static enum code check_name(struct turns_of *t, struct pod *pod, const char *path, const char **remedy, struct err *err)
{
	const struct config_naming *naming = &t->watch->registrar->server->config->naming;
	const struct naming_entry entry = { .path = path, .has_selectors = true, .carries = carries, .ctx = &pod->said };
	const char *finding = naming_check_entry(naming, &entry, t->arena);

	if (finding == NULL || naming->mode != NAMING_ENFORCE)
		return CODE_OK; /* a warning for each pod would be one too many */
	*remedy = "use a SPIFFE ID that follows the naming policy, or change the naming {} block";
	return err_set(err, CODE_PERMISSION_DENIED, "naming: %s", finding);
}

/* *out: what it is to have; false: nothing, or not yet. */
static bool read_wish(struct turns_of *t, struct pod *pod, struct wish *out, const char **spiffe_id, bool *refused)
{
	struct registrar *r = t->watch->registrar;
	const char *node = nodes_uid(&t->watch->pods, pod->said.node), *remedy, *why;
	struct err err = { 0 };
	struct spiffe_id id;

	*refused = wish_id(r->rules, r->server->td, &pod->said, t->arena, &id, &remedy, &err) != CODE_OK ||
		   check_name(t, pod, id.path, &remedy, &err) != CODE_OK;
	if (*refused) {
		refuse(t->watch, pod, err.text, remedy);
		return false;
	}
	if (node == NULL)
		return false;
	*spiffe_id = id.text;
	*out = (struct wish){ .entry_id = arena_printf(t->arena, "%s%s", t->watch->prefix, pod->said.uid),
			      .td = r->server->td,
			      .path = id.path,
			      .parent_path = arena_printf(t->arena, AGENT_PATH "%s/%s", t->watch->cluster->name, node),
			      .pod_uid = pod->said.uid,
			      .federates = wish_federates(&pod->said, r->server->td, t->arena, &why) };
	if (why == NULL) {
		set_text(&pod->passed, NULL);
		return true;
	}
	remedy = "set spiffe.io/federatesWith to a list of trust domain names, such as \"a.example,b.example\"";
	events_report(t->watch, pod, POD_INVALID_FEDERATION, why, remedy);
	if (is_news(&pod->passed, why))
		log_warn("Pod has an invalid spiffe.io/federatesWith annotation", OF_POD(t->watch, pod),
			 KV("reason", why), KV("remedy", remedy));
	return true;
}

/* An entry of somebody else gives it the same: there cannot be a second one. */
static enum code has_other(struct turns_of *t, struct pod *pod, const struct wish *wish, bool *out, struct err *err)
{
	Pb__Entry *other = NULL;

	if (pod->other != NULL)
		TRY(find_entry(t, pod->other, &other, err));
	*out = other != NULL && wish_is_alike(wish, other);
	if (!*out)
		set_text(&pod->other, NULL);
	return CODE_OK;
}

/* Sets the turn's command, if it needs one. */
static enum code judge(struct turns_of *t, struct turn *turn, struct err *err)
{
	struct pod *pod = turn->pod;
	const char *entry_id = arena_printf(t->arena, "%s%s", t->watch->prefix, pod->said.uid);
	bool refused = false;
	struct wish wish;
	Pb__Entry *entry;

	TRY(find_entry(t, entry_id, &entry, err));
	if (pod->gone || !read_wish(t, pod, &wish, &turn->spiffe_id, &refused)) {
		pod->kept = false;
		provisional_set(&pod->provisional, NULL);
		if (entry != NULL && (pod->gone || refused))
			turn->command = delete (t->arena, entry_id);
		return CODE_OK;
	}
	TRY(leave_out_unknown(t, pod, &wish.federates, err));
	/* A provisional entry outlives the write, because a call may still read an earlier state. */
	if (!t->watch->registrar->is_provisional)
		provisional_set(&pod->provisional, NULL);
	else if (entry == NULL || pod->provisional != NULL)
		provisional_set(&pod->provisional, wish_entry(&wish, t->arena));
	if (entry == NULL)
		TRY(has_other(t, pod, &wish, &pod->kept, err));
	else
		pod->kept = wish_is_met(&wish, entry);
	if (pod->kept)
		set_text(&pod->refused, NULL);
	else
		turn->command = entry == NULL ? create(t->arena, wish_entry(&wish, t->arena)) : update(t->arena, wish_entry(&wish, t->arena));
	return CODE_OK;
}

/* --- doing it --- */

static void take_outcome(struct watch *w, struct turn *turn, const Pb__Outcome *outcome)
{
	struct pod *pod = turn->pod;
	bool deletes = turn->command->kind_case == PB__COMMAND__KIND_ENTRY_DELETE;

	if (outcome->code == CODE_OK) {
		pod->kept = !deletes;
		if (pod->kept)
			set_text(&pod->refused, NULL);
		tell_done(w, turn, outcome);
	} else if (outcome->code == CODE_ALREADY_EXISTS && outcome->entry != NULL) {
		pod->kept = true;
		set_text(&pod->other, outcome->entry->id);
		log_info("Pod already gets its SPIFFE ID from an entry that the registrar does not manage",
			 OF_POD(w, pod), KV("entry_id", outcome->entry->id));
	} else if (outcome->code != CODE_NOT_FOUND && outcome->code != CODE_ALREADY_EXISTS) { /* somebody was faster: the next look will tell */
		refuse(w, pod, outcome->message, "the registrar retries automatically");
	}
}

/* Who waits for the longest; of those of which nothing is new, few at a time. */
static void take_turns(struct turns_of *t)
{
	struct pods *pods = &t->watch->pods;
	bool news = !list_empty(&pods->waiting);
	struct link *from = news ? &pods->waiting : &pods->routine;

	while (t->n < (news ? AT_ONCE : ROUTINE) && !list_empty(from)) {
		struct pod *pod = LIST_ITEM(from->next, struct pod, waits);

		list_remove(&pod->waits);
		t->items[t->n++] = (struct turn){ .pod = pod };
	}
}

static enum code judge_all(struct turns_of *t, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(t->watch->registrar->reader, &view, err));
	t->view = view;
	for (size_t i = 0; i < t->n; i++)
		TRY(judge(t, &t->items[i], err));
	return CODE_OK;
}

static enum code propose_these(struct turns_of *t, struct err *err)
{
	Pb__Command **commands = arena_alloc(t->arena, t->n * sizeof *commands);
	Pb__Outcome **outcomes = arena_alloc(t->arena, t->n * sizeof *outcomes);
	struct registrar *r = t->watch->registrar;
	size_t n = 0;

	for (size_t i = 0; i < t->n; i++)
		if (t->items[i].command != NULL)
			commands[n++] = t->items[i].command;
	if (n == 0 || !r->leads)
		return CODE_OK;
	if (!replica_leads(r->server->replica))
		return err_set(err, CODE_UNAVAILABLE, "this node is no longer the leader");
	TRY(propose_all(r->server->replica, commands, n, clock_mono_ms() + PROPOSE_MS, t->arena, outcomes, err));
	n = 0;
	for (size_t i = 0; i < t->n; i++)
		if (t->items[i].command != NULL)
			take_outcome(t->watch, &t->items[i], outcomes[n++]);
	return CODE_OK;
}

/* Pods whose turn is over; on failure they wait again. */
static void finish_turns(struct turns_of *t, enum code rc)
{
	struct pods *pods = &t->watch->pods;

	for (size_t i = 0; i < t->n; i++) {
		struct pod *pod = t->items[i].pod;

		pods_count(pods, pod);
		if (rc != CODE_OK)
			pods_wait(pods, pod);
		else if (pod->gone && list_empty(&pod->waits))
			pods_forget(pods, pod);
	}
}

static void show(struct watch *w)
{
	static const char *const states[POD_STATES] = {
		[POD_STATE_REGISTERED] = "registered", [POD_STATE_REFUSED] = "refused", [POD_STATE_WAITING] = "waiting"
	};

	for (size_t i = POD_STATE_REGISTERED; i < POD_STATES; i++)
		metric_set(metric_get(METRIC_GAUGE, NAME "_registrar_pods",
				      METRIC_LABELS({ "cluster", w->cluster->name }, { "state", states[i] })),
			   (double)w->pods.counts[i]);
}

static enum code take_turn(struct watch *w, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct turns_of *t = arena_zalloc(arena, sizeof *t);
	enum code rc;

	t->watch = w;
	t->arena = arena;
	take_turns(t);
	rc = judge_all(t, err);
	if (rc == CODE_OK)
		rc = propose_these(t, err);
	finish_turns(t, rc);
	return rc;
}

/* --- all of them --- */

static void add_leftover(void *ctx, const char *id)
{
	struct watch *w = ctx;
	const char *uid = id + strlen(w->prefix);

	if (strchr(uid, '.') == NULL && pods_find(&w->pods, uid) == NULL) /* else it is of a cluster "demo.b", and this one is "demo" */
		pods_add_gone(&w->pods, uid);
}

/* Entries whose pods are gone, only after a list has come whole; and every pod by and by. */
static enum code look_over(struct watch *w, struct err *err)
{
	OWN_STRUCT(view) view = NULL;

	TRY(view_open(w->registrar->reader, &view, err));
	TRY(view_entry_ids(view, w->prefix, add_leftover, w, err));
	pods_look(&w->pods);
	return CODE_OK;
}

/* Compares all pods with the state if that is due, and otherwise those of new nodes. Evictions come first, so that an
 * agent does not see its pods' entries vanish. */
static enum code queue_pods(struct watch *w, int64_t *look_ms, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct strings new_nodes = nodes_take_new(&w->pods, arena);

	if (w->look || clock_mono_ms() >= *look_ms) {
		w->look = false;
		*look_ms = clock_mono_ms() + fault_number("registrar.look_ms", LOOK_MS);
		stale_agents_evict(w, NULL);
		return look_over(w, err);
	}
	if (new_nodes.n > 0)
		stale_agents_evict(w, &new_nodes);
	for (size_t i = 0; i < new_nodes.n; i++)
		pods_wait_on_node(&w->pods, new_nodes.items[i]);
	return CODE_OK;
}

static enum code work(struct watch *w, int64_t *look_ms, struct err *err)
{
	bool known = w->pods_known && w->nodes_known;

	if (known && *look_ms == 0)
		log_info("Registrar is watching a Kubernetes cluster", KV("cluster", w->cluster->name),
			 KV_NUM("pods", (int64_t)w->pods.n), KV_NUM("nodes", (int64_t)w->pods.n_nodes));
	if (known)
		TRY(queue_pods(w, look_ms, err));
	while (w->nodes_known && (!list_empty(&w->pods.waiting) || !list_empty(&w->pods.routine))) {
		TRY(take_turn(w, err));
		TRY(task_sleep(list_empty(&w->pods.routine) ? 0 : 1)); /* only a real pause lets the loop read events */
	}
	if (w->registrar->leads)
		show(w);
	return CODE_OK;
}

void keep_entries(struct watch *w)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *subject = arena_printf(arena, "register the pods of cluster %s", w->cluster->name);
	int64_t look_ms = 0, said_ms = 0;
	struct err err = { 0 };
	enum code rc;

	do {
		w->news = (struct wait){ 0 };
		rc = work(w, &look_ms, &err);
		job_report(PROBLEM_MAINTENANCE_FAILING, subject, rc, err.text);
		if (rc == CODE_OK) {
			rc = task_wait(&w->news, w->pods_known && w->nodes_known ? look_ms : INT64_MAX);
			continue;
		}
		if (rc != CODE_CANCELLED && log_is_due(&said_ms, SAY_MS))
			log_warn("Registrar cannot change entries; retrying", KV("cluster", w->cluster->name),
				 KV("error", err.text));
		if (rc != CODE_CANCELLED)
			rc = task_sleep(AGAIN_MS);
	} while (rc != CODE_CANCELLED);
	job_forget(PROBLEM_MAINTENANCE_FAILING, subject);
}
