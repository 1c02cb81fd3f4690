/* SPDX-License-Identifier: Apache-2.0 */
/* How `enroll` obtains the agent's identity. It attests with the agent's own code, but into a staging directory below
 * data_dir. A token that the servers reject therefore changes nothing, and an agent that is running keeps running.
 *
 * A token works only once. The staged files are copied, not moved, and are removed last, so that the next run can
 * finish the job after a crash at any point.
 *
 * Root may be working in the data directory of another user, who can plant symbolic links there. So the staging
 * directory belongs to the user of the command, and is accessed only through its descriptor. */
#include "agent/commands/enroll.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/limits.h"
#include "base/path.h"
#include "base/string_list.h"
#include "cli/interrupt.h"
#include "setup/waiter.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* A server needs a moment to replace a certificate from a CA that was just tainted. And behind a load balancer, the
 * next attempt may reach a server that still has a pinned CA. */
enum { UNVERIFIED_MS = 10 * 1000, ATTEMPT_MS = 20 * 1000 };

static const char *staging_path(const struct enrollment *e)
{
	return path_join(e->setup.arena, e->config.data_dir, "enrollment");
}

static int open_staging(const struct enrollment *e)
{
	return open(staging_path(e), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* Sets e->staging, unless there is no staging directory. The descriptor stays open until the process exits. */
static enum code find_staging(struct enrollment *e, struct err *err)
{
	int fd = open_staging(e);
	struct stat st;

	if (fd < 0 && lstat(staging_path(e), &st) != 0)
		return CODE_OK;
	if (fd < 0 || fstat(fd, &st) != 0 || st.st_uid != geteuid() || (st.st_mode & 022) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s is not a private directory of the current user; remove it, and " ENROLL_AGAIN,
			       staging_path(e));
	e->staging = arena_printf(e->setup.arena, "/proc/self/fd/%d", fd);
	return CODE_OK;
}

static const char *staged(const struct enrollment *e, const char *name)
{
	return path_join(e->setup.arena, e->staging, name);
}

/* `usual_ms`, or -timeout if that is shorter. */
static int64_t within_timeout(const struct enrollment *e, int64_t usual_ms)
{
	return e->timeout_ms > 0 && e->timeout_ms < usual_ms ? e->timeout_ms : usual_ms;
}

bool enroll_is_own(const struct enrollment *e, struct stored_identity identity)
{
	return identity.spiffe_id != NULL && strcmp(identity.spiffe_id, e->agent_id) == 0;
}

void enroll_remove_staged(const struct enrollment *e)
{
	int fd = e->setup.dry_run ? -1 : open_staging(e);
	DIR *directory = fd < 0 ? NULL : fdopendir(fd);

	if (directory == NULL)
		return;
	for (const struct dirent *entry; (entry = readdir(directory)) != NULL;)
		unlinkat(dirfd(directory), entry->d_name, 0);
	closedir(directory);
	rmdir(staging_path(e));
}

static const char *address_list(const struct enrollment *e)
{
	const struct strings *addresses = &e->config.agent->addresses;

	return strings_join(e->setup.arena, addresses->items, addresses->n, ", ");
}

/* --- verifying the servers --- */

/* *reason is that of the last attempt. */
static enum code await_verified_server(const struct enrollment *e, int *reason, struct err *err)
{
	WAITER(waiter, "a server", e->timeout_ms);
	struct err why = { 0 };

	while (agent_verify_servers(&e->config, &e->token, within_timeout(e, ATTEMPT_MS), &why) != CODE_OK) {
		*reason = why.reason;
		if (agent_error_is_final(&why) || (why.reason == REASON_OTHER_SERVER &&
						   waiter_elapsed_ms(&waiter) >= within_timeout(e, UNVERIFIED_MS)))
			return err_set(err, why.code, "%s", printable(why.text));
		if (why.reason == REASON_UNVERIFIED && waiter_elapsed_ms(&waiter) >= within_timeout(e, UNVERIFIED_MS))
			return err_set(err, CODE_FAILED_PRECONDITION,
				       "no server has a valid certificate from a CA that the token pins; check this "
				       "machine's clock, or " ENROLL_NEW_TOKEN ": %s",
				       printable(why.text));
		TRY(waiter_pause(&waiter, printable(why.text), err));
	}
	return CODE_OK;
}

static enum code verify_servers(const struct enrollment *e, struct err *err)
{
	int reason = 0;
	enum code rc = await_verified_server(e, &reason, err);

	if (rc == CODE_OK)
		setup_say(&e->setup, "Verified a server of trust domain %s (addresses: %s)", e->token.trust_domain,
			  address_list(e));
	else if (rc == CODE_DEADLINE_EXCEEDED && reason_is_after_dial(reason))
		err_set(err, rc, "%s; correct that, and " ENROLL_AGAIN, arena_strdup(e->setup.arena, err->text));
	else if (rc == CODE_DEADLINE_EXCEEDED)
		err_set(err, rc,
			"%s; check that a server is running and that no firewall blocks %s, and " ENROLL_AGAIN
			". Behind NAT, get a token with `" NAME " agent token -address HOST:PORT`",
			arena_strdup(e->setup.arena, err->text), address_list(e));
	if (rc != CODE_OK && e->config_text == NULL)
		err_wrap(err, rc, "with server_address from %s", e->config_path);
	return rc;
}

/* --- attesting --- */

/* The servers use SPIRE's texts, which have no remedy. */
static const char *remedy_for(const struct enrollment *e, int reason)
{
	if (reason == REASON_TOKEN_USED)
		return "; a token works only once, so " ENROLL_NEW_TOKEN;
	if (reason == REASON_TOKEN_EXPIRED)
		return "; " ENROLL_NEW_TOKEN;
	if (reason == REASON_FILE_ACCESS)
		return arena_printf(e->setup.arena, "; check the file system of %s", e->config.data_dir);
	return "";
}

static enum code attest(const struct enrollment *e, struct err *err)
{
	struct config_agent agent = *e->config.agent;
	struct config config = e->config;
	WAITER(waiter, "the servers to attest the agent", e->timeout_ms);
	struct err why = { 0 };

	config.agent = &agent;
	config.data_dir = e->staging;
	agent.keys_path = staged(e, "keys.json");
	agent.join_token = e->token_text;
	agent.join_token_file = NULL;
	while (agent_attest_once(&config, &why) != CODE_OK) {
		if (agent_error_is_final(&why))
			return err_because(err, why.code, why.reason, "the agent could not attest: %s%s",
					   printable(why.text), remedy_for(e, why.reason));
		TRY(waiter_pause(&waiter, printable(why.text), err));
	}
	return CODE_OK;
}

/* Finds out before the token is spent whether its result can be stored. */
static enum code make_directory(const char *path, mode_t mode, struct err *err)
{
	TRY(file_make_folders(path, mode, err));
	if (access(path, W_OK) != 0)
		return file_access_error(err, CODE_PERMISSION_DENIED, errno, "write to", path);
	return CODE_OK;
}

/* Only the staged key can repeat an attestation whose response was lost. */
static bool has_pending_key(const struct enrollment *e)
{
	return e->staging != NULL && access(staged(e, AGENT_PENDING_FILE), F_OK) == 0 &&
	       access(staged(e, AGENT_DATA_FILE), F_OK) != 0;
}

static enum code make_directories(struct enrollment *e, struct err *err)
{
	const struct config_agent *agent = e->config.agent;
	struct arena *arena = e->setup.arena;

	if (e->config_text != NULL)
		TRY(make_directory(path_join(arena, e->config_path, ".."), 0755, err));
	if (agent->join_token_file != NULL && !agent->join_token_is_pipe)
		TRY(make_directory(path_join(arena, agent->join_token_file, ".."), 0755, err));
	TRY(make_directory(path_join(arena, agent->keys_path, ".."), 0750, err));
	TRY(make_directory(e->config.data_dir, 0750, err));
	if (has_pending_key(e))
		return CODE_OK;
	enroll_remove_staged(e);
	if (mkdir(staging_path(e), 0700) != 0 || !file_sync_parent(staging_path(e)))
		return file_access_error(err, CODE_INTERNAL, errno, "mkdir", staging_path(e));
	e->staging = NULL;
	TRY(find_staging(e, err));
	return e->staging != NULL ? CODE_OK : err_errno(err, CODE_INTERNAL, ENOENT, "open", staging_path(e));
}

static bool has_staged_identity(const struct enrollment *e)
{
	struct stored_identity earlier = agent_stored_identity(e->staging, staged(e, "keys.json"), e->setup.arena);

	return enroll_is_own(e, earlier) && earlier.expires_s > clock_wall_s();
}

enum code enroll_stage_identity(struct enrollment *e, struct err *err)
{
	/* A server's key file has the same name, and the installation replaces the whole file. */
	if (agent_check_key_file(e->config.agent->keys_path, err) != CODE_OK)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "%s; give the agent a directory of its own, or remove the file if nothing needs it, "
			       "and " ENROLL_AGAIN,
			       arena_strdup(e->setup.arena, err->text));
	TRY(find_staging(e, err));
	if (e->staging != NULL && has_staged_identity(e)) {
		setup_say(&e->setup, "Continuing an interrupted enrollment");
		return CODE_OK;
	}
	TRY(enrollment_token_check(&e->token, e->config.trust_domain, has_pending_key(e) ? 0 : clock_wall_s(), err));
	TRY(verify_servers(e, err));
	if (e->setup.dry_run) {
		setup_say(&e->setup, "Would attest, which uses up the token");
		return CODE_OK;
	}
	interrupt_defer(); /* the answer to a spent token must be stored */
	TRY(make_directories(e, err));
	if (attest(e, err) != CODE_OK) {
		if (has_pending_key(e) && (!agent_error_is_final(err) || err->reason == REASON_FILE_ACCESS))
			return err_set(err, err->code, "%s; run this command again with the same token",
				       arena_strdup(e->setup.arena, err->text));
		enroll_remove_staged(e);
		return err->code;
	}
	setup_say(&e->setup, "Attested the agent");
	return CODE_OK;
}

/* --- installing --- */

static enum code install_file(const struct enrollment *e, const char *name, const char *path, struct err *err)
{
	int fd = open(staged(e, name), O_RDONLY | O_CLOEXEC);
	OWN_BUF data = { 0 };
	enum code rc;

	if (fd < 0 || !file_read_fd(fd, LIMIT_INPUT, &data))
		rc = err_errno(err, CODE_UNAVAILABLE, errno, "read", path_join(e->setup.arena, staging_path(e), name));
	else
		rc = file_replace(path, buf_span(&data), "enroll", err);
	if (data.len > 0)
		OPENSSL_cleanse(data.data, data.len);
	if (fd >= 0)
		close(fd);
	return rc;
}

enum code enroll_install_identity(const struct enrollment *e, struct err *err)
{
	const char *data_dir = e->config.data_dir;

	if (!e->setup.dry_run) {
		unlink(path_join(e->setup.arena, data_dir, AGENT_MEMBERS_FILE)); /* they may be another cluster's */
		TRY(install_file(e, "keys.json", e->config.agent->keys_path, err));
		TRY(install_file(e, AGENT_DATA_FILE, path_join(e->setup.arena, data_dir, AGENT_DATA_FILE), err));
	}
	setup_say(&e->setup, "%s the agent's SVID and the trust bundle in %s",
		  e->setup.dry_run ? "Would store" : "Stored", data_dir);
	return CODE_OK;
}
