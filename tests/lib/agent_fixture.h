/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_AGENT_FIXTURE_H
#define TESTS_LIB_AGENT_FIXTURE_H

/* What the agent's unit tests share: a configuration, an agent, and builders for entries, certificates and bundles.
 * The wall clock moves only when a test sets `now_s`. The monotonic clock advances 1 ms with each idle turn of the
 * loop, so a stalled machine causes no timeouts. */

#include "agent/sync/agent.h"
#include "base/clock.h"
#include "lib/fixture.h"
#include "lib/pki.h"
#include "proto/pb.h"

#include <arpa/inet.h>
#include <openssl/x509v3.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/un.h>

#define TD "example.org"
#define AGENT_ID "spiffe://" TD "/spire/agent/test"
#define START_S INT64_C(1800000000)
#define HOUR_S INT64_C(3600)

static struct config config;
static struct config_notes notes;
static struct conn_pool *pool;
static struct agent agent;
static _Atomic int64_t now_s, mono_ms;
static void (*serve_peers)(void); /* called in each turn of the loop; may be NULL */

/* --- the configuration --- */

#define KEYS_MEMORY "KeyManager \"memory\" {} "
#define JOIN_TOKEN "NodeAttestor \"join_token\" {} "
#define UNIX_ATTESTOR "WorkloadAttestor \"unix\" {} "
#define PLUGINS KEYS_MEMORY JOIN_TOKEN UNIX_ATTESTOR
#define INSECURE "insecure_bootstrap = true "

static int server_port;

static inline struct config_agent_flags no_flags(void)
{
	return (struct config_agent_flags){ "", "", "", "", "", "", "", "", "", "", "", "", "", "", "" };
}

static inline enum code load_file(const char *text, struct config_agent_flags flags)
{
	flags.config = write_text("agent.conf", text);
	return config_load_agent(&flags, arena, &config, &notes, &err);
}

/* `keys` are those of agent {}, apart from the trust domain, the server and data_dir. */
static inline const char *config_text(const char *keys, const char *plugins)
{
	return FORMAT("agent { trust_domain = \"" TD "\" server_address = \"127.0.0.1\" server_port = %d "
		      "data_dir = \"%s\" %s } plugins { %s }",
		      server_port, path_of("data"), keys, plugins);
}

static inline enum code load_config(const char *keys, const char *plugins)
{
	TRY(load_file(config_text(keys, plugins), no_flags()));
	return config_plugins(&config, arena, &notes, &err);
}

static inline const char *plugins_with_disk_keys(void)
{
	return FORMAT("KeyManager \"disk\" { plugin_data { directory = \"%s\" } } " JOIN_TOKEN UNIX_ATTESTOR,
		      path_of("keys"));
}

/* --- the agent --- */

static inline enum code abort_connections(void *arg __attribute__((unused)))
{
	conn_pool_abort(pool);
	return CODE_OK;
}

/* Stops all tasks and connections, as the exit of the process would, and prepares a new loop. */
static inline void close_agent(void)
{
	run_task(abort_connections, NULL);
	loop_stop(loop);
	loop_run(loop);
	conn_pool_abort(pool);
	loop_free(loop);
	conn_pool_free(pool);
	agent_close(&agent);
	agent = (struct agent){ 0 };
	loop = loop_new("test");
	pool = conn_pool_new(loop);
}

/* Replaces the previous agent, which simulates a restart. */
static inline enum code open_agent(const char *keys, const char *plugins)
{
	close_agent();
	CHECK_CODE(load_config(keys, plugins), CODE_OK);
	agent = (struct agent){ .config = &config, .pool = pool };
	return agent_open(&agent, &err);
}

/* --- entries and SVIDs --- */

/* Turns "a b" into the format of agent/cache/texts.h. */
static inline const char *texts_of(const char *words)
{
	char *texts = FORMAT("%s ", words);

	for (char *at = texts; (at = strchr(at, ' ')) != NULL;)
		*at++ = '\0';
	return texts;
}

static inline const char *words_of(const char *texts)
{
	const char *words = "";

	TEXTS_FOR (text, texts)
		words = FORMAT("%s%s%s", words, text == texts ? "" : " ", text);
	return words;
}

/* The SPIFFE ID is spiffe://example.org/ID. Spaces separate the selectors. */
static inline Pb__Entry *new_entry(const char *id, const char *selectors)
{
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, arena);

	entry->id = id;
	entry->spiffe_id = pb_new(&pb__spiffeid__descriptor, arena);
	entry->spiffe_id->trust_domain = TD;
	entry->spiffe_id->path = FORMAT("/%s", id);
	entry->additional_attributes = pb_new(&pb__entry__additional_attributes__descriptor, arena);
	entry->selectors = arena_alloc(arena, strlen(selectors) * sizeof *entry->selectors);
	TEXTS_FOR (text, texts_of(selectors)) {
		Pb__Selector *selector = pb_new(&pb__selector__descriptor, arena);

		selector->type = arena_strndup(arena, text, strcspn(text, ":"));
		selector->value = strchr(text, ':') + 1;
		entry->selectors[entry->n_selectors++] = selector;
	}
	return entry;
}

static inline Pb__Entry *federated(Pb__Entry *entry, const char *trust_domain)
{
	entry->federates_with = arena_memdup(arena, &trust_domain, sizeof trust_domain);
	entry->n_federates_with = 1;
	return entry;
}

static inline const char *ids_of(struct record *const *records, size_t n)
{
	const char *ids = "";

	for (size_t i = 0; i < n; i++)
		ids = FORMAT("%s%s%s", ids, i > 0 ? " " : "", records[i]->id);
	return ids;
}

static inline const char *matching_ids(const struct cache *cache, const char *selectors)
{
	struct record **records;
	size_t n = cache_match(cache, texts_of(selectors), arena, &records);

	return ids_of(records, n);
}

static inline const char *text_of(struct span bytes)
{
	return arena_strndup(arena, (const char *)bytes.data, bytes.len);
}

/* The cache does not parse SVIDs, so `chain` may be any text. The SVID expires in an hour. */
static inline void set_svid(struct cache *cache, const char *id, const char *chain)
{
	const struct svid svid = { .not_after_s = now_s + HOUR_S,
				   .renew_at_s = now_s + HOUR_S / 2,
				   .chain = span_of(chain),
				   .key = span_of(FORMAT("key of %s", chain)) };

	cache_set_svid(cache, cache_find(cache, id), &svid);
}

static inline const uint8_t *jwt_key(int number)
{
	return memset(arena_alloc(arena, JWT_KEY_LEN), number, JWT_KEY_LEN);
}

/* The token expires in five minutes. */
static inline void put_jwt(struct cache *cache, int number, const char *token)
{
	Pb__KeptJwt jwt = PB__KEPT_JWT__INIT;

	jwt.key = pb_bytes((struct span){ jwt_key(number), JWT_KEY_LEN });
	jwt.token = token;
	jwt.issued_at = now_s;
	jwt.renew_at = now_s + 150;
	jwt.not_after = now_s + 300;
	cache_put_jwt(cache, &jwt);
}

static inline const char *cached_jwt(struct cache *cache, int number)
{
	const struct jwt *jwt = cache_jwt(cache, jwt_key(number));

	return jwt != NULL ? jwt->token : "";
}

/* --- certificates, tokens and bundles --- */

/* Signs certificates and tokens with one key. It lives until the test ends. */
struct test_ca {
	const char *name; /* also the key ID of its tokens */
	EVP_PKEY *key;
	X509 *cert;
	struct span der;
};
static struct test_ca test_cas[8];
static size_t n_test_cas;

static inline struct span copy_of(const struct buf *bytes)
{
	return (struct span){ arena_memdup(arena, bytes->data, bytes->len), bytes->len };
}

static inline X509 *finish_cert(X509 *cert, const struct test_ca *ca, int64_t from_s, int64_t until_s)
{
	ASN1_TIME_set(X509_getm_notBefore(cert), from_s);
	ASN1_TIME_set(X509_getm_notAfter(cert), until_s);
	CHECK(X509_sign(cert, ca->key, EVP_sha256()) > 0);
	return cert;
}

static inline struct span der_of(X509 *cert)
{
	OWN_BUF der = { 0 };

	pki_der(&der, cert);
	return copy_of(&der);
}

static inline const struct test_ca *new_ca(const char *name)
{
	struct test_ca *ca = &test_cas[n_test_cas++];

	CHECK(n_test_cas <= LENGTH(test_cas));
	*ca = (struct test_ca){ name, pki_key("P-256") };
	ca->cert = pki_ca(FORMAT("/CN=%s", name), ca->key, NULL, NULL);
	ca->der = der_of(finish_cert(ca->cert, ca, START_S - HOUR_S, START_S + 1000 * HOUR_S));
	return ca;
}

/* An X509-SVID that is valid from now on. The caller frees it. */
static inline X509 *new_svid(const struct test_ca *ca, const char *spiffe_id, EVP_PKEY *key, int64_t ttl_s)
{
	X509 *cert = pki_cert(&(struct pki_cert){ .subject = "/O=SPIRE",
						  .key = key,
						  .issuer = ca->cert,
						  .issuer_key = ca->key,
						  .constraints = "critical,CA:FALSE",
						  .key_usage = "critical,digitalSignature",
						  .ext_key_usage = "serverAuth,clientAuth",
						  .san = FORMAT("URI:%s", spiffe_id) });
	AUTHORITY_KEYID issuer = { .keyid = (ASN1_OCTET_STRING *)X509_get0_subject_key_id(ca->cert) };

	CHECK(X509_add1_ext_i2d(cert, NID_authority_key_identifier, &issuer, 0, X509V3_ADD_DEFAULT) == 1);
	return finish_cert(cert, ca, now_s, now_s + ttl_s);
}

static inline const char *base64url(struct span bytes)
{
	OWN_BUF text = { 0 };

	buf_base64(&text, bytes.data, bytes.len, 1);
	return FORMAT("%s", buf_text(&text));
}

static inline const char *sign_jws(const struct test_ca *ca, const char *header, const char *claims)
{
	const char *input = FORMAT("%s.%s", base64url(span_of(header)), base64url(span_of(claims)));
	uint8_t signature[SIGNATURE_MAX];
	size_t len;

	CHECK(key_sign_jws(pki_signer(ca->key), span_of(input), signature, &len, NULL) == CODE_OK);
	return FORMAT("%s.%s", input, base64url((struct span){ signature, len }));
}

static inline const char *new_token(const struct test_ca *ca, const char *claims)
{
	return sign_jws(ca, FORMAT("{\"alg\":\"ES256\",\"kid\":\"%s\",\"typ\":\"JWT\"}", ca->name), claims);
}

static inline Pb__Bundle *add_to_bundle(Pb__Bundle *bundle, const struct test_ca *ca)
{
	Pb__X509Certificate *root = pb_new(&pb__x509_certificate__descriptor, arena);
	Pb__JWTKey *key = pb_new(&pb__jwtkey__descriptor, arena);
	OWN_BUF der = { 0 };

	CHECK(key_public_der(ca->key, &der, NULL) == CODE_OK);
	root->asn1 = pb_bytes(ca->der);
	key->public_key = pb_bytes(copy_of(&der));
	key->key_id = ca->name;
	bundle->x509_authorities[bundle->n_x509_authorities++] = root;
	bundle->jwt_authorities[bundle->n_jwt_authorities++] = key;
	return bundle;
}

static inline Pb__Bundle *new_bundle(const char *trust_domain, const struct test_ca *ca)
{
	Pb__Bundle *bundle = pb_new(&pb__bundle__descriptor, arena);

	bundle->trust_domain = trust_domain;
	bundle->x509_authorities = arena_alloc(arena, LENGTH(test_cas) * sizeof *bundle->x509_authorities);
	bundle->jwt_authorities = arena_alloc(arena, LENGTH(test_cas) * sizeof *bundle->jwt_authorities);
	return add_to_bundle(bundle, ca);
}

static inline bool same_bytes(struct span a, struct span b)
{
	return a.len == b.len && memcmp(a.data, b.data, a.len) == 0;
}

/* --- sockets for fake peers --- */

static inline int listen_on_loopback(int *port)
{
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	socklen_t len = sizeof address;

	CHECK(bind(fd, (struct sockaddr *)&address, len) == 0 && listen(fd, 16) == 0);
	CHECK(getsockname(fd, (struct sockaddr *)&address, &len) == 0);
	*port = ntohs(address.sin_port);
	return fd;
}

/* --- setup and teardown --- */

static inline int64_t fake_wall_ms(void *ctx __attribute__((unused)))
{
	return now_s * 1000;
}

static inline int64_t fake_mono_ms(void *ctx __attribute__((unused)))
{
	return mono_ms;
}

static inline void agent_fixture_turn(bool idle)
{
	mono_ms += idle;
	if (serve_peers != NULL)
		serve_peers();
}

static inline void agent_fixture_open(void)
{
	static const struct clock clock = { fake_wall_ms, fake_mono_ms };

	now_s = START_S;
	mono_ms += HOUR_S * 1000;
	clock_use(&clock);
	fixture_open();
	setenv("RUNTIME_DIRECTORY", dir, 1);
	pool = conn_pool_new(loop);
	agent = (struct agent){ 0 };
	server_port = 8081;
	serve_peers = NULL;
	on_turn = agent_fixture_turn;
}

static inline void agent_fixture_close(void)
{
	close_agent();
	for (; n_test_cas > 0; n_test_cas--) {
		X509_free(test_cas[n_test_cas - 1].cert);
		EVP_PKEY_free(test_cas[n_test_cas - 1].key);
	}
	fixture_close();
	conn_pool_free(TAKE(pool));
}

#define AGENT_TEST(name) TEST_WITH(agent_fixture_open, agent_fixture_close, name)

#endif
