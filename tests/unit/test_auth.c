/* SPDX-License-Identifier: Apache-2.0 */
/* Which certificates authenticate a client: by their chain, or by the record of an agent. */
#include "ca/chain.h"
#include "ca/crypto.h"
#include "ca/x509.h"
#include "lib/auth_fixture.h"
#include "raft/clocks.c"

#include <openssl/x509v3.h>

/* --- certificates --- */

struct issuer {
	EVP_PKEY *key;
	X509 *cert;
};

static void add_extension(X509 *cert, X509 *from, int nid, const char *value)
{
	X509V3_CTX ctx;
	X509_EXTENSION *extension;

	X509V3_set_ctx(&ctx, from, cert, NULL, NULL, 0);
	extension = X509V3_EXT_conf_nid(NULL, &ctx, nid, value);
	assert_non_null(extension);
	X509_add_ext(cert, extension, -1);
	X509_EXTENSION_free(extension);
}

struct recipe {
	const char *name; /* CN */
	const char *san;
	const char *basic;
	const char *usage;
	long from_s, to_s;  /* 0, 0: now for an hour */
	const char *serial; /* decimal */
};

/* A certificate of a new key, signed by `by`, or by itself. */
static struct issuer make(const struct recipe *recipe, const struct issuer *by)
{
	struct issuer out = { EVP_EC_gen("P-256"), X509_new() };
	X509_NAME *name = X509_get_subject_name(out.cert);
	BIGNUM *serial = NULL;

	BN_dec2bn(&serial, recipe->serial == NULL ? "4711" : recipe->serial);
	BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(out.cert));
	BN_free(serial);
	X509_set_version(out.cert, 2);
	X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC, (const uint8_t *)recipe->name, -1, -1, 0);
	X509_set_issuer_name(out.cert, by == NULL ? name : X509_get_subject_name(by->cert));
	X509_gmtime_adj(X509_getm_notBefore(out.cert), recipe->to_s == 0 ? -10 : recipe->from_s);
	X509_gmtime_adj(X509_getm_notAfter(out.cert), recipe->to_s == 0 ? 3600 : recipe->to_s);
	X509_set_pubkey(out.cert, out.key);
	if (recipe->san != NULL)
		add_extension(out.cert, out.cert, NID_subject_alt_name, recipe->san);
	if (recipe->basic != NULL)
		add_extension(out.cert, out.cert, NID_basic_constraints, recipe->basic);
	if (recipe->usage != NULL)
		add_extension(out.cert, out.cert, NID_key_usage, recipe->usage);
	assert_true(X509_sign(out.cert, by == NULL ? out.key : by->key, EVP_sha256()) > 0);
	return out;
}

static void done(struct issuer *issuer)
{
	EVP_PKEY_free(issuer->key);
	X509_free(issuer->cert);
}

/* These certificates are the bundle of `td` from now on. */
static void set_bundle(struct harness *h, const char *td, X509 *const *certs, size_t n, bool tainted)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__BundleSet what = PB__BUNDLE_SET__INIT;
	Pb__BundleAppend append = PB__BUNDLE_APPEND__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__X509Certificate items[4], *all[4];

	for (size_t i = 0; i < n; i++) {
		uint8_t *der = NULL;
		int len = i2d_X509(certs[i], &der);

		items[i] = (Pb__X509Certificate)PB__X509_CERTIFICATE__INIT;
		items[i].asn1 = (ProtobufCBinaryData){ (size_t)len, arena_memdup(h->arena, der, (size_t)len) };
		items[i].tainted = tainted;
		all[i] = &items[i];
		OPENSSL_free(der);
	}
	bundle.trust_domain = append.trust_domain = td;
	bundle.x509_authorities = append.x509_authorities = all;
	bundle.n_x509_authorities = append.n_x509_authorities = n;
	what.bundle = &bundle;
	if (strcmp(td, "example.org") == 0) {
		command.kind_case = PB__COMMAND__KIND_BUNDLE_APPEND;
		command.bundle_append = &append;
	} else {
		command.kind_case = PB__COMMAND__KIND_BUNDLE_SET;
		command.bundle_set = &what;
	}
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

struct handshake {
	X509 *leaf;
	STACK_OF(X509) * chain;
	struct auth_peer peer;
};

static enum code verify_on_loop(struct call *call, void *ctx)
{
	struct handshake *shake = ctx;

	return auth_verify_client(call->api, &call->server->config->admin_ids, shake->leaf, shake->chain, NULL,
				  call->arena, &shake->peer, call->err);
}

static enum code verify(struct harness *h, X509 *leaf, X509 *between, struct auth_peer *peer, struct err *err)
{
	struct handshake shake = { .leaf = leaf, .chain = sk_X509_new_null() };
	enum code rc;

	sk_X509_push(shake.chain, leaf); /* as OpenSSL hands it over */
	if (between != NULL)
		sk_X509_push(shake.chain, between);
	rc = harness_run(h, harness_local(), verify_on_loop, &shake, err);
	if (peer != NULL)
		*peer = shake.peer;
	sk_X509_free(shake.chain);
	return rc;
}

#define CA_USAGE "critical,keyCertSign,cRLSign"
#define LEAF_USAGE "critical,digitalSignature"
#if OPENSSL_VERSION_MAJOR >= 4
#define NOT_YET_VALID "x509: certificate is not yet valid or the system clock is incorrect"
#else
#define NOT_YET_VALID "x509: certificate is not yet valid"
#endif

static const struct recipe root_recipe = {
	"root", "URI:spiffe://example.org", "critical,CA:TRUE", CA_USAGE, 0, 0, NULL
};

static struct recipe leaf_recipe(const char *san)
{
	return (struct recipe){ "leaf", san, "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL };
}

TEST(a_member_signed_by_a_root_gets_in)
{
	struct harness *h = harness_open();
	struct issuer root = make(&root_recipe, NULL);
	struct recipe recipe = leaf_recipe("URI:" TD "/w");
	struct issuer leaf;
	struct auth_peer peer;
	struct err err = { 0 };

	recipe.serial = "730750818665451459101842416358141509827966271487"; /* 2^159 - 1: the longest of 20 octets */
	leaf = make(&recipe, &root);
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_NOT_FOUND); /* there is no bundle yet */
	set_bundle(h, "example.org", &root.cert, 1, false);
	CHECK_CODE(verify(h, leaf.cert, NULL, &peer, &err), CODE_OK);
	CHECK_STR(peer.id, TD "/w");
	CHECK_STR(peer.serial, recipe.serial);
	CHECK_NUM(peer.n_signers, 1);
	CHECK(!peer.bound); /* not one of our serial numbers */
	CHECK(peer.not_after_s - peer.not_before_s == 3610);
	CHECK(labs((long)(peer.not_before_s - clock_wall_s() + 10)) < 30);
	CHECK_CODE(verify(h, leaf.cert, NULL, &peer, &err), CODE_OK); /* from the cache */
	done(&leaf);
	done(&root);
	harness_close(h);
}

TEST(v13_what_is_valid_by_the_clusters_time_gets_in)
{
	struct recipe past = leaf_recipe("URI:" TD "/w"), coming = past;
	struct harness *h = harness_open();
	struct issuer root = make(&(struct recipe){ "root", "URI:spiffe://example.org", "critical,CA:TRUE", CA_USAGE, -1000, 1000, NULL }, NULL);
	struct issuer old, young;
	struct err err = { 0 };

	past.from_s = -200;
	past.to_s = -100;
	coming.from_s = 100;
	coming.to_s = 200;
	old = make(&past, &root);
	young = make(&coming, &root);
	set_bundle(h, "example.org", &root.cert, 1, false);
	CHECK_CODE(verify(h, old.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, "x509: certificate has expired");
	atomic_store(&h->server->replica->clocks->median_base_ms, clock_wall_ms() - clock_boot_ms() - 150 * 1000);
	CHECK_CODE(verify(h, old.cert, NULL, NULL, &err), CODE_OK);
	CHECK_CODE(verify(h, young.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	CHECK_STR(err.text, NOT_YET_VALID);
	atomic_store(&h->server->replica->clocks->median_base_ms, clock_wall_ms() - clock_boot_ms() + 150 * 1000);
	CHECK_CODE(verify(h, young.cert, NULL, NULL, &err), CODE_OK);
	done(&old);
	done(&young);
	done(&root);
	harness_close(h);
}

TEST(a_changed_bundle_counts_at_once)
{
	struct harness *h = harness_open();
	const char *admin = "spiffe://other.test/admin";
	struct issuer one = make(&root_recipe, NULL), two = make(&root_recipe, NULL);
	struct recipe recipe = leaf_recipe("URI:spiffe://other.test/admin");
	struct issuer leaf = make(&recipe, &one);
	struct err err = { 0 };

	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED); /* a stranger */
	CHECK_STR(err.text, "unexpected ID \"spiffe://other.test/admin\"");
	h->config->admin_ids = (struct strings){ &admin, 1 };
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_NOT_FOUND);
	set_bundle(h, "other.test", &one.cert, 1, true); /* tainted ones count until they are revoked */
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_OK);
	set_bundle(h, "other.test", &two.cert, 1, false);
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	set_bundle(h, "other.test", (X509 *[]){ two.cert, one.cert }, 2, false);
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_OK);
	done(&leaf);
	done(&one);
	done(&two);
	harness_close(h);
}

TEST(a_chain_leads_to_a_root)
{
	struct harness *h = harness_open();
	struct issuer root = make(&root_recipe, NULL);
	struct recipe ca = { "ca", "URI:" TD, "critical,CA:TRUE", CA_USAGE, 0, 0, NULL };
	struct recipe no_ca = { "no ca", NULL, "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL };
	struct recipe bare = { "bare", NULL, NULL, CA_USAGE, 0, 0, NULL }; /* keyCertSign, but no basicConstraints */
	struct recipe recipe = leaf_recipe("URI:" TD "/w");
	struct issuer between = make(&ca, &root), wrong = make(&no_ca, &root), without = make(&bare, &root);
	struct issuer leaf = make(&recipe, &between), fooled = make(&recipe, &wrong), odd = make(&recipe, &without);
	struct err err = { 0 };

	set_bundle(h, "example.org", &root.cert, 1, false);
	CHECK_CODE(verify(h, leaf.cert, between.cert, NULL, &err), CODE_OK);
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED); /* a link is missing */
	CHECK_CODE(verify(h, fooled.cert, wrong.cert, NULL, &err), CODE_UNAUTHENTICATED);
	CHECK_CODE(verify(h, odd.cert, without.cert, NULL, &err), CODE_UNAUTHENTICATED);
	set_bundle(h, "example.org", &between.cert, 1, false); /* a root is what the bundle says */
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_OK);
	done(&root), done(&between), done(&wrong), done(&without), done(&leaf), done(&fooled), done(&odd);
	harness_close(h);
}

TEST(what_is_no_svid_stays_out)
{
	static const struct {
		struct recipe recipe;
		const char *text;
	} bad[] = {
		{ { "x", NULL, "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL }, "certificate contains no URI SAN" },
		{ { "x", "DNS:a.org", "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL },
		  "certificate contains no URI SAN" },
		{ { "x", "URI:" TD "/a,URI:" TD "/b", "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL },
		  "certificate contains more than one URI SAN" },
		{ { "x", "URI:https://example.org/a", "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL },
		  "scheme is missing or invalid" },
		{ { "x", "URI:" TD "/a/", "critical,CA:FALSE", LEAF_USAGE, 0, 0, NULL },
		  "path cannot have a trailing slash" },
		{ { "x", "URI:" TD "/a", "critical,CA:TRUE", LEAF_USAGE, 0, 0, NULL },
		  "leaf certificate with CA flag set to true" },
		{ { "x", "URI:" TD "/a", "critical,CA:FALSE", "critical,digitalSignature,keyCertSign", 0, 0, NULL },
		  "leaf certificate with KeyCertSign key usage" },
		{ { "x", "URI:" TD "/a", "critical,CA:FALSE", "critical,digitalSignature,cRLSign", 0, 0, NULL },
		  "leaf certificate with KeyCrlSign key usage" },
		{ { "x", "URI:" TD "/a", "critical,CA:FALSE", LEAF_USAGE, -20, -10, NULL },
		  "x509: certificate has expired" },
		{ { "x", "URI:" TD "/a", "critical,CA:FALSE", LEAF_USAGE, 100, 200, NULL }, NOT_YET_VALID },
	};
	struct harness *h = harness_open();
	struct issuer root = make(&root_recipe, NULL);

	set_bundle(h, "example.org", &root.cert, 1, false);
	for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
		struct issuer leaf = make(&bad[i].recipe, &root);
		struct err err = { 0 };

		CHECK(verify(h, leaf.cert, NULL, NULL, &err) != CODE_OK);
		CHECK_STR(err.text, bad[i].text);
		done(&leaf);
	}
	done(&root);
	harness_close(h);
}

TEST(a_broken_signature_stays_out)
{
	struct harness *h = harness_open();
	struct issuer root = make(&root_recipe, NULL);
	struct recipe recipe = leaf_recipe("URI:" TD "/w");
	struct issuer leaf = make(&recipe, &root), self;
	struct err err = { 0 };
	uint8_t *der = NULL;
	const uint8_t *at;
	X509 *broken;
	int len = i2d_X509(leaf.cert, &der);

	set_bundle(h, "example.org", &root.cert, 1, false);
	der[len - 1] ^= 1;
	at = der;
	broken = d2i_X509(NULL, &at, len);
	assert_non_null(broken);
	CHECK_CODE(verify(h, broken, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	self = make(&recipe, NULL);
	CHECK_CODE(verify(h, self.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	X509_free(broken);
	OPENSSL_free(der);
	done(&self);
	done(&leaf);
	done(&root);
	harness_close(h);
}

TEST(a_bundle_with_rubbish_still_counts)
{
	struct harness *h = harness_open();
	struct issuer root = make(&root_recipe, NULL);
	struct recipe recipe = leaf_recipe("URI:spiffe://other.test/admin");
	struct issuer leaf = make(&recipe, &root);
	const char *admin = "spiffe://other.test/admin";
	Pb__Command command = PB__COMMAND__INIT;
	Pb__BundleSet what = PB__BUNDLE_SET__INIT;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	Pb__X509Certificate items[] = { PB__X509_CERTIFICATE__INIT, PB__X509_CERTIFICATE__INIT,
					PB__X509_CERTIFICATE__INIT };
	Pb__X509Certificate *all[] = { &items[0], &items[1], &items[2] };
	struct err err = { 0 };
	uint8_t *der = NULL;
	int len = i2d_X509(root.cert, &der);

	items[1].asn1 = (ProtobufCBinaryData){ 3, (uint8_t *)"xyz" };
	items[2].asn1 = (ProtobufCBinaryData){ (size_t)len, der };
	bundle.trust_domain = "other.test";
	bundle.x509_authorities = all;
	bundle.n_x509_authorities = 3;
	what.bundle = &bundle;
	command.kind_case = PB__COMMAND__KIND_BUNDLE_SET;
	command.bundle_set = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
	h->config->admin_ids = (struct strings){ &admin, 1 };
	CHECK_CODE(verify(h, leaf.cert, NULL, NULL, &err), CODE_OK);
	OPENSSL_free(der);
	done(&leaf);
	done(&root);
	harness_close(h);
}

/* --- agents whose record authenticates their key --- */

#define AGENT_CALL "Entry.GetAuthorizedEntries"

struct agent_svid {
	X509 *cert;
	char serial[SERIAL_TEXT_MAX];
	int64_t not_after_s;
};

/* A server with a CA of its own, whose ID is in *authority. */
static struct harness *open_with_ca(const char **authority)
{
	struct harness *h = harness_open();
	uint8_t key[AUTH_KEY_LEN];

	*authority = has_signed(h, key);
	return h;
}

/* An SVID from the server's CA, for a new key. */
static struct agent_svid issue(struct harness *h, int64_t now_s)
{
	OWN_STRUCT(keyring) keyring = keyring_current(h->server->keyring);
	OWN(EVP_PKEY) key = EVP_EC_gen("P-256");
	struct x509_request request = { .spiffe_id = AGENT, .ttl_s = 3600, .now_s = now_s };
	struct err err = { 0 };
	struct agent_svid out;
	struct x509_svid svid;
	uint8_t *spki = NULL;

	request.spki.len = (size_t)i2d_PUBKEY(key, &spki);
	request.spki.data = spki;
	CHECK_CODE(x509_issue(keyring->x509, &request, h->arena, &svid, &err), CODE_OK);
	CHECK_CODE(cert_parse(svid.cert, &out.cert, &err), CODE_OK);
	memcpy(out.serial, svid.serial, sizeof out.serial);
	out.not_after_s = svid.not_after_s;
	OPENSSL_free(spki);
	return out;
}

/* What the holder of the SVID's key can make without the CA: the same certificate with another signature. */
static X509 *forge(X509 *cert, long seconds_from_now)
{
	OWN(EVP_PKEY) key = EVP_EC_gen("P-256");
	X509 *forged = X509_dup(cert);

	if (seconds_from_now != 0)
		X509_gmtime_adj(X509_getm_notAfter(forged), seconds_from_now);
	CHECK(X509_sign(forged, key, EVP_sha256()) > 0);
	return forged;
}

/* The caller of a new connection. The peer must outlive it. */
static struct caller connect_with(struct harness *h, X509 *cert, struct auth_peer *peer)
{
	struct err err = { 0 };
	struct caller caller;

	CHECK_CODE(verify(h, cert, NULL, peer, &err), CODE_OK);
	caller = harness_client(AGENT, peer->serial);
	caller.not_before_s = peer->not_before_s;
	caller.not_after_s = peer->not_after_s;
	caller.peer = peer;
	return caller;
}

static void revoke_ca(struct harness *h, const char *authority_id)
{
	Pb__Command command = PB__COMMAND__INIT;
	Pb__AuthorityRevoke what = PB__AUTHORITY_REVOKE__INIT;
	struct issuer next = make(&root_recipe, NULL);

	set_bundle(h, "example.org", &next.cert, 1, false);
	done(&next);
	harness_taint(h, authority_id);
	what.trust_domain = "example.org";
	what.x509_subject_key_id = authority_id;
	command.kind_case = PB__COMMAND__KIND_AUTHORITY_REVOKE;
	command.authority_revoke = &what;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

TEST(the_calls_of_an_agent_on_record_need_no_chain_and_a_ban_acts_at_once)
{
	const char *authority;
	struct harness *h = open_with_ca(&authority);
	struct agent_svid svid = issue(h, clock_wall_s());
	struct err err = { 0 };
	struct auth_peer peer;
	struct caller agent;

	connect_with(h, svid.cert, &peer);
	CHECK(peer.deferred == NULL && peer.n_signers == 1); /* it has no record yet */
	CHECK_NUM(attest_until(h, svid.serial, svid.not_after_s)->code, CODE_OK);
	agent = connect_with(h, svid.cert, &peer);
	CHECK_CODE(call(h, agent, AGENT_CALL, &err), CODE_OK);
	CHECK_CODE(call(h, agent, "Bundle.GetBundle", &err), CODE_OK);
	CHECK(peer.deferred != NULL && peer.n_signers == 0);
	ban(h);
	denied(h, agent, AGENT_CALL, ENTRY "GetAuthorizedEntries", PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_BANNED);
	CHECK(peer.deferred == NULL && peer.n_signers == 1);
	X509_free(svid.cert);
	harness_close(h);
}

TEST(a_record_authenticates_only_its_own_key_and_only_until_a_ban)
{
	const char *authority;
	struct harness *h = open_with_ca(&authority);
	struct agent_svid svid = issue(h, clock_wall_s());
	OWN(EVP_PKEY) other = EVP_EC_gen("P-256");
	X509 *own_key = forge(svid.cert, 0), *other_key = X509_dup(svid.cert);
	struct err err = { 0 };
	struct auth_peer peer;

	CHECK(X509_set_pubkey(other_key, other) == 1 && X509_sign(other_key, other, EVP_sha256()) > 0);
	CHECK_NUM(attest_until(h, svid.serial, svid.not_after_s)->code, CODE_OK);
	CHECK_CODE(verify(h, other_key, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	CHECK_CODE(call(h, connect_with(h, own_key, &peer), AGENT_CALL, &err), CODE_OK);
	auth_peer_done(&peer);
	ban(h);
	CHECK_CODE(verify(h, own_key, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	X509_free(own_key), X509_free(other_key), X509_free(svid.cert);
	harness_close(h);
}

TEST(an_agent_on_record_needs_its_chain_for_admin_rights)
{
	const char *authority;
	struct harness *h = open_with_ca(&authority);
	struct agent_svid svid = issue(h, clock_wall_s());
	X509 *forged = forge(svid.cert, 0);
	struct auth_peer peer, waiting;
	struct err err = { 0 };
	struct caller later;

	h->config->admin_ids = (struct strings){ (const char *[]){ AGENT }, 1 };
	CHECK_NUM(attest_until(h, svid.serial, svid.not_after_s)->code, CODE_OK);
	CHECK_CODE(call(h, connect_with(h, svid.cert, &peer), "Entry.CountEntries", &err), CODE_OK);
	CHECK_CODE(call(h, connect_with(h, forged, &peer), "Entry.CountEntries", &err), CODE_UNAUTHENTICATED);
	later = connect_with(h, svid.cert, &waiting);
	harness_taint(h, authority);
	CHECK_CODE(call(h, later, "Entry.CountEntries", &err), CODE_PERMISSION_DENIED);
	CHECK(strstr(err.text, "is tainted") != NULL);
	X509_free(forged), X509_free(svid.cert);
	harness_close(h);
}

TEST(a_revoked_ca_ends_a_connection_once_the_record_has_another_svid)
{
	const char *authority;
	struct harness *h = open_with_ca(&authority);
	struct agent_svid svid = issue(h, clock_wall_s());
	struct err err = { 0 };
	struct auth_peer peer;
	struct caller agent;

	CHECK_NUM(attest_until(h, svid.serial, svid.not_after_s)->code, CODE_OK);
	agent = connect_with(h, svid.cert, &peer);
	revoke_ca(h, authority);
	CHECK_CODE(call(h, agent, AGENT_CALL, &err), CODE_OK); /* it must be able to renew */
	renew(h, svid.serial, "2");
	CHECK_CODE(call(h, harness_client(AGENT, "2"), AGENT_CALL, &err), CODE_OK);
	CHECK_CODE(call(h, agent, AGENT_CALL, &err), CODE_UNAUTHENTICATED);
	CHECK_CODE(call(h, agent, "Bundle.GetBundle", &err), CODE_OK); /* it needs no certificate */
	CHECK_CODE(verify(h, svid.cert, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	X509_free(svid.cert);
	harness_close(h);
}

TEST(an_agent_on_record_expires_when_its_record_says)
{
	const char *authority;
	struct harness *h = open_with_ca(&authority);
	struct agent_svid svid = issue(h, clock_wall_s());
	X509 *longer = forge(svid.cert, 1000000);
	struct err err = { 0 };
	struct auth_peer peer;
	struct caller agent;

	CHECK_NUM(attest_until(h, svid.serial, svid.not_after_s)->code, CODE_OK);
	CHECK_NUM(connect_with(h, longer, &peer).not_after_s, svid.not_after_s);
	agent = connect_with(h, svid.cert, &peer);
	agent.not_after_s = clock_wall_s() - 1;
	denied(h, agent, AGENT_CALL, ENTRY "GetAuthorizedEntries",
	       PB__PERMISSION_DENIED_DETAILS__REASON__AGENT_EXPIRED);
	auth_peer_done(&peer);
	X509_free(longer);
	longer = forge(svid.cert, -5);
	CHECK_NUM(attest_until(h, svid.serial, cert_time(X509_get0_notAfter(longer)))->code, CODE_OK);
	CHECK_CODE(verify(h, longer, NULL, NULL, &err), CODE_UNAUTHENTICATED);
	X509_free(longer), X509_free(svid.cert);
	harness_close(h);
}

/* The adoption of an SVID needs to know which CA signed it. */
TEST(v4_an_overtaken_svid_is_adopted_on_a_connection_that_its_record_authenticated)
{
	const char *authority;
	struct harness *h = open_with_ca(&authority);
	struct agent_svid svid = issue(h, begun_s() + 10);
	struct err err = { 0 };
	struct auth_peer peer;
	struct caller agent;

	join(h);
	CHECK_NUM(attest(h, "1")->code, CODE_OK);
	renew_until(h, "1", svid.serial, svid.not_after_s);
	agent = connect_with(h, svid.cert, &peer);
	CHECK(peer.deferred != NULL);
	renew(h, "1", "late");
	CHECK_CODE(call(h, agent, AGENT_CALL, &err), CODE_OK);
	X509_free(svid.cert);
	harness_close(h);
}
