/* SPDX-License-Identifier: Apache-2.0 */
/* Follows the Workload API. Only a denial withdraws an identity; after any other failure the files stay as they are. */
#include "agent/commands/ask.h"
#include "agent/files/files.h"
#include "base/clock.h"
#include "base/id.h"
#include "base/log.h"
#include "base/secret.h"
#include "bundle/jws.h"
#include "ca/x509.h"
#include "grpc/workload.h"
#include "proto/holding_key.h"

#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/param.h>

enum {
	ANSWER_MS = 30 * 1000,
	TOKEN_PAUSE_MIN_MS = 500,
	TOKEN_LIFETIME_MAX_S = 86400, /* a token that is valid for longer is checked as often as this one */
};

/* Each call has its own connection, because the agent's socket may appear at either of its usual paths. */
struct agent_call {
	struct channel *channel;
	struct channel_stream *stream;
};

static void end_call(struct agent_call *call)
{
	channel_stream_free(call->stream);
	channel_free(call->channel);
}
#define OWN_CALL __attribute__((cleanup(end_call))) struct agent_call

static struct header *choice_header(const struct files *files, struct arena *arena)
{
	const struct svid_choice *choice = &files->options->choice;
	const char *domain = strstr(choice->spiffe_id, "://");
	const char *name = choice->hint[0] != '\0' ? choice->hint
			   : domain != NULL        ? strchrnul(domain + 3, '/')
						   : choice->spiffe_id;
	const struct header header = { NULL, METADATA_CHOICE, arena_printf(arena, "%" PRIx64, holding_hash(name)) };

	return name[0] != '\0' ? arena_memdup(arena, &header, sizeof header) : NULL;
}

/* Starts the call if necessary, and waits for its next response. */
static enum code receive(struct files *files, struct agent_call *call, struct rpc rpc, int64_t deadline_ms,
			 struct arena *arena, struct err *err)
{
	void *reply;

	if (call->stream == NULL) {
		const struct channel_options options = { .unix_path = ask_trusted_socket(files->cli) };
		struct header metadata = { choice_header(files, arena), METADATA_EMPTY_BUNDLES, "true" };

		TRY(channel_new(&options, &call->channel, err));
		call->stream = workload_call(call->channel, rpc.method, rpc.request, &metadata, 0);
		deadline_ms = clock_mono_ms() + ANSWER_MS;
	}
	TRY(channel_stream_wait(call->stream, deadline_ms, err));
	TRY(channel_stream_recv(call->stream, rpc.reply_type, arena, &reply, err));
	if (reply == NULL)
		return err_set(err, CODE_UNAVAILABLE, "the agent ended the call");
	rpc_set_reply(rpc, reply);
	return CODE_OK;
}

enum code files_call(struct files *files, struct rpc rpc, struct arena *arena, struct err *err)
{
	OWN_CALL call = { 0 };

	return receive(files, &call, rpc, 0, arena, err);
}

static struct svid_choice chosen(struct files *files)
{
	return (struct svid_choice){ buf_text(&files->spiffe_id), buf_text(&files->hint) };
}

/* --- JWT-SVIDs --- */

static void set_token(struct token_file *token, const char *text)
{
	secret_done(&token->text);
	buf_puts(&token->text, text);
	token->is_known = true;
	wait_done(&token->files->wake_writer);
}

static void refresh_tokens(struct files *files)
{
	for (size_t i = 0; i < files->options->jwts.n; i++)
		wait_done(&files->tokens[i].wake);
}

static enum code fetch_token(struct token_file *token, int64_t *next_ms, struct err *err)
{
	struct files *files = token->files;
	OWN_STRUCT(arena) arena = arena_new();
	Pb__WorkloadJwtRequest request = PB__WORKLOAD_JWT_REQUEST__INIT;
	Pb__WorkloadJwtResponse *reply;
	const struct json *claims, *expiry, *issued;
	int64_t expires_s, issued_s, left_s;
	struct svid_choice choice;
	struct jws jws;

	request.audience = &token->audience;
	request.n_audience = 1;
	request.spiffe_id = buf_text(&files->spiffe_id);
	TRY(files_call(files, RPC(FetchJWTSVID, &request, &reply), arena, err));
	choice = chosen(files);
	if (svid_choose_jwt(&choice, reply, err) == CODE_NOT_FOUND) /* if several match, all have the right ID */
		return CODE_NOT_FOUND;
	TRY(jws_read(reply->svids[0]->svid, arena, &jws, err));
	TRY(jws_claims(&jws, arena, &claims, err));
	if ((expiry = json_get(claims, "exp")) == NULL || !json_int64(expiry, &expires_s) || expires_s < 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "the JWT-SVID has no valid expiry time");
	if ((issued = json_get(claims, "iat")) == NULL || !json_int64(issued, &issued_s) || issued_s < 0)
		issued_s = expires_s;
	/* The agent renews a token at about half of its lifetime, and the next request can be a sixth later. */
	token->overdue_s = expires_s - (expires_s - issued_s) / 5;
	if (!files->is_withdrawn)
		set_token(token, reply->svids[0]->svid);
	/* The agent may have returned a cached token, so the time that is left counts, not the lifetime. */
	left_s = expires_s - clock_wall_s();
	*next_ms = clock_mono_ms() + MAX(MIN(left_s, TOKEN_LIFETIME_MAX_S) * 1000 / 3, TOKEN_PAUSE_MIN_MS);
	return CODE_OK;
}

static void token_task(void *arg)
{
	struct token_file *token = arg;
	struct files *files = token->files;
	struct err err = { 0 };

	for (int64_t next_ms = INT64_MAX; files_wait(&token->wake, next_ms);) {
		enum code rc;

		next_ms = INT64_MAX;
		if (files->spiffe_id.len == 0 || files->is_withdrawn)
			continue;
		if ((rc = fetch_token(token, &next_ms, &err)) == CODE_OK) {
			files_recovered(files, &token->fetching);
			continue;
		}
		if (rc == CODE_PERMISSION_DENIED)
			set_token(token, "");
		(void)err_wrap(&err, rc, "%s", token->name);
		next_ms = files_failed(files, &token->fetching, "Failed to fetch a JWT-SVID; retrying", &err);
	}
}

/* A token whose key is revoked must be replaced long before it expires. The other tasks log the failures. */
static void jwt_bundles_task(void *arg)
{
	static const Pb__Empty request = PB__EMPTY__INIT;

	do {
		OWN_CALL call = { 0 };

		for (;;) {
			OWN_STRUCT(arena) arena = arena_new();
			Pb__WorkloadJwtBundles *reply;
			struct err err;

			if (receive(arg, &call, RPC(FetchJWTBundles, &request, &reply), INT64_MAX, arena, &err) !=
			    CODE_OK)
				break;
			refresh_tokens(arg);
		}
	} while (task_sleep(5000) == CODE_OK);
}

/* --- the X509-SVID and the bundles --- */

/* Bundles are never merged: a partner's CA could then sign for this trust domain. */
static enum code add_bundle(struct file_set *set, const char *id, const ProtobufCBinaryData *roots, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *trust_domain, *name;

	TRY(id_parse_td(id, arena, &trust_domain, err));
	name = arena_printf(arena, "%s" BUNDLE_SUFFIX, trust_domain);
	if (strlen(name) > NAME_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "the trust domain's name is too long for a file name");
	return file_set_find(set, name) != NULL ? CODE_OK : svid_add_pem(set, name, PUBLIC_MODE, NULL, roots, err);
}

/* The bundles come first, so that a reader never has a certificate without its root. */
static enum code lay_out(const struct files *files, const Pb__WorkloadX509SVIDResponse *reply, struct file_set *set,
			 struct err *err)
{
	const Pb__WorkloadX509SVID *svid = reply->svids[0];

	TRY(add_bundle(set, svid->spiffe_id, &svid->bundle, err));
	for (size_t i = 0; i < reply->n_federated_bundles; i++) {
		const Pb__WorkloadBundle *bundle = reply->federated_bundles[i];

		if (add_bundle(set, bundle->key, &bundle->value, err) != CODE_OK)
			log_warn("Skipping a federated bundle", KV("trust_domain_id", bundle->key),
				 KV("error", err->text));
	}
	if (files->options->split) {
		TRY(svid_add_pem(set, SPLIT_BUNDLE_FILE, PUBLIC_MODE, NULL, &svid->bundle, err));
		TRY(svid_add_pem(set, SPLIT_KEY_FILE, files->secret_mode, &svid->x509_svid_key, NULL, err));
		TRY(svid_add_pem(set, SPLIT_CHAIN_FILE, PUBLIC_MODE, NULL, &svid->x509_svid, err));
	}
	return svid_add_pem(set, CREDENTIALS_FILE, files->secret_mode, &svid->x509_svid_key, &svid->x509_svid, err);
}

/* Only the first choice can be ambiguous. After it, the SPIFFE ID changes only if -hint leads to another one. */
static enum code choose(struct files *files, Pb__WorkloadX509SVIDResponse *reply, struct err *err)
{
	struct svid_choice choice = chosen(files);
	bool is_first = files->spiffe_id.len == 0;
	size_t best = SIZE_MAX;
	Pb__WorkloadX509SVID *svid;

	if (is_first || files->options->choice.hint[0] != '\0') {
		enum code rc = svid_choose_x509(&files->options->choice, reply, err);

		if (rc == CODE_FAILED_PRECONDITION && is_first)
			files_stop(files, 1, err);
		return rc;
	}
	for (size_t i = reply->n_svids; i-- > 0;)
		if (strcmp(reply->svids[i]->spiffe_id, choice.spiffe_id) == 0 &&
		    (best == SIZE_MAX || strcmp(reply->svids[i]->hint, choice.hint) == 0))
			best = i;
	if (best == SIZE_MAX)
		return err_set(err, CODE_NOT_FOUND, "this process no longer has an SVID for %s", choice.spiffe_id);
	svid = reply->svids[best];
	reply->svids[best] = reply->svids[0];
	reply->svids[0] = svid;
	return CODE_OK;
}

/* Agents renew an SVID at about half of its lifetime. At overdue_s, three quarters have passed. */
static enum code accept_svid(struct files *files, Pb__WorkloadX509SVIDResponse *reply, struct err *err)
{
	OWN_STRUCT(own_svid) svid = NULL;
	OWN_FILE_SET set = { 0 };
	struct x509_facts leaf;

	TRY(choose(files, reply, err));
	TRY(workload_svid(reply->svids[0], NULL, &svid, err));
	TRY(x509_read(svid->chain[0], svid->arena, &leaf, err));
	TRY(lay_out(files, reply, &set, err));
	file_set_done(&files->x509);
	files->x509.first = TAKE(set.first);
	files->spiffe_id.len = files->hint.len = 0;
	buf_puts(&files->spiffe_id, svid->id);
	buf_puts(&files->hint, reply->svids[0]->hint);
	files->is_withdrawn = false;
	files->overdue_s = leaf.not_after_s - (leaf.not_after_s - leaf.not_before_s) / 4;
	wait_done(&files->wake_writer);
	refresh_tokens(files);
	return CODE_OK;
}

/* Writes only empty files, which also fit on a full disk. */
static void withdraw(struct files *files)
{
	files->is_withdrawn = true;
	file_set_done(&files->x509);
	file_set_add(&files->x509, CREDENTIALS_FILE, files->secret_mode, (struct span){ 0 });
	if (files->options->split) {
		file_set_add(&files->x509, SPLIT_KEY_FILE, files->secret_mode, (struct span){ 0 });
		file_set_add(&files->x509, SPLIT_CHAIN_FILE, PUBLIC_MODE, (struct span){ 0 });
	}
	for (size_t i = 0; i < files->options->jwts.n; i++)
		set_token(&files->tokens[i], "");
	wait_done(&files->wake_writer);
}

/* Returns when the stream fails. Silence is a failure once a renewal is overdue: the agent may be hung. */
static enum code follow_x509(struct files *files, struct err *err)
{
	static const Pb__WorkloadX509SVIDRequest request = PB__WORKLOAD_X509_SVIDREQUEST__INIT;
	OWN_CALL call = { 0 };

	for (;;) {
		OWN_STRUCT(arena) arena = arena_new();
		int64_t wait_ms = (files->overdue_s - clock_wall_s()) * 1000;
		Pb__WorkloadX509SVIDResponse *reply;
		enum code rc;

		TRY(receive(files, &call, RPC(FetchX509SVID, &request, &reply),
			    clock_mono_ms() + (wait_ms > 0 ? wait_ms : ANSWER_MS), arena, err));
		rc = accept_svid(files, reply, err);
		workload_wipe(reply);
		TRY(rc);
		files_recovered(files, &files->watching);
	}
}

static void x509_task(void *arg)
{
	struct files *files = arg;
	struct err err = { 0 };
	int64_t pause_ms;

	do {
		enum code rc = follow_x509(files, &err);
		bool is_denied = rc == CODE_PERMISSION_DENIED || rc == CODE_NOT_FOUND;
		const char *message = "The agent is unavailable; keeping the files and retrying";

		if (rc == CODE_PERMISSION_DENIED)
			(void)err_set(&err, rc, "%s. " ASK_REFUSAL_ADVICE, err.text);
		if (is_denied && !files->is_withdrawn) /* an earlier process may have left a key */
			withdraw(files);
		if (files->spiffe_id.len == 0) {
			message =
				is_denied ? "Waiting for an entry that matches this process" : "Waiting for the agent";
		} else if (is_denied) {
			message = "The identity was withdrawn; emptying the key and token files";
		} else if (!files->is_withdrawn && clock_wall_s() >= files->overdue_s) {
			message = "The X509-SVID is about to expire or has expired; check the agent and its servers";
		}
		pause_ms = files_failed(files, &files->watching, message, &err) - clock_mono_ms();
	} while (task_sleep(MAX(pause_ms, 0)) == CODE_OK);
}

bool files_watch(struct files *files, struct loop *loop)
{
	size_t n = files->options->jwts.n;

	for (size_t i = 0; i < n; i++)
		if (task_spawn(loop, "renew a JWT-SVID", token_task, &files->tokens[i]) == NULL)
			return false;
	return (n == 0 || task_spawn(loop, "watch the JWT bundles", jwt_bundles_task, files) != NULL) &&
	       task_spawn(loop, "watch the X509-SVID", x509_task, files) != NULL;
}
