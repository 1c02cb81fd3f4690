/* SPDX-License-Identifier: Apache-2.0 */
#include "preflight/next_start.h"

#include "base/clock.h"
#include "base/job.h"
#include "base/offload.h"
#include "base/sum.h"
#include "config/agent.h"
#include "config/hcl_flatten.h"
#include "config/reload.h"
#include "preflight/ports.h"

#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LOOK_MS = 20 * 1000, LOOKS_UNTIL_REPEAT_MAX = 128 };

struct watch {
	struct arena *arena;
	struct strings files;
	enum code (*check)(void *arg, struct err *err);
	void *arg;

	uint64_t seen, previous, checked, at_start; /* sums of the metadata */
	bool has_pipe;                              /* a check could not read it again */
	struct err result;
	unsigned looks; /* since the files have changed */
};

struct running next_start_describe(const struct config *running, struct arena *arena)
{
	return (struct running){ running->trust_domain, running->data_dir, preflight_list_ports(running, arena) };
}

/* A copy does not count, because it lacks all later writes. */
bool next_start_keeps_data_dir(const struct running *running, const struct config *next)
{
	struct stat a, b;

	return strcmp(running->data_dir, next->data_dir) == 0 ||
	       (stat(running->data_dir, &a) == 0 && stat(next->data_dir, &b) == 0 && a.st_dev == b.st_dev &&
		a.st_ino == b.st_ino);
}

enum code next_start_compare(const struct running *running, const struct config *next, struct err *err)
{
	if (strcmp(running->trust_domain, next->trust_domain) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "trust_domain is now \"%s\", but the data belongs to \"%s\"; change it back",
			       next->trust_domain, running->trust_domain);
	return preflight_new_ports(next, running->ports, err);
}

static _Atomic uint64_t n_repeats;

void next_start_repeat(void)
{
	n_repeats++;
}

/* The programs write the excluded files themselves, or need them only once. */
static void add_files(struct watch *watch, const struct hcl_value *tree)
{
	const struct hcl_leaves values = hcl_flatten(tree, watch->arena);

	for (size_t i = 0; i < values.n; i++)
		if (fnmatch("*_@(path|paths|file)", values.items[i].key, FNM_EXTMATCH | FNM_CASEFOLD) == 0 &&
		    fnmatch("*@(log_file|keys_path|socket_path|token_path|token_file)", values.items[i].key,
			    FNM_EXTMATCH | FNM_CASEFOLD) != 0)
			ARENA_PUSH(watch->arena, watch->files.items, watch->files.n, values.items[i].text);
}

static void sum_metadata(void *arg)
{
	struct watch *watch = arg;

	watch->previous = watch->seen;
	watch->seen = n_repeats;
	for (size_t i = 0; i < watch->files.n; i++) {
		struct stat st = { 0 };

		stat(watch->files.items[i], &st);
		watch->has_pipe |= S_ISFIFO(st.st_mode) && watch->checked == 0;
		watch->seen = sum_add(watch->seen, &st.st_ino, sizeof st.st_ino);
		if (S_ISREG(st.st_mode))
			watch->seen = sum_add(watch->seen, &st.st_ctim, sizeof st.st_ctim);
	}
}

/* New files get one interval to become complete. A failed check repeats ever more rarely, because its cause can be in
 * another file, and because it reads each plugin's binary. A successful check repeats rarely, because a changed
 * configuration can name files and ports that the timer does not watch. */
static enum code look(void *arg, struct err *err)
{
	struct watch *watch = arg;
	bool is_failing = watch->result.code != CODE_OK, is_due;

	offload_wait(sum_metadata, watch);
	watch->looks = watch->seen != watch->previous ? 0 : watch->looks + 1;
	if (is_failing)
		is_due = (watch->looks & (watch->looks - 1)) == 0 || watch->looks % LOOKS_UNTIL_REPEAT_MAX == 0;
	else
		is_due = watch->looks > 0 &&
			 (watch->seen != watch->checked ||
			  (watch->seen != watch->at_start && watch->looks % LOOKS_UNTIL_REPEAT_MAX == 0));
	if (is_due && !watch->has_pipe) {
		job_expect(PROBLEM_NEXT_START, NULL, 3L * LOOK_MS);
		watch->checked = watch->seen;
		watch->result.code = watch->check(watch->arg, &watch->result);
		if (!is_failing && watch->result.code != CODE_OK)
			watch->looks = 1; /* the cause may be brief, so the first repeats come soon */
	}
	*err = watch->result;
	return err->code;
}

static bool has_text(int fd, const struct config *config, bool expand_env)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text;

	return config_reload_read(fd, config->path, expand_env, arena, &text, &(struct err){ 0 }) == CODE_OK &&
	       text.len == strlen(config->text) && memcmp(text.data, config->text, text.len) == 0;
}

/* The file can change during a start, and a restart for shared settings does not read it. */
static enum code compare_text(void *arg, struct err *err)
{
	const struct config *config = arg;
	int fd;

	TRY(config_reload_open(config->path, &fd, err));
	if (!has_text(fd, config, false) && !has_text(fd, config, true))
		next_start_repeat();
	close(fd);
	return CODE_OK;
}

static void watch_free(void *arg)
{
	arena_free(((struct watch *)arg)->arena);
}

void next_start_watch(const struct config *config, enum code (*check)(void *arg, struct err *err), void *arg)
{
	struct arena *arena = arena_new();
	struct watch *watch = arena_memdup(arena, &(struct watch){ arena, .check = check, .arg = arg }, sizeof *watch);

	ARENA_PUSH(arena, watch->files.items, watch->files.n, config->path);
	add_files(watch, config->tree);
	add_files(watch, config->shared_tree);
	/* An enrollment token can supply the servers' addresses at each start. */
	if (config->agent != NULL && config->agent->join_token_file != NULL && !config->agent->join_token_is_pipe)
		ARENA_PUSH(arena, watch->files.items, watch->files.n, config->agent->join_token_file);
	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].cmd != NULL)
			ARENA_PUSH(arena, watch->files.items, watch->files.n, config->plugins[i].cmd);
	offload_wait(sum_metadata, watch);
	watch->checked = watch->at_start = watch->seen;
	if (!watch->has_pipe)
		offload_call(compare_text, (void *)config, &(struct err){ 0 });
	job_start(loop_self(), &(struct job_plan){ PROBLEM_NEXT_START, NULL, look, watch, job_time_ms(LOOK_MS),
						   .waits_first = true, .done = watch_free });
}
