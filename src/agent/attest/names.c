/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/attest/names.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/offload.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>

enum { HELD = 64, HELD_MS = 2000, ROOM_MAX = 16 << 20 };

struct name {
	bool group, everywhere;
	unsigned id;
	int64_t until_ms;
	char *text;
};

/* Returns ERANGE if a line does not fit into `size` bytes. fgetpwent and fgetgrent would share one result between the
 * worker threads, so a workload could get the name of another user. */
static int search_file(struct name *name, FILE *file, size_t size)
{
	struct passwd user, *found_user;
	struct group group, *found_group;
	char *room = xmalloc(size);
	int rc = 0;

	rewind(file);
	while (!name->group && name->text == NULL && (rc = fgetpwent_r(file, &user, room, size, &found_user)) == 0)
		name->text = user.pw_uid == name->id ? xstrdup(user.pw_name) : NULL;
	while (name->group && name->text == NULL && (rc = fgetgrent_r(file, &group, room, size, &found_group)) == 0)
		name->text = group.gr_gid == name->id ? xstrdup(group.gr_name) : NULL;
	free(room);
	return rc;
}

static void look_in_file(void *ctx)
{
	struct name *name = ctx;
	FILE *file = fopen(name->group ? "/etc/group" : "/etc/passwd", "re");

	if (file == NULL)
		return;
	for (size_t size = 4096; size <= ROOM_MAX && search_file(name, file, size) == ERANGE;)
		size *= 8;
	fclose(file);
}

static void ask_system(void *ctx)
{
	struct name *name = ctx;
	int rc = ERANGE;

	for (size_t size = 4096; rc == ERANGE && size <= ROOM_MAX; size *= 8) {
		struct passwd user, *found_user = NULL;
		struct group group, *found_group = NULL;
		char *room = xmalloc(size);

		rc = name->group ? getgrgid_r(name->id, &group, room, size, &found_group) : getpwuid_r(name->id, &user, room, size, &found_user);
		if (found_user != NULL || found_group != NULL)
			name->text = xstrdup(found_user != NULL ? found_user->pw_name : found_group->gr_name);
		free(room);
	}
}

static void name_free(void *ctx)
{
	struct name *name = ctx;

	if (name != NULL)
		free(name->text);
	free(name);
}

const char *name_of_id(bool group, unsigned id, bool everywhere)
{
	static struct name *held[2][HELD];
	struct name **place = &held[group][id % HELD], *name = *place;

	if (name != NULL && name->id == id && name->everywhere == everywhere && clock_mono_ms() < name->until_ms)
		return name->text;
	name = xmemdup(&(struct name){ .group = group, .everywhere = everywhere, .id = id }, sizeof *name);
	/* Two kinds of jobs, so that a hung directory service does not delay local users. */
	if (offload(look_in_file, name_free, name) != CODE_OK)
		return NULL;
	if (name->text == NULL && everywhere && offload(ask_system, name_free, name) != CODE_OK)
		return NULL;
	name->until_ms = clock_mono_ms() + HELD_MS;
	name_free(*place);
	*place = name;
	return name->text;
}
