/* SPDX-License-Identifier: Apache-2.0 */
#include "bundle/ca_handover.h"

#include "base/span_text.h"
#include "ca/chain.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/param.h>

OWNABLE(X509, X509_free)
OWNABLE(PKEY_USAGE_PERIOD, PKEY_USAGE_PERIOD_free)
OWNABLE(EVP_MD_CTX, EVP_MD_CTX_free)

/* No certificate and no JWT begins with this text, so a signature of one is never valid for another. */
#define SIGNED_PREFIX "Trefoil CA handover 1\n"

enum {
	/* With the default ca_ttl, the newest root gives the same bound. This one holds for long-lived CAs too. */
	EXPIRED_AT_CONTACT_S = 12 * 3600,
	REQUESTS_MAX = 20000, /* 90 days take about 200 with the default ca_ttl */
};

/* --- signing --- */

struct span ca_pins_of(const Pb__Bundle *bundle, struct arena *arena)
{
	uint8_t *pins = arena_alloc(arena, bundle->n_x509_authorities * CA_PIN_LEN + EVP_MAX_MD_SIZE);

	for (size_t i = 0; i < bundle->n_x509_authorities; i++) {
		const ProtobufCBinaryData *der = &bundle->x509_authorities[i]->asn1;

		digest_of(DIGEST_SHA256, der->data, der->len, pins + i * CA_PIN_LEN);
	}
	return (struct span){ pins, bundle->n_x509_authorities * CA_PIN_LEN };
}

/* Some foreign roots have a usage period too, but theirs expires no later than the certificate. */
int64_t ca_handover_until_s(struct span der, const char *trust_domain)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN(PKEY_USAGE_PERIOD) period = NULL;
	OWN(X509) cert = NULL;
	struct x509_facts facts;
	int64_t until_s;

	if (cert_parse_keyless(der, &cert, NULL) == CODE_OK)
		period = X509_get_ext_d2i(cert, NID_private_key_usage_period, NULL, NULL);
	ERR_clear_error();
	if (period == NULL || period->notAfter == NULL || x509_read(der, arena, &facts, NULL) != CODE_OK ||
	    !same_text(text_after(facts.uri, "spiffe://"), trust_domain))
		return 0;
	until_s = cert_time(period->notAfter);
	return facts.is_ca && until_s > facts.not_after_s ? until_s : 0;
}

static struct span signed_bytes(struct span content, struct buf *out)
{
	buf_puts(out, SIGNED_PREFIX);
	buf_append(out, content.data, content.len);
	return buf_span(out);
}

enum code ca_handover_sign(const struct key *key, const Pb__CaHandoverContent *content, struct arena *arena,
			   Pb__CaHandover **out, struct err *err)
{
	Pb__CaHandover *handover = pb_new(&pb__ca_handover__descriptor, arena);
	OWN_BUF encoded = { 0 }, message = { 0 };

	pb_encode(content, &encoded);
	handover->content = (ProtobufCBinaryData){ encoded.len, arena_memdup(arena, encoded.data, encoded.len) };
	handover->signature.data = arena_alloc(arena, SIGNATURE_MAX);
	TRY(key_sign(key, signed_bytes(buf_span(&encoded), &message), handover->signature.data,
		     &handover->signature.len, err));
	*out = handover;
	return CODE_OK;
}

/* --- one step --- */

bool ca_walk_begin(struct ca_walk *walk, const Pb__Bundle *stored, const char *trust_domain, int64_t contact_s,
		   int64_t now_s, struct arena *arena)
{
	int64_t expires_at_s = 0;
	bool has_signer = false;

	if (stored == NULL || stored->sequence_number == 0)
		return false;
	*walk = (struct ca_walk){ arena, trust_domain, now_s, .sequence_number = stored->sequence_number };
	walk->pins = ca_pins_of(stored, arena);
	for (size_t i = 0; i < stored->n_x509_authorities; i++) {
		const struct span der = pb_span(stored->x509_authorities[i]->asn1);
		int64_t until_s = ca_handover_until_s(der, trust_domain);
		struct x509_facts facts;

		if (x509_read(der, arena, &facts, NULL) != CODE_OK)
			continue;
		/* The cluster appends its CAs in order. An earlier one with a later date is from a wrong clock. */
		if (facts.not_before_s <= now_s)
			walk->valid_at_s = MAX(until_s != 0 ? 0 : walk->valid_at_s, facts.not_before_s);
		expires_at_s = MAX(expires_at_s, facts.not_after_s);
		has_signer |= until_s >= now_s;
	}
	/* A contact needs a valid root. A later time is from a call during which the machine was suspended. */
	if (contact_s <= now_s)
		walk->valid_at_s = MAX(walk->valid_at_s, MIN(contact_s, expires_at_s) - EXPIRED_AT_CONTACT_S);
	return has_signer;
}

static bool is_pinned(const struct ca_walk *walk, struct span der)
{
	uint8_t pin[EVP_MAX_MD_SIZE];

	digest_of(DIGEST_SHA256, der.data, der.len, pin);
	for (size_t at = 0; at < walk->pins.len; at += CA_PIN_LEN)
		if (memcmp(walk->pins.data + at, pin, CA_PIN_LEN) == 0)
			return true;
	return false;
}

/* The signer is self-signed, so its certificate names the digest that its key signs with. */
static bool has_signature(const Pb__CaHandover *handover, X509 *signer)
{
	OWN(EVP_MD_CTX) context = EVP_MD_CTX_new();
	OWN_BUF buffer = { 0 };
	const struct span message = signed_bytes(pb_span(handover->content), &buffer);
	int digest;
	bool is_valid =
		context != NULL && X509_get_signature_info(signer, &digest, NULL, NULL, NULL) == 1 &&
		EVP_DigestVerifyInit(context, NULL, EVP_get_digestbynid(digest), NULL, X509_get0_pubkey(signer)) == 1 &&
		EVP_DigestVerify(context, handover->signature.data, handover->signature.len, message.data,
				 message.len) == 1;

	ERR_clear_error();
	return is_valid;
}

#define REFUSE(...) err_set(err, CODE_FAILED_PRECONDITION, __VA_ARGS__)

enum code ca_walk_step(struct ca_walk *walk, const Pb__CaHandover *handover, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN(X509) signer = NULL;
	Pb__CaHandoverContent *content;

	if (handover->content.len > CA_HANDOVER_MAX ||
	    pb_parse(&pb__ca_handover_content__descriptor, pb_span(handover->content), arena, (void **)&content,
		     NULL) != CODE_OK ||
	    content->roots.len == 0 || content->roots.len % CA_PIN_LEN != 0)
		return REFUSE("the CA handover is malformed");
	/* Rule 1. Only a pinned certificate is parsed. */
	if (!is_pinned(walk, pb_span(content->signer)))
		return REFUSE("the signer of the CA handover is not trusted");
	if (cert_parse(pb_span(content->signer), &signer, NULL) != CODE_OK || !has_signature(handover, signer))
		return REFUSE("the signature of the CA handover is invalid");
	if (strcmp(content->trust_domain, walk->trust_domain) != 0)
		return REFUSE("the CA handover is for another trust domain");
	/* Rule 2 */
	if (ca_handover_until_s(pb_span(content->signer), walk->trust_domain) < walk->now_s)
		return REFUSE("the signer of the CA handover is not allowed to sign one, or max_absence has passed");
	/* Rule 3. Otherwise a stolen key would stay useful against a client that is in contact. */
	if (cert_time(X509_get0_notAfter(signer)) < walk->valid_at_s)
		return REFUSE("the signer of the CA handover had expired before the last contact");
	/* Rule 4. A replay must not bring back a root that the client has seen revoked. */
	if (content->sequence_number <= walk->sequence_number)
		return REFUSE("the CA handover has sequence number %" PRIu64 ", which is not above %" PRIu64,
			      content->sequence_number, walk->sequence_number);
	walk->sequence_number = content->sequence_number;
	walk->pins =
		(struct span){ arena_memdup(walk->arena, content->roots.data, content->roots.len), content->roots.len };
	return CODE_OK;
}

/* --- all steps --- */

static size_t count_pinned(const struct ca_walk *walk, const Pb__Bundle *bundle)
{
	size_t n = 0;

	for (size_t i = 0; i < bundle->n_x509_authorities; i++)
		n += is_pinned(walk, pb_span(bundle->x509_authorities[i]->asn1));
	return n;
}

/* The newest root's handover leads furthest. FAILED_PRECONDITION has the first refusal. */
static enum code take_next_step(struct ca_walk *walk, ca_handover_source *source, void *ctx, unsigned *n_requests,
				struct err *err)
{
	struct err refusal = { 0 };

	for (size_t end = walk->pins.len; end > 0 && (*n_requests)++ < REQUESTS_MAX; end -= CA_PIN_LEN) {
		OWN_STRUCT(arena) arena = arena_new();
		Pb__CaHandover *handover;
		enum code rc = source(ctx, walk->pins.data + end - CA_PIN_LEN, arena, &handover, err);

		if (rc == CODE_NOT_FOUND)
			continue;
		if (rc != CODE_OK)
			return err_wrap(err, rc == CODE_CANCELLED ? rc : CODE_UNAVAILABLE, "cannot get a CA handover");
		if (ca_walk_step(walk, handover, refusal.code == CODE_OK ? &refusal : NULL) == CODE_OK)
			return CODE_OK;
	}
	return REFUSE("%s", refusal.code != CODE_OK ? refusal.text : "the server has no CA handover of a trusted CA");
}

enum code ca_walk_to(struct ca_walk walk, Pb__Bundle *offered, ca_handover_source *source, void *ctx, struct err *err)
{
	unsigned n_requests = 0;
	enum code rc = CODE_OK;
	size_t kept = 0;

	TRY(take_next_step(&walk, source, ctx, &n_requests, err));
	while (rc == CODE_OK && count_pinned(&walk, offered) < offered->n_x509_authorities)
		rc = take_next_step(&walk, source, ctx, &n_requests, err);
	if (rc != CODE_OK && rc != CODE_FAILED_PRECONDITION)
		return rc;
	for (size_t i = 0; i < offered->n_x509_authorities; i++)
		if (is_pinned(&walk, pb_span(offered->x509_authorities[i]->asn1)))
			offered->x509_authorities[kept++] = offered->x509_authorities[i];
	offered->n_x509_authorities = kept;
	offered->n_jwt_authorities = 0;
	return kept > 0 ? CODE_OK : REFUSE("the CA handovers end before they reach a root of the server");
}
