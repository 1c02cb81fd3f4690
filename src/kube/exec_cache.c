/* SPDX-License-Identifier: Apache-2.0 */
/* Caches the credentials of exec plugins for the whole process. The cache and the runs belong to one loop, which starts
 * on first use. So no other loop waits for fork and exec, and a run does not depend on the caller that needed it. That
 * matters for k8s_psat: a caller with a short deadline must not be able to make the server's own probes fail. */
#include "kube/exec_plugin.h"

#include "base/clock.h"
#include "base/letter.h"
#include "base/list.h"
#include "base/log.h"
#include "base/sum.h"
#include "kube/kube.h"
#include "kube/kube_pem.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum {
	PAUSE_MS = 250, /* between two runs of a plugin whose credentials keep failing */
	UNUSED_MS = 24 * 3600 * 1000,
	LOG_EVERY_MS = 60 * 1000,
};

struct query {
	struct letter letter;
	struct link link;
	struct arena *arena; /* of `plugin` and `credential` */
	const struct exec_plugin *plugin;
	uint64_t rejected;
	struct exec_credential credential;
	struct err err;
};

struct entry {
	struct link link;
	struct arena *arena; /* of `plugin` */
	const struct exec_plugin *plugin;
	struct arena *result; /* of `credential`; NULL: no run has succeeded */
	struct exec_credential credential;
	bool is_usable, runs;
	struct link waiting; /* struct query */
	int64_t used_ms, next_run_ms, logged_ms;
	uint64_t logged_sum; /* of the last error */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards `exec_loop` */
static struct loop *exec_loop;
static struct link entries = { &entries, &entries };
static uint64_t n_runs;

static struct exec_credential copy_credential(const struct exec_credential *from, struct arena *arena)
{
	struct exec_credential copy = *from;

	copy.token = from->token != NULL ? arena_strdup(arena, from->token) : NULL;
	copy.tls = kube_tls_copy(&from->tls, arena);
	return copy;
}

/* --- entries --- */

static bool same_strings(const char *const *a, size_t n_a, const char *const *b, size_t n_b)
{
	for (size_t i = 0; n_a == n_b && i < n_a; i++)
		if (strcmp(a[i], b[i]) != 0)
			return false;
	return n_a == n_b;
}

/* The environment includes KUBERNETES_EXEC_INFO, and with it the API version. */
static bool same_plugin(const struct exec_plugin *a, const struct exec_plugin *b)
{
	return strcmp(a->path, b->path) == 0 && same_strings(a->argv, a->n_argv, b->argv, b->n_argv) &&
	       same_strings(a->env, a->n_env, b->env, b->n_env);
}

static void entry_free(struct entry *entry)
{
	list_remove(&entry->link);
	arena_free(entry->result);
	arena_free(entry->arena);
	free(entry);
}

static struct entry *find_entry(const struct exec_plugin *plugin)
{
	struct entry *entry;

	LIST_FOR_SAFE (at, &entries) {
		entry = LIST_ITEM(at, struct entry, link);
		if (same_plugin(entry->plugin, plugin))
			return entry;
		if (!entry->runs && clock_mono_ms() - entry->used_ms > UNUSED_MS) /* its kubeconfig has changed */
			entry_free(entry);
	}
	entry = xcalloc(1, sizeof *entry);
	entry->arena = arena_new();
	entry->plugin = exec_plugin_copy(plugin, entry->arena);
	list_init(&entry->waiting);
	list_push(&entries, &entry->link);
	return entry;
}

/* --- runs --- */

/* `failure` NULL: with the entry's credential. */
static void answer(struct query *query, const struct entry *entry, const struct err *failure)
{
	if (failure != NULL)
		query->err = *failure;
	else
		query->credential = copy_credential(&entry->credential, query->arena);
	letter_answer(&query->letter);
}

static void finish_run(struct entry *entry, const struct err *failure)
{
	entry->runs = false;
	entry->next_run_ms = clock_mono_ms() + PAUSE_MS;
	LIST_FOR_SAFE (at, &entry->waiting) {
		list_remove(at);
		answer(LIST_ITEM(at, struct query, link), entry, failure);
	}
}

/* The callers of a hung program have given up by now, and so would not report what it has printed. */
static void log_failure(struct entry *entry, const struct err *err)
{
	uint64_t sum = sum_add(0, err->text, err->msg_len > 0 ? err->msg_len : strlen(err->text));

	if (sum != entry->logged_sum)
		entry->logged_ms = 0;
	entry->logged_sum = sum;
	if (log_is_due(&entry->logged_ms, LOG_EVERY_MS))
		log_warn("The exec credential plugin of a kubeconfig failed", KV("path", entry->plugin->path),
			 KV("error", err->text));
}

static void run_plugin(void *arg)
{
	struct entry *entry = arg;
	OWN_STRUCT(arena) arena = arena_new();
	int64_t pause_ms = entry->next_run_ms - clock_mono_ms();
	struct exec_credential credential;
	struct err err = { 0 };
	enum code rc;

	if (task_sleep(pause_ms > 0 ? pause_ms : 0) != CODE_OK)
		rc = err_set(&err, CODE_CANCELLED, "the server is shutting down");
	else
		rc = exec_run(entry->plugin, entry->credential.token, arena, &credential, &err);
	if (rc == CODE_OK) {
		arena_free(entry->result);
		entry->result = TAKE(arena);
		entry->credential = credential;
		entry->credential.run = ++n_runs;
		entry->is_usable = true;
		entry->logged_ms = 0;
	} else if (!task_cancelled()) {
		log_failure(entry, &err);
	}
	finish_run(entry, rc == CODE_OK ? NULL : &err);
}

static void drop_abandoned(struct entry *entry)
{
	LIST_FOR_SAFE (at, &entry->waiting) {
		struct query *query = LIST_ITEM(at, struct query, link);

		if (!letter_given_up(&query->letter))
			continue;
		list_remove(at);
		letter_answer(&query->letter);
	}
}

static void on_query(struct letter *letter)
{
	struct query *query = LIST_ITEM(letter, struct query, letter);
	struct entry *entry = find_entry(query->plugin);

	entry->used_ms = clock_mono_ms();
	if (entry->credential.run == query->rejected || clock_wall_s() >= entry->credential.expires_s)
		entry->is_usable = false;
	if (entry->is_usable) {
		answer(query, entry, NULL);
		return;
	}
	drop_abandoned(entry);
	list_push(&entry->waiting, &query->link);
	if (entry->runs)
		return;
	entry->runs = task_spawn(loop_self(), "exec credential plugin", run_plugin, entry) != NULL;
	if (!entry->runs)
		finish_run(entry, &(struct err){ .code = CODE_UNAVAILABLE, .text = "too many tasks are running" });
}

/* --- other loops --- */

static enum code start_loop(struct loop **out, struct err *err)
{
	int number = 0;

	pthread_mutex_lock(&lock);
	if (exec_loop == NULL) {
		exec_loop = loop_new_private("kube exec"); /* unlike loop_new, it survives a lack of descriptors */
		number = errno;
		if (exec_loop != NULL)
			loop_start(exec_loop);
	}
	*out = exec_loop;
	pthread_mutex_unlock(&lock);
	return *out != NULL ? CODE_OK : err_errno(err, CODE_UNAVAILABLE, number, "cannot create an event loop", NULL);
}

static void query_free(struct letter *letter)
{
	struct query *query = LIST_ITEM(letter, struct query, letter);

	arena_free(query->arena);
	free(query);
}

enum code exec_cache_get(const struct exec_plugin *plugin, uint64_t rejected, int64_t deadline_ms, struct arena *arena,
			 struct exec_credential *out, struct err *err)
{
	struct query *query;
	struct loop *loop;
	enum code rc;

	TRY(start_loop(&loop, err));
	query = xcalloc(1, sizeof *query);
	query->arena = arena_new();
	query->plugin = exec_plugin_copy(plugin, query->arena);
	query->rejected = rejected;
	letter_init(&query->letter, query_free);
	letter_send(&query->letter, loop, on_query);
	rc = letter_wait(&query->letter, deadline_ms);
	if (rc != CODE_OK) {
		err_set_text(err, rc, "exec: executable %s is still running", plugin->argv[0]);
	} else if (query->err.code != CODE_OK) {
		rc = query->err.code;
		*err = query->err;
	} else {
		*out = copy_credential(&query->credential, arena);
	}
	letter_unref(&query->letter);
	return rc;
}

void kube_close(void)
{
	struct loop *loop;

	pthread_mutex_lock(&lock);
	loop = TAKE(exec_loop);
	pthread_mutex_unlock(&lock);
	if (loop == NULL)
		return;
	loop_stop(loop);
	loop_join(loop);
	loop_free(loop);
	LIST_FOR_SAFE (at, &entries)
		entry_free(LIST_ITEM(at, struct entry, link));
}
