/* SPDX-License-Identifier: Apache-2.0 */
/* A marker file makes the write happen once, wherever the first start is killed:
 *
 *   read the files -> create the marker -> create the state -> write -> remove the marker -> start the API
 *
 * A directory that has data but no marker is never written to, so a restore, an import and a restart are safe. The
 * write is one command with a fixed request ID, so a repetition after a crash changes nothing. */
#include "daemon/initial_entries.h"

#include "api/handlers/naming_check.h"
#include "base/clock.h"
#include "base/fault.h"
#include "base/file.h"
#include "base/limits.h"
#include "base/log.h"
#include "cmd/input/desired.h"
#include "config/naming.h"
#include "proto/mask.h"
#include "proto/pb.h"
#include "raft/membership_peek.h"
#include "store/author.h"
#include "store/object.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define KEY "initial_entries"
#define SET "initial"
#define SUBSYSTEM KV("subsystem_name", KEY)

enum { PROPOSE_MS = 60 * 1000, WRITES_SIZE_MAX = LIMIT_COMMAND - 1024 };

static const char *marker_path(const struct config *config, struct arena *arena)
{
	return arena_printf(arena, "%s/node/initial-entries-due", config->data_dir);
}

static enum code is_due(const struct config *config, bool may_create_state, struct arena *arena, bool *out,
			struct err *err)
{
	struct membership membership;

	TRY(membership_peek(config->data_dir, arena, &membership, err));
	if (membership.stage == MEMBERSHIP_NONE)
		*out = may_create_state;
	else
		*out = membership.stage == MEMBERSHIP_MEMBER && access(marker_path(config, arena), F_OK) == 0;
	return CODE_OK;
}

/* --- reading --- */

static enum code check_naming(const struct config *config, const char *finding, struct desired_place place,
			      struct err *err)
{
	if (finding != NULL && config->naming.mode == NAMING_ENFORCE)
		return err_set(err, CODE_INVALID_ARGUMENT, "%s:%zu: naming: %s", place.file, place.line, finding);
	if (finding != NULL)
		log_warn("Name violates the naming policy", SUBSYSTEM, KV("reason", finding));
	return CODE_OK;
}

static bool has_first_bundle(const struct desired *desired, const char *td)
{
	for (size_t i = 0; i < desired->n_relationships; i++)
		if (strcmp(desired->relationships[i].relationship->trust_domain, td) == 0)
			return desired->relationships[i].first_bundle != NULL;
	return false;
}

static void add_write(Pb__CompareAndSet *all, Pb__ObjectKind kind, const char *name, const void *message,
		      struct arena *arena)
{
	Pb__ObjectWrite *write = pb_new(&pb__object_write__descriptor, arena);

	write->kind = kind;
	write->name = name;
	write->value = object_value(kind, message, arena);
	ARENA_PUSH(arena, all->writes, all->n_writes, write);
}

static enum code add_entry(const struct config *config, const struct desired *desired, const struct desired_entry *at,
			   Pb__CompareAndSet *all, struct arena *arena, struct err *err)
{
	const Pb__Entry *entry = at->entry;

	TRY(check_naming(config, policy_finding(config, entry, (uint32_t)MASK_ALL, arena), at->place, err));
	for (size_t i = 0; i < entry->n_federates_with; i++)
		if (!has_first_bundle(desired, entry->federates_with[i]))
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"%s:%zu: the entry federates with \"%s\", but a new server has no bundle for that "
				"trust domain; add a relationship with a trustDomainBundle to these files",
				at->place.file, at->place.line, entry->federates_with[i]);
	add_write(all, PB__OBJECT_KIND__ENTRY, entry->id, entry, arena);
	return CODE_OK;
}

static enum code add_relationship(const struct config *config, const struct desired_relationship *at,
				  Pb__CompareAndSet *all, struct arena *arena, struct err *err)
{
	const char *td = at->relationship->trust_domain;

	TRY(check_naming(config, naming_check_federation(&config->naming, config->trust_domain, td, arena), at->place,
			 err));
	if (at->first_bundle != NULL)
		add_write(all, PB__OBJECT_KIND__BUNDLE, td, at->first_bundle, arena);
	add_write(all, PB__OBJECT_KIND__RELATIONSHIP, td, at->relationship, arena);
	return CODE_OK;
}

static enum code read_files(const struct config *config, struct arena *arena, struct desired *out, struct err *err)
{
	const char *path = strcmp(config->initial_entries, "-") == 0 ? "./-" : config->initial_entries;
	const struct desired_input input = { { &path, 1 }, SET, config->trust_domain };
	enum code rc = desired_read(&input, arena, out, err);

	for (size_t i = 0; i < out->warnings.n; i++)
		log_warn("Found a possible mistake in " KEY, SUBSYSTEM, KV("reason", out->warnings.lines[i]));
	if (out->mistakes.total < 2)
		return rc;
	for (size_t i = 0; i < out->mistakes.n; i++)
		log_error("Found a mistake in " KEY, SUBSYSTEM, KV("error", out->mistakes.lines[i]));
	return err_set(err, rc, "%s (and %zu more, which the log lists)", out->mistakes.lines[0],
		       out->mistakes.total - 1);
}

static enum code read_writes(const struct config *config, struct arena *arena, Pb__CompareAndSet **out, struct err *err)
{
	Pb__CompareAndSet *all = pb_new(&pb__compare_and_set__descriptor, arena);
	struct desired *desired = arena_alloc(arena, sizeof *desired);

	TRY(read_files(config, arena, desired, err));
	for (size_t i = 0; i < desired->n_relationships; i++)
		TRY(add_relationship(config, &desired->relationships[i], all, arena, err));
	for (size_t i = 0; i < desired->n_entries; i++)
		TRY(add_entry(config, desired, &desired->entries[i], all, arena, err));
	if (protobuf_c_message_get_packed_size(&all->base) > WRITES_SIZE_MAX)
		return err_set(
			err, CODE_INVALID_ARGUMENT,
			"the files have %zu entries, and do not fit into one write of %d MiB; keep only the entries "
			"that you need to connect, and create the others with `" NAME " apply`",
			desired->n_entries, LIMIT_COMMAND >> 20);
	*out = all;
	return CODE_OK;
}

enum code initial_entries_read(const struct config *config, bool may_create_state, struct arena *arena,
			       Pb__CompareAndSet **out, struct err *err)
{
	bool due;

	*out = NULL;
	if (config->initial_entries == NULL)
		return CODE_OK;
	TRY(is_due(config, may_create_state, arena, &due, err));
	if (due && read_writes(config, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, KEY);
	return CODE_OK;
}

enum code initial_entries_check(struct preflight *preflight, struct err *err)
{
	const struct config *config = preflight->config;
	Pb__CompareAndSet *writes;
	bool due;

	if (config->initial_entries == NULL || preflight_is_migration(preflight))
		return CODE_OK;
	/* This user may be unable to read the data directory. The files are then checked in any case. */
	if (is_due(config, true, preflight->arena, &due, NULL) == CODE_OK && !due)
		return CODE_OK;
	if (!preflight_is_hidden(preflight, config->initial_entries) &&
	    read_writes(config, preflight->arena, &writes, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, KEY);
	return CODE_OK;
}

/* --- writing --- */

static enum code remove_marker(const struct config *config, struct arena *arena, struct err *err)
{
	const char *path = marker_path(config, arena);

	if (unlink(path) != 0 ? errno == ENOENT : file_sync_parent(path))
		return CODE_OK;
	return err_errno(err, CODE_INTERNAL, errno, "remove", path);
}

enum code initial_entries_mark(const struct config *config, const Pb__CompareAndSet *writes, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	return writes != NULL ? file_mark(marker_path(config, arena), err) : remove_marker(config, arena, err);
}

static enum code propose_writes(struct server *server, Pb__CompareAndSet *writes, struct arena *arena, struct err *err)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__Outcome *outcome;

	command.caller = KEY;
	command.author = (Pb__Author *)AUTHOR_CLUSTER(KEY);
	command.request_id = (ProtobufCBinaryData){ strlen(SET), (uint8_t *)SET };
	command.kind_case = PB__COMMAND__KIND_COMPARE_AND_SET;
	command.compare_and_set = writes;
	if (propose(server->replica, &command, clock_mono_ms() + PROPOSE_MS, arena, &outcome, err) != CODE_OK)
		return err_wrap(err, err->code, "cannot write " KEY "; the next start tries again");
	/* The files were checked, so only a client of another member can have written in between. Its change stays. */
	if (outcome->code != CODE_OK || (outcome->compared != NULL && outcome->compared->n_problems > 0))
		log_error("Skipped the initial entries, because they conflict with the state; run `" NAME
			  " diff -set " SET "` with the files",
			  SUBSYSTEM, KV("path", server->config->initial_entries));
	else
		log_info("Created the initial entries", SUBSYSTEM, KV("path", server->config->initial_entries),
			 KV_NUM("count", writes->n_writes));
	return CODE_OK;
}

enum code initial_entries_write(struct server *server, Pb__CompareAndSet *writes, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct membership membership;

	if (writes == NULL)
		return CODE_OK;
	TRY(membership_peek(server->config->data_dir, arena, &membership, err));
	fault_at("initial.before_write");
	if (membership.is_first_member) /* a pod learns only after the marker whether it bootstraps or joins */
		TRY(propose_writes(server, writes, arena, err));
	fault_at("initial.after_write");
	return remove_marker(server->config, arena, err);
}
