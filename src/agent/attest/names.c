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

static void look_in_file(struct name *name)
{
	FILE *file = fopen(name->group ? "/etc/group" : "/etc/passwd", "re");
	const struct passwd *user;
	const struct group *group;

	if (file == NULL)
		return;
	while (!name->group && name->text == NULL && (user = fgetpwent(file)) != NULL)
		name->text = user->pw_uid == name->id ? xstrdup(user->pw_name) : NULL;
	while (name->group && name->text == NULL && (group = fgetgrent(file)) != NULL)
		name->text = group->gr_gid == name->id ? xstrdup(group->gr_name) : NULL;
	fclose(file);
}

static void ask_system(struct name *name)
{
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

static void look_up(void *ctx)
{
	struct name *name = ctx;

	look_in_file(name);
	if (name->text == NULL && name->everywhere)
		ask_system(name);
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
	if (offload(look_up, name_free, name) != CODE_OK)
		return NULL;
	name->until_ms = clock_mono_ms() + HELD_MS;
	name_free(*place);
	*place = name;
	return name->text;
}
