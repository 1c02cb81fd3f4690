/* SPDX-License-Identifier: Apache-2.0 */
/* A process can have 65,536 groups, and /etc/group can be large. So one pass over the file serves all IDs of a query,
 * and NSS, which takes one ID at a time, is asked in short jobs that take turns with the jobs of other callers. */
#include "agent/attest/names.h"

#include "base/clock.h"
#include "base/offload.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>

enum { CACHED = 64, CACHED_MS = 2000, BUFFER_MIN = 4096, BUFFER_MAX = 16 << 20, JOB_MS = 20 };

struct name {
	unsigned id;
	char *text;
};

struct lookup {
	bool group;
	int error;           /* the errno of a failed lookup */
	size_t n, n_found;   /* of `names` */
	size_t n_asked;      /* the names before this one need no NSS lookup */
	struct name names[]; /* sorted by ID and unique, after look_in_file */
};

static void lookup_free(void *ctx)
{
	struct lookup *lookup = ctx;

	for (size_t i = 0; i < lookup->n; i++)
		free(lookup->names[i].text);
	free(lookup);
}

static int by_id(const void *a, const void *b)
{
	unsigned left = ((const struct name *)a)->id, right = ((const struct name *)b)->id;

	return (left > right) - (left < right);
}

static struct name *find(struct lookup *lookup, unsigned id)
{
	return bsearch(&(struct name){ .id = id }, lookup->names, lookup->n, sizeof lookup->names[0], by_id);
}

/* --- on a worker thread --- */

static void set_name(struct lookup *lookup, unsigned id, const char *text)
{
	struct name *name = find(lookup, id);

	if (name != NULL && name->text == NULL) {
		name->text = xstrdup(text);
		lookup->n_found++;
	}
}

/* Returns ERANGE if a line does not fit into `size` bytes. fgetpwent and fgetgrent would share one result between the
 * worker threads, so a workload could get the name of another user. */
static int search_file(struct lookup *lookup, FILE *file, size_t size)
{
	struct passwd user, *found_user;
	struct group group, *found_group;
	char *buffer = xmalloc(size);
	int rc = 0;

	rewind(file);
	while (rc == 0 && lookup->n_found < lookup->n && !offload_abandoned()) {
		if (lookup->group && (rc = fgetgrent_r(file, &group, buffer, size, &found_group)) == 0)
			set_name(lookup, group.gr_gid, group.gr_name);
		if (!lookup->group && (rc = fgetpwent_r(file, &user, buffer, size, &found_user)) == 0)
			set_name(lookup, user.pw_uid, user.pw_name);
	}
	free(buffer);
	return rc;
}

/* Unlike a missing name or a missing file, these errors can pass. */
static bool is_failure(int error)
{
	return error != 0 && error != ENOENT && error != ESRCH && error != EBADF && error != EPERM && error != EACCES &&
	       error != ERANGE;
}

static void look_in_file(void *ctx)
{
	struct lookup *lookup = ctx;
	FILE *file = fopen(lookup->group ? "/etc/group" : "/etc/passwd", "re");
	int rc = file != NULL ? ERANGE : errno;
	size_t n = 0;

	qsort(lookup->names, lookup->n, sizeof lookup->names[0], by_id);
	for (size_t i = 0; i < lookup->n; i++)
		if (n == 0 || lookup->names[i].id != lookup->names[n - 1].id)
			lookup->names[n++] = lookup->names[i];
	lookup->n = n;
	for (size_t size = BUFFER_MIN; file != NULL && rc == ERANGE && size <= BUFFER_MAX; size *= 8)
		rc = search_file(lookup, file, size);
	if (is_failure(rc))
		lookup->error = rc;
	if (file != NULL)
		fclose(file);
}

static int ask_for_one(struct lookup *lookup, unsigned id)
{
	int rc = ERANGE;

	for (size_t size = BUFFER_MIN; rc == ERANGE && size <= BUFFER_MAX; size *= 8) {
		struct passwd user, *found_user = NULL;
		struct group group, *found_group = NULL;
		char *buffer = xmalloc(size);

		rc = lookup->group ? getgrgid_r(id, &group, buffer, size, &found_group)
				   : getpwuid_r(id, &user, buffer, size, &found_user);
		if (found_user != NULL || found_group != NULL)
			set_name(lookup, id, found_user != NULL ? found_user->pw_name : found_group->gr_name);
		free(buffer);
	}
	return rc;
}

static void ask_system(void *ctx)
{
	struct lookup *lookup = ctx;
	int64_t until_ms = clock_mono_ms() + JOB_MS;

	do {
		const struct name *name = &lookup->names[lookup->n_asked++];
		int rc = name->text == NULL ? ask_for_one(lookup, name->id) : 0;

		if (is_failure(rc))
			lookup->error = rc;
	} while (lookup->n_asked < lookup->n && clock_mono_ms() < until_ms);
}

/* --- the cache --- */

static struct cached {
	struct name name;
	bool everywhere;
	int64_t until_ms;
} cache[2][CACHED];

static const struct name *cached_name(const struct names_query *query, unsigned id)
{
	const struct cached *cached = &cache[query->group][id % CACHED];
	bool is_valid = cached->name.id == id && cached->everywhere == query->everywhere;

	return is_valid && clock_mono_ms() < cached->until_ms ? &cached->name : NULL;
}

static void cache_names(const struct names_query *query, struct lookup *lookup)
{
	for (size_t i = 0; i < lookup->n; i++) {
		struct cached *cached = &cache[query->group][lookup->names[i].id % CACHED];

		free(cached->name.text);
		*cached = (struct cached){ lookup->names[i], query->everywhere, clock_mono_ms() + CACHED_MS };
		lookup->names[i].text = NULL;
	}
}

/* --- queries --- */

static const char *copy_of(const struct name *name, struct arena *arena)
{
	return name != NULL && name->text != NULL ? arena_strdup(arena, name->text) : NULL;
}

/* Two kinds of jobs, so that a hung directory service does not delay local users. Frees the lookup on failure. */
static enum code run_lookup(struct lookup *lookup, bool everywhere)
{
	TRY(offload(look_in_file, lookup_free, lookup));
	while (everywhere && lookup->n_found < lookup->n && lookup->n_asked < lookup->n)
		TRY(offload(ask_system, lookup_free, lookup));
	return CODE_OK;
}

enum code names_of_ids(const struct names_query *query, struct arena *arena, const char **names, struct err *err)
{
	struct lookup *lookup = xcalloc(1, sizeof *lookup + query->n * sizeof lookup->names[0]);
	int error;

	lookup->group = query->group;
	for (size_t i = 0; i < query->n; i++) {
		const struct name *name = cached_name(query, query->ids[i]);

		names[i] = copy_of(name, arena);
		if (name == NULL)
			lookup->names[lookup->n++].id = query->ids[i];
	}
	if (lookup->n > 0 && run_lookup(lookup, query->everywhere) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "context canceled");
	for (size_t i = 0; i < query->n; i++)
		if (names[i] == NULL)
			names[i] = copy_of(find(lookup, query->ids[i]), arena);
	error = lookup->n_found < lookup->n ? lookup->error : 0;
	if (error == 0 && lookup->n <= CACHED)
		cache_names(query, lookup);
	lookup_free(lookup);
	if (error != 0)
		return err_errno(err, CODE_UNAVAILABLE, error, query->group ? "group lookup" : "user lookup", NULL);
	return CODE_OK;
}
