/* SPDX-License-Identifier: Apache-2.0 */
/* The TLS handshakes of all ports. An input that begins like DER is a client's certificate chain. Any other input is
 * the TLS records of a client, for a server that also answers ACME challenges and plain HTTP.
 *
 * A chain goes to the verifiers of the API port, the peer port and the metrics endpoints. A refusal has a reason, and
 * only the key of the samples gets an identity. */
#include "api/auth/auth.h"
#include "ca/chain.h"
#include "ca/svid.h"
#include "fuzz/input.h"
#include "fuzz/keys.h"
#include "fuzz/login.h"
#include "lib/pki.h"
#include "net/tls.h"
#include "raft/link/peer_key.h"

#include <openssl/err.h>

static struct harness *server;
static struct certs roots;
static struct buf root_der;
static struct peer_key *own_key;
static struct tls_context *context;

static void check_verdict(enum code rc, X509 *leaf, struct err *err)
{
	uint8_t hash[LOGIN_KEY_LEN];

	if (rc != CODE_OK)
		assert(err->text[0] != '\0');
	else if (login_key_hash(X509_get0_pubkey(leaf), hash, NULL) != CODE_OK ||
		 memcmp(hash, CLIENT_KEY_HASH, sizeof hash) != 0)
		abort();
	err->text[0] = '\0';
}

static enum code verify(void *ctx __attribute__((unused)), X509 *leaf, STACK_OF(X509) * chain, struct err *err)
{
	const struct strings admins = { (const char *[]){ "spiffe://other.org/admin" }, 1 };
	const struct span root = buf_span(&root_der);
	OWN_STRUCT(arena) arena = arena_new();
	struct pin pins[PEER_PINS_MAX];
	struct auth_peer peer = { 0 };
	size_t n_pins;

	check_verdict(auth_verify_client(server->api, &admins, leaf, chain, NULL, arena, &peer, err), leaf, err);
	if (peer.deferred != NULL && auth_verify_deferred(server->api, &peer, err) != CODE_OK)
		abort();
	check_verdict(svid_verify(&(struct svid_trust){ .roots = &root, .n_roots = 1 }, leaf, chain, err), leaf, err);
	if (chain_verify_presented(leaf, chain, &roots, err) != CODE_OK)
		assert(err->text[0] != '\0');
	if (peer_pins_of(leaf, pins, &n_pins, err) == CODE_OK && n_pins > 1)
		assert(memcmp(pins[0].bytes, CLIENT_KEY_HASH, PIN_LEN) == 0);
	return CODE_OK;
}

/* Decodes the certificates as libssl does. */
static void present_chain(const uint8_t *at, const uint8_t *end)
{
	STACK_OF(X509) *chain = sk_X509_new_null();
	struct err err = { 0 };

	while (at < end) {
		OWN(X509) cert = X509_new();

		if (d2i_X509(&cert, &at, end - at) == NULL)
			break;
		sk_X509_push(chain, TAKE(cert));
	}
	ERR_clear_error();
	if (sk_X509_num(chain) > 0)
		verify(NULL, sk_X509_value(chain, 0), chain, &err);
	sk_X509_pop_free(chain, X509_free);
}

/* Recorded bytes cannot complete a handshake, because the server's random values are new. */
static void send_records(const uint8_t *data, size_t size)
{
	OWN_BUF wire = { 0 };
	OWN_STRUCT(tls) tls = NULL;
	struct err err = { 0 };

	CHECK_CODE(tls_new(context, NULL, &wire, &tls, &err), CODE_OK);
	tls_input(tls, data, size);
	if (tls_handshake(tls, &err) == TLS_OK)
		abort();
}

/* --- the server --- */

static void add_root(void)
{
	Pb__X509Certificate cert = PB__X509_CERTIFICATE__INIT, *certs[] = { &cert };
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	pki_der(&root_der, roots.list[0]);
	cert.asn1 = pb_bytes(buf_span(&root_der));
	append.trust_domain = "example.org";
	append.x509_authorities = certs;
	append.n_x509_authorities = 1;
	command.kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
	command.bundle_append = &append;
	must_apply(server, &command);
}

static void add_agent(void)
{
	Pb__AgentAttest attest = PB__AGENT_ATTEST__INIT;
	Pb__AgentSvid svid = PB__AGENT_SVID__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	svid.serial = AGENT_SERIAL;
	svid.not_after = NOT_AFTER_S;
	attest.id = "spiffe://example.org/spire/agent/a";
	attest.attestation_type = "join_token";
	attest.svid = &svid;
	command.kind_case = PB__COMMAND__KIND_AGENT_ATTEST;
	command.agent_attest = &attest;
	must_apply(server, &command);
}

static void redeem_login(void)
{
	Pb__LoginRedeem redeem = PB__LOGIN_REDEEM__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	redeem.id = LOGIN_ID;
	redeem.key_hash = redeem.proof_key = (ProtobufCBinaryData){ LOGIN_KEY_LEN, (uint8_t *)CLIENT_KEY_HASH };
	command.kind_case = PB__COMMAND__KIND_LOGIN_REDEEM;
	command.login_redeem = &redeem;
	must_apply(server, &command);
}

static struct identity *own_identity(void *ctx __attribute__((unused)))
{
	return identity_ref(peer_key_identity(own_key));
}

static void close_server(void)
{
	tls_context_free(context);
	harness_close(server);
}

static void open_server(void)
{
	const struct tls_options options = {
		.also_http11 = true, .identity = own_identity, .acme = own_identity, .verify = verify
	};
	struct err err = { 0 };

	CHECK_CODE(log_open(&(struct log_options){ .level = LOG_INFO, .file = "/dev/null" }, &err), CODE_OK);
	server = harness_open();
	harness_authorities(server);
	CHECK_CODE(certs_read(input_text(ROOT_CA), "ROOT_CA", &roots, &err), CODE_OK);
	add_root();
	add_agent();
	add_login(server);
	redeem_login();
	CHECK_CODE(peer_key_open(arena_printf(server->arena, "%s/key", test_dir()), &own_key, NULL, &err), CODE_OK);
	CHECK_CODE(tls_context_new(&options, &context, &err), CODE_OK);
	atexit(close_server);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (server == NULL)
		open_server();
	if (size > 0 && data[0] == 0x30)
		present_chain(data, data + size);
	else
		send_records(data, size);
	return 0;
}
