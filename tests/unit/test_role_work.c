/* SPDX-License-Identifier: Apache-2.0 */
/* A role's batch reads each entry below its SPIFFE IDs once, and gets the same decisions as single calls. */
#include "lib/role_calls.h"
#include "lib/state.h"
#include "lib/store_model.h"

#include <sqlite3.h>
#include <stdatomic.h>

enum { HOSTS = 200, WORKLOADS = 600, WORK_MAX = 60 * (HOSTS + WORKLOADS) };

static atomic_long work; /* SQL statements and their rows */

static int count_work(unsigned event __attribute__((unused)), void *ctx __attribute__((unused)),
		      void *statement __attribute__((unused)), void *text __attribute__((unused)))
{
	work++;
	return 0;
}

static int trace_connection(sqlite3 *db, char **error __attribute__((unused)),
			    const sqlite3_api_routines *api __attribute__((unused)))
{
	return sqlite3_trace_v2(db, SQLITE_TRACE_STMT | SQLITE_TRACE_ROW, count_work, NULL);
}

static void check_work(const char *layout, const char *what)
{
	long done = atomic_exchange(&work, 0);

	if (done < HOSTS || done > WORK_MAX)
		fail_msg("%s, %s: %ld statements and rows", layout, what, done);
}

static const char *numbered(const char *prefix, int i)
{
	return arena_printf(h->arena, "%s%d", prefix, i);
}

static Pb__Entry *same_id(int i)
{
	return entry(numbered("h", i), "/a/nodes", numbered(HOST, i));
}

static Pb__Entry *distinct_id(int i)
{
	return entry(numbered("h", i), numbered("/a/group", i), HOST);
}

static Pb__Entry *host_or_workload(int i)
{
	return i % 2 == 0 ? same_id(i) : entry(numbered("h", i), numbered("/a/new", i), "/a/nodes");
}

static void write_all(Pb__Entry **entries, bool deletes, bool dry_run)
{
	Pb__CompareAndSetRequest *in = NEW(compare_and_set_request);

	in->writes = arena_alloc(h->arena, HOSTS * sizeof *in->writes);
	in->n_writes = HOSTS;
	in->dry_run = dry_run;
	for (int i = 0; i < HOSTS; i++)
		in->writes[i] = write_of(entries[i]->id, deletes ? entries[i] : NULL, deletes ? NULL : entries[i]);
	CHECK_NUM(((Pb__CompareAndSetResult *)must_call(a, "Cluster.CompareAndSet", in))->written, HOSTS);
}

static void check_layout(const char *layout, Pb__Entry *(*make)(int i))
{
	Pb__Entry **entries = arena_alloc(h->arena, HOSTS * sizeof *entries);
	Pb__BatchUpdateEntryRequest *updates = NEW(batch_update_entry_request);
	Pb__BatchUpdateEntryResponse *updated;
	OWN_BUF ids = { 0 };

	for (int i = 0; i < HOSTS; i++) {
		entries[i] = make(i);
		buf_printf(&ids, "%s ", entries[i]->id);
	}
	work = 0;
	write_all(entries, false, true);
	check_work(layout, "dry run");
	write_all(entries, false, false);
	check_work(layout, "atomic creation");
	write_all(entries, true, false);
	check_work(layout, "atomic deletion");
	CHECK_OK(create_all(a, entries, HOSTS)[HOSTS - 1]->status);
	check_work(layout, "batch creation");
	updates->entries = entries;
	updates->n_entries = HOSTS;
	updated = must_call(a, "Entry.BatchUpdateEntry", updates);
	CHECK_OK(updated->results[HOSTS - 1]->status);
	check_work(layout, "batch update");
	CHECK_OK(delete_all(a, buf_text(&ids))[HOSTS - 1]->status);
	check_work(layout, "batch deletion");
}

/* Only the last entry that federates with the trust domain is out of the role's reach. */
static void check_refused_deletions(void)
{
	struct caller partner = set_role(h, (struct role_spec){ "partner", .allow = "entries:write federation:write",
								.paths = "/p/", .parents = HOST, .domains = "a.test" });
	Pb__BatchDeleteFederatedBundleRequest *in = NEW(batch_delete_federated_bundle_request);
	Pb__Entry **entries = arena_alloc(h->arena, WORKLOADS * sizeof *entries);
	Pb__BatchDeleteFederatedBundleResponse *out;

	CHECK_OK(set_bundle(admin, "a.test"));
	for (int i = 0; i < WORKLOADS; i++)
		entries[i] = with_domains(entry(numbered("p", i), numbered("/p/", i), HOST), "a.test");
	with_admin(entries[WORKLOADS - 1]);
	create_all(admin, entries, WORKLOADS);
	in->mode = (int)PB__BUNDLE_DELETE__MODE__DELETE;
	in->trust_domains = arena_alloc(h->arena, HOSTS * sizeof *in->trust_domains);
	while (in->n_trust_domains < HOSTS)
		in->trust_domains[in->n_trust_domains++] = "a.test";
	work = 0;
	out = must_call(partner, "Bundle.BatchDeleteFederatedBundle", in);
	CHECK_DENIED(out->results[HOSTS - 1]->status, "federates with 'a.test'");
	check_work("one trust domain", "refused deletions");
}

TEST(the_work_of_a_batch_is_the_sum_of_its_items_and_their_descendants)
{
	Pb__Entry **entries;

	sqlite3_auto_extension((void (*)(void))trace_connection);
	begin();
	entries = arena_alloc(h->arena, (WORKLOADS + HOSTS) * sizeof *entries);
	for (int i = 0; i < WORKLOADS; i++)
		entries[i] = entry(numbered("w", i), numbered("/a/w", i), "/a/nodes");
	for (int i = 0; i < HOSTS; i++)
		entries[WORKLOADS + i] = entry(numbered("g", i), "/a/nodes", numbered("/a/group", i));
	create_all(admin, entries, WORKLOADS + HOSTS);
	check_layout("one ID", same_id);
	check_layout("IDs that share descendants", distinct_id);
	check_layout("descendants that change", host_or_workload);
	check_refused_deletions();
	harness_close(h);
	sqlite3_reset_auto_extension();
}

/* --- the same decisions --- */

enum { ROUNDS = 12, COMMANDS = 100, PATHS = 12 };

static Pb__Command *random_command(int caller)
{
	static const char *admin_ids[] = { ID("/a/3") };
	Pb__Entry *e = entry(numbered("e", (int)model_any(NAMES)), numbered("/a/", (int)model_any(PATHS)),
			     numbered("/a/", (int)model_any(PATHS)));
	Pb__Command *c = command_of(h, PB__COMMAND__KIND_ENTRY_CREATE + model_any(3), NULL);

	with_dns(e, model_any(5) == 0 ? numbered("d", (int)model_any(2)) : "");
	e->admin = model_any(12) == 0;
	if (c->kind_case == PB__COMMAND__KIND_ENTRY_CREATE)
		c->entry_create->entry = e;
	else if (c->kind_case == PB__COMMAND__KIND_ENTRY_UPDATE)
		c->entry_update->entry = e;
	else
		c->entry_delete->id = e->id;
	c->right = caller == 0 ? PB__COMMAND__RIGHT__NONE : PB__COMMAND__RIGHT__ROLE;
	c->caller = caller == 1 ? ID("/one") : ID("/both");
	c->admin_ids = admin_ids;
	c->n_admin_ids = caller == 2;
	return c;
}

/* Applies the commands to states[0] as one batch, and to states[1] one by one. Returns the outcomes' texts. */
static const char *apply_both_ways(struct state *states, struct store_item *items, size_t n)
{
	struct store_parcel parcel = { .items = items, .n = n };
	struct store_step step = { store_applied(states->store) + 1, 1, states->now_ms, &parcel, 1 };
	OWN_BUF texts = { 0 };

	CHECK_CODE(store_apply_steps(states->store, &step, 1, h->arena, &err), CODE_OK);
	for (size_t i = 0; i < n; i++) {
		CHECK_STR(items[i].outcome->message, state_apply(&states[1], (Pb__Command *)items[i].command)->message);
		buf_puts(&texts, items[i].outcome->message);
	}
	return arena_strdup(h->arena, buf_text(&texts));
}

/* A few more entries below /a/0 exceed the limit. */
static void begin_state(struct state *state)
{
	Pb__RoleSet *set = NEW(role_set);

	state_begin(state);
	store_close(TAKE(state->elsewhere));
	for (int i = 0; i < 2; i++) {
		set->role = role_from(h->arena, (struct role_spec){ numbered("r", i),
								    i == 0 ? ID("/both") : ID("/both") " " ID("/one"),
								    "entries:write", "/a/", "/a/", numbered("d", i) });
		CHECK_STR(state_do(state, PB__COMMAND__KIND_ROLE_SET, set)->message, "");
	}
	for (int i = 0; i < LIMIT_ROLE_DESCENDANTS - 1; i++)
		state_create(state, entry(numbered("w", i), "/a/leaf", "/a/0"));
}

SLOW_TEST(a_batch_gets_the_decisions_of_single_commands)
{
	static struct state states[2];
	static struct store_item items[COMMANDS];
	OWN_BUF texts = { 0 };
	int caller = 0;

	begin();
	model_seed(test_seed());
	begin_state(&states[0]);
	begin_state(&states[1]);
	for (int round = 0; round < ROUNDS; round++) {
		for (int i = 0; i < COMMANDS; i++) {
			caller = model_any(15) == 0 ? (int)model_any(4) : caller;
			items[i].command = random_command(caller);
		}
		buf_puts(&texts, apply_both_ways(states, items, COMMANDS));
	}
	CHECK_HAS(buf_text(&texts), "entries below it");
	CHECK_HAS(buf_text(&texts), "is a parent of an entry");
	state_end(&states[0]);
	state_end(&states[1]);
	harness_close(h);
}
