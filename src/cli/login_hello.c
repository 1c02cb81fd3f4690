/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/login_hello.h"

#include "base/gotime.h"
#include "base/id.h"
#include "base/rand.h"
#include "base/reason.h"
#include "cli/print.h"
#include "proto/pb.h"

#define NEW_TOKEN "create a new token with `" NAME " login token` on a server"

static enum code ask(const struct client_options *options, const Pb__LoginHelloRequest *request, struct arena *arena,
		     Pb__LoginHello **out, struct err *err)
{
	/* No client certificate, and no SPIFFE ID: the proof decides whether this is the right server. */
	const struct client_options unverified = { .tcp = options->tcp,
						   .login = options->login,
						   .connect_timeout_ms = options->connect_timeout_ms };
	OWN_STRUCT(client) client = NULL;
	enum code rc;

	TRY(client_open(&unverified, &client, err));
	client_timeout(client, options->connect_timeout_ms);
	rc = client_rpc(client, RPC(LoginHello, request, out), arena, err);
	if (rc == CODE_UNAVAILABLE && client_trailer(client, "grpc-status") != NULL)
		err_reason(err, REASON_LOGIN_UNCHECKED);
	return rc;
}

/* The cluster forgets a login some time after it has expired. */
static enum code refuse_unknown(const struct context *context, bool with_token, const char *address, struct err *err)
{
	char time[GO_TIME_MAX];

	if (with_token)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the server at %s does not know this login token: the token expired long ago, or the "
			       "address belongs to another cluster; " NEW_TOKEN,
			       address);
	if (context_has_expired(context))
		return err_set(err, CODE_PERMISSION_DENIED, "the login of context '%s' expired at %s; " NEW_TOKEN,
			       context->name, go_time_rfc3339(context->expires_at, time));
	return err_set(err, CODE_PERMISSION_DENIED,
		       "the server at %s does not know the login of context '%s': the cluster was rebuilt from a "
		       "backup, or the address now belongs to another cluster; " NEW_TOKEN,
		       address, context->name);
}

/* Nothing in an error is authenticated, so the server's text is shown only where it just causes a retry. */
static enum code explain(const struct context *context, bool with_token, const char *address, enum code rc,
			 struct err *err)
{
	switch (rc) {
	case CODE_NOT_FOUND:
		return refuse_unknown(context, with_token, address, err);
	case CODE_UNIMPLEMENTED:
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the server at %s does not support logins: it is SPIRE's server, or is more than one "
			       "release older than this program",
			       address);
	case CODE_UNAVAILABLE:
	case CODE_DEADLINE_EXCEEDED:
		return rc;
	default:
		return err_wrap(err, CODE_UNAVAILABLE, "cannot verify the server at %s", address);
	}
}

enum code login_hello(const struct context *context, const uint8_t *token_key, struct client_options *options,
		      struct arena *arena, const Pb__LoginFacts **out, struct err *err)
{
	const struct span key = { token_key != NULL ? token_key : context->proof_key, LOGIN_KEY_LEN };
	Pb__LoginHelloRequest request = PB__LOGIN_HELLO_REQUEST__INIT;
	uint8_t nonce[LOGIN_NONCE_LEN], proof[LOGIN_KEY_LEN];
	Pb__LoginHello *hello;
	Pb__LoginFacts *facts;
	struct span *roots;
	enum code rc;

	rand_bytes(nonce, sizeof nonce);
	login_prove(LOGIN_CLIENT, key.data, nonce, (struct span){ 0 }, proof);
	request.id = context->login_id;
	request.with_token = token_key != NULL;
	request.nonce = (ProtobufCBinaryData){ sizeof nonce, nonce };
	request.proof = (ProtobufCBinaryData){ sizeof proof, proof };
	rc = ask(options, &request, arena, &hello, err);
	if (rc != CODE_OK)
		return explain(context, request.with_token, options->tcp, rc, err);
	if (!login_is_proven(LOGIN_SERVER, key, pb_span(request.nonce), pb_span(hello->facts), pb_span(hello->proof)) ||
	    pb_parse(&pb__login_facts__descriptor, pb_span(hello->facts), arena, (void **)&facts, err) != CODE_OK)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the server at %s cannot prove that it belongs to this login's cluster, so nothing was "
			       "sent to it; check the address, and whether a proxy intercepts TLS",
			       options->tcp);
	if (facts->refusal[0] != '\0')
		return err_set(err, CODE_UNAUTHENTICATED, "%s", printable(facts->refusal));
	if (facts->n_roots == 0) /* no roots would turn verification off */
		return err_set(err, CODE_UNAVAILABLE, "the server at %s has no trust bundle yet", options->tcp);
	roots = arena_alloc(arena, facts->n_roots * sizeof *roots);
	for (size_t i = 0; i < facts->n_roots; i++)
		roots[i] = pb_span(facts->roots[i]);
	options->roots = roots;
	options->n_roots = facts->n_roots;
	options->server_id = id_of_server(context->trust_domain, arena);
	*out = facts;
	return CODE_OK;
}
