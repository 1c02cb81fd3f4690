/* SPDX-License-Identifier: Apache-2.0 */
/* How `enroll` obtains the agent's identity. It attests with the agent's own code, but into a staging directory below
 * data_dir. A token that the servers reject therefore changes nothing, and an agent that is running keeps running.
 *
 * A token works only once. The staged files are copied, not moved, and are removed last, so that the next run can
 * finish the job after a crash at any point. */
#include "agent/commands/enroll.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/file_access.h"
#include "base/limits.h"
#include "base/path.h"
#include "base/reason.h"
#include "setup/waiter.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <string.h>
#include <unistd.h>

/* Behind a load balancer, the next attempt may reach a server that still has a pinned CA. */
enum { UNVERIFIED_ATTEMPTS = 5, ATTEMPT_MS = 20 * 1000 };

static const char *staged(const struct enrollment *e, const char *name)
{
	return path_join(e->setup.arena, path_join(e->setup.arena, e->config.data_dir, "enrollment"), name);
}

bool enroll_is_own(const struct enrollment *e, struct stored_identity identity)
{
	return identity.spiffe_id != NULL && strcmp(identity.spiffe_id, e->agent_id) == 0;
}

void enroll_remove_staged(const struct enrollment *e)
{
	/* Root may be running this in a data directory of another user, who could plant a link. */
	int fd = e->setup.dry_run ? -1 : open(staged(e, NULL), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	DIR *directory = fd < 0 ? NULL : fdopendir(fd);

	if (directory == NULL)
		return;
	for (const struct dirent *entry; (entry = readdir(directory)) != NULL;)
		unlinkat(dirfd(directory), entry->d_name, 0);
	closedir(directory);
	rmdir(staged(e, NULL));
}

static const char *address_list(const struct enrollment *e)
{
	const struct strings *addresses = &e->config.agent->addresses;
	OWN_BUF list = { 0 };

	for (size_t i = 0; i < addresses->n; i++)
		buf_printf(&list, "%s%s", i > 0 ? ", " : "", addresses->items[i]);
	return arena_strdup(e->setup.arena, buf_text(&list));
}

/* --- verifying the servers --- */

static enum code await_verified_server(const struct enrollment *e, struct err *err)
{
	int64_t attempt_ms = e->timeout_ms > 0 && e->timeout_ms < ATTEMPT_MS ? e->timeout_ms : ATTEMPT_MS;
	WAITER(waiter, "a server", e->timeout_ms);
	struct err why = { 0 };
	int unverified = 0;

	while (agent_verify_servers(&e->config, &e->token, attempt_ms, &why) != CODE_OK) {
		if (agent_error_is_final(&why))
			return err_set(err, why.code, "%s", printable(why.text));
		if (why.reason == REASON_UNVERIFIED && ++unverified == UNVERIFIED_ATTEMPTS)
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
	enum code rc = await_verified_server(e, err);

	if (rc == CODE_OK)
		setup_say(&e->setup, "Verified a server of trust domain %s (addresses: %s)", e->token.trust_domain,
			  address_list(e));
	else if (rc == CODE_DEADLINE_EXCEEDED)
		err_wrap(err, rc,
			 "the token was not used; check that this machine can reach %s, and run the command again",
			 address_list(e));
	if (rc != CODE_OK && e->config_text == NULL)
		err_wrap(err, rc, "with server_address from %s", e->config_path);
	return rc;
}

/* --- attesting --- */

static enum code attest(const struct enrollment *e, struct err *err)
{
	struct config_agent agent = *e->config.agent;
	struct config config = e->config;
	WAITER(waiter, "the servers to attest the agent", e->timeout_ms);
	struct err why = { 0 };

	config.agent = &agent;
	config.data_dir = staged(e, NULL);
	agent.keys_path = staged(e, "keys.json");
	agent.join_token = e->token_text;
	agent.join_token_file = NULL;
	while (agent_attest_once(&config, &why) != CODE_OK) {
		if (agent_error_is_final(&why))
			return err_set(err, why.code,
				       "the agent could not attest: %s; a token works only once, so " ENROLL_NEW_TOKEN,
				       printable(why.text));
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

static enum code make_directories(const struct enrollment *e, struct err *err)
{
	const struct config_agent *agent = e->config.agent;
	struct arena *arena = e->setup.arena;

	if (e->config_text != NULL)
		TRY(make_directory(path_join(arena, e->config_path, ".."), 0755, err));
	if (agent->join_token_file != NULL && !agent->join_token_is_pipe)
		TRY(make_directory(path_join(arena, agent->join_token_file, ".."), 0755, err));
	TRY(make_directory(path_join(arena, agent->keys_path, ".."), 0750, err));
	TRY(make_directory(e->config.data_dir, 0750, err));
	enroll_remove_staged(e);
	return make_directory(staged(e, NULL), 0700, err);
}

enum code enroll_stage_identity(const struct enrollment *e, struct err *err)
{
	struct stored_identity earlier = agent_stored_identity(staged(e, NULL), staged(e, "keys.json"), e->setup.arena);

	if (enroll_is_own(e, earlier) && earlier.expires_s > clock_wall_s()) {
		setup_say(&e->setup, "Continuing an interrupted enrollment");
		return CODE_OK;
	}
	TRY(enrollment_token_check(&e->token, e->config.trust_domain, clock_wall_s(), err));
	TRY(verify_servers(e, err));
	if (e->setup.dry_run) {
		setup_say(&e->setup, "Would attest, which uses up the token");
		return CODE_OK;
	}
	TRY(make_directories(e, err));
	if (attest(e, err) != CODE_OK) {
		enroll_remove_staged(e);
		return err->code;
	}
	setup_say(&e->setup, "Attested the agent");
	return CODE_OK;
}

/* --- installing --- */

static enum code install_file(const struct enrollment *e, const char *name, const char *path, struct err *err)
{
	int directory = open(staged(e, NULL), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	int fd = directory < 0 ? -1 : openat(directory, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	OWN_BUF data = { 0 };
	enum code rc;

	if (fd < 0 || !file_read_fd(fd, LIMIT_INPUT, &data))
		rc = err_errno(err, CODE_UNAVAILABLE, errno, "read", staged(e, name));
	else
		rc = file_replace(path, buf_span(&data), "enroll", err);
	if (data.len > 0)
		OPENSSL_cleanse(data.data, data.len);
	if (fd >= 0)
		close(fd);
	if (directory >= 0)
		close(directory);
	return rc;
}

enum code enroll_install_identity(const struct enrollment *e, struct err *err)
{
	const char *data_dir = e->config.data_dir;

	if (!e->setup.dry_run) {
		TRY(install_file(e, "keys.json", e->config.agent->keys_path, err));
		TRY(install_file(e, AGENT_DATA_FILE, path_join(e->setup.arena, data_dir, AGENT_DATA_FILE), err));
	}
	setup_say(&e->setup, "%s the agent's SVID and the trust bundle in %s",
		  e->setup.dry_run ? "Would store" : "Stored", data_dir);
	return CODE_OK;
}
