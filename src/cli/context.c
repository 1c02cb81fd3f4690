/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/context.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/gojson.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/json_writer.h"
#include "base/string_list.h"
#include "base/text_file.h"
#include "base/token_text.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#define SUFFIX ".json"

static const char *in_directory(const char *name, struct arena *arena)
{
	const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");

	if (config != NULL && config[0] == '/')
		return arena_printf(arena, "%s/" NAME "/%s", config, name);
	if (home == NULL || home[0] == '\0') {
		const struct passwd *user = getpwuid(geteuid());

		home = user != NULL ? user->pw_dir : "/nonexistent";
	}
	return arena_printf(arena, "%s/.config/" NAME "/%s", home, name);
}

const char *context_path(const char *name, struct arena *arena)
{
	return in_directory(arena_printf(arena, "contexts/%s" SUFFIX, name), arena);
}

bool context_has_expired(const struct context *context)
{
	return context->expires_at != 0 && context->expires_at <= clock_wall_s();
}

const char *login_role_cell(const char *role)
{
	return role[0] != '\0' ? role : "(admin)";
}

/* --- reading --- */

static bool parse_addresses(const struct json *list, struct arena *arena, struct strings *out)
{
	if (list == NULL || list->kind != JSON_ARRAY || list->n == 0 || list->n > CONTEXT_ADDRESSES_MAX)
		return false;
	*out = (struct strings){ arena_alloc(arena, list->n * sizeof *out->items) };
	for (const struct json *item = list->first; item != NULL; item = item->next) {
		if (item->kind != JSON_STRING || !token_is_address(item->text))
			return false;
		out->items[out->n++] = item->text;
	}
	return true;
}

static bool parse_proof_key(const char *text, uint8_t out[LOGIN_KEY_LEN])
{
	OWN_BUF bytes = { 0 };

	if (buf_unbase64(&bytes, text, strlen(text), 0) == 0 || bytes.len != LOGIN_KEY_LEN)
		return false;
	memcpy(out, bytes.data, LOGIN_KEY_LEN);
	explicit_bzero(bytes.data, bytes.len);
	return true;
}

enum code context_parse(struct span text, struct arena *arena, struct context *out, struct err *err)
{
	const struct json *doc, *fixed;
	const char *key, *expires, *wrong = NULL;

	TRY(json_parse((const char *)text.data, text.len, arena, &doc, err));
	if (doc->kind != JSON_OBJECT)
		return err_set(err, CODE_INVALID_ARGUMENT, "expected a JSON object");
	fixed = json_get(doc, "fixed_addresses");
	key = json_text_of(doc, "key");
	expires = json_text_of(doc, "expires_at");
	*out = (struct context){ .trust_domain = json_text_of(doc, "trust_domain"),
				 .login_id = json_text_of(doc, "login_id"),
				 .login_name = json_text_of(doc, "login_name"),
				 .role = json_text_of(doc, "role"),
				 .fixed_addresses = fixed != NULL && fixed->kind == JSON_BOOL && fixed->truth,
				 .key_pem = { (const uint8_t *)key, strlen(key) },
				 .epoch = epoch_parse(json_text_of(doc, "epoch")) };
	if (!token_is_word(out->trust_domain))
		wrong = "trust_domain";
	else if (!login_is_id(out->login_id))
		wrong = "login_id";
	else if (expires[0] != '\0' && !go_parse_rfc3339(expires, &out->expires_at))
		wrong = "expires_at";
	else if (!parse_addresses(json_get(doc, "addresses"), arena, &out->addresses))
		wrong = "addresses";
	else if (!parse_proof_key(json_text_of(doc, "proof_key"), out->proof_key))
		wrong = "proof_key";
	return wrong == NULL ? CODE_OK : err_set(err, CODE_INVALID_ARGUMENT, "\"%s\" is missing or invalid", wrong);
}

enum code context_read(const char *name, struct arena *arena, struct context *out, struct err *err)
{
	const char *path = context_path(name, arena);
	struct span text;

	if (!login_is_name(name + (name[0] == '.')) || (access(path, F_OK) != 0 && errno == ENOENT))
		return err_set(err, CODE_NOT_FOUND,
			       "there is no context %s; `" NAME " context list` shows the contexts",
			       go_quoted(arena, name));
	if (text_file_read_secret(path, TEXT_FILE_MAX, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot read the context");
	if (context_parse(text, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"%s is damaged (correct it, or delete it with `" NAME
				" logout -force` and log in again)",
				path);
	out->name = name;
	return CODE_OK;
}

struct strings context_names(struct arena *arena)
{
	DIR *directory = opendir(in_directory("contexts", arena));
	struct strings names = { 0 };
	const struct dirent *entry;

	while (directory != NULL && (entry = readdir(directory)) != NULL) {
		const char *dot = strrchr(entry->d_name, '.'), *name;

		if (dot == NULL || strcmp(dot, SUFFIX) != 0)
			continue;
		name = arena_strndup(arena, entry->d_name, (size_t)(dot - entry->d_name));
		if (!login_is_name(name))
			continue;
		ARENA_PUSH(arena, names.items, names.n, name);
	}
	if (directory != NULL)
		closedir(directory);
	strings_sort(names.items, names.n);
	return names;
}

const char *context_current(struct arena *arena)
{
	const char *path = in_directory("current", arena), *name;

	return access(path, R_OK) == 0 && file_read_line(path, arena, &name, NULL) == CODE_OK ? name : CONTEXT_LOCAL;
}

/* --- writing --- */

static void unlock(const int *fd)
{
	if (*fd >= 0)
		close(*fd);
}

#define OWN_LOCK __attribute__((cleanup(unlock))) int

/* `how` is 0, or LOCK_NB for a change that is not worth a wait. */
static enum code lock(int how, struct arena *arena, int *fd, struct err *err)
{
	const char *directory = in_directory("contexts", arena);

	TRY(file_make_folders(directory, 0700, err));
	*fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (*fd < 0)
		return err_errno(err, CODE_INTERNAL, errno, "open", directory);
	if (flock(*fd, LOCK_EX | how) != 0 && errno == EWOULDBLOCK) /* some network file systems have no such lock */
		return err_errno(err, CODE_UNAVAILABLE, errno, "lock", directory);
	return CODE_OK;
}

static enum code write_locked(const struct context *context, struct arena *arena, struct err *err)
{
	OWN_BUF compact = { 0 }, text = { 0 };
	char time[GO_TIME_MAX];
	enum code rc;

	json_write_object(
		&compact, J_STR("trust_domain", context->trust_domain), J_STR("login_id", context->login_id),
		J_STR("login_name", context->login_name), J_OPT("role", context->role),
		J_OPT("expires_at", context->expires_at == 0 ? "" : go_time_rfc3339(context->expires_at, time)),
		J_STRINGS("addresses", context->addresses.items, context->addresses.n),
		J_BOOL("fixed_addresses", context->fixed_addresses), J_OPT("epoch", epoch_text(&context->epoch, arena)),
		J_STRN("key", (const char *)context->key_pem.data, context->key_pem.len),
		J_BASE64("proof_key", context->proof_key, LOGIN_KEY_LEN));
	json_indent(&text, buf_span(&compact), "  ");
	buf_put(&text, '\n');
	rc = file_replace(context_path(context->name, arena), buf_span(&text), NULL, err);
	explicit_bzero(compact.data, compact.len);
	explicit_bzero(text.data, text.len);
	return rc;
}

enum code context_write(const struct context *context, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_LOCK held = -1;

	if (lock(0, arena, &held, err) != CODE_OK || write_locked(context, arena, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "cannot store the context");
	return CODE_OK;
}

static bool read_login(const char *name, const char *login_id, struct arena *arena, struct context *out)
{
	return context_read(name, arena, out, &(struct err){ 0 }) == CODE_OK && strcmp(out->login_id, login_id) == 0;
}

void context_update_addresses(const struct context *context, struct strings addresses)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err ignored = { 0 };
	struct context stored;
	OWN_LOCK held = -1;

	if (lock(LOCK_NB, arena, &held, &ignored) != CODE_OK ||
	    !read_login(context->name, context->login_id, arena, &stored))
		return;
	stored.addresses = addresses;
	write_locked(&stored, arena, &ignored);
}

void context_update_epoch(const char *name, const char *login_id, const struct epoch *epoch)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err ignored = { 0 };
	struct context stored;
	OWN_LOCK held = -1;

	if (lock(0, arena, &held, &ignored) != CODE_OK || !read_login(name, login_id, arena, &stored) ||
	    fence_refuses(&(struct fence){ stored.epoch }, epoch))
		return;
	stored.epoch = *epoch;
	write_locked(&stored, arena, &ignored);
}

struct epoch context_stored_epoch(const char *name, const char *login_id)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct context stored;

	return read_login(name, login_id, arena, &stored) ? stored.epoch : (struct epoch){ 0 };
}

static enum code remove_file(const char *path, struct err *err)
{
	return unlink(path) == 0 || errno == ENOENT ? CODE_OK : err_errno(err, CODE_INTERNAL, errno, "remove", path);
}

enum code context_delete(const char *name, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_LOCK held = -1;

	TRY(lock(0, arena, &held, err));
	if (strcmp(context_current(arena), name) == 0)
		TRY(remove_file(in_directory("current", arena), err));
	return remove_file(context_path(name, arena), err);
}

enum code context_set_current(const char *name, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *path = in_directory("current", arena), *line = arena_printf(arena, "%s\n", name);
	OWN_LOCK held = -1;

	if (strcmp(name, CONTEXT_LOCAL) == 0)
		return remove_file(path, err);
	TRY(lock(0, arena, &held, err));
	return file_replace(path, (struct span){ (const uint8_t *)line, strlen(line) }, NULL, err);
}
