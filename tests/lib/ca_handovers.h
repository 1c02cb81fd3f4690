/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_CA_HANDOVERS_H
#define TESTS_LIB_CA_HANDOVERS_H

/* CAs, bundles and CA handovers at chosen times, for the unit tests and the fuzz target. */

#include "bundle/ca_handover.h"
#include "ca/x509.h"
#include "proto/pb.h"

#include <stdlib.h>

#define HANDOVER_TD "example.org"
#define EPOCH_S INT64_C(1800000000)
enum { HOUR_S = 3600, DAY_S = 24 * HOUR_S, ABSENCE_S = 90 * DAY_S };

struct test_ca {
	struct key *key; /* the caller releases it */
	struct span cert;
};

static inline void must(enum code rc)
{
	if (rc != CODE_OK)
		abort();
}

struct ca_plan {
	int64_t begins_s; /* after EPOCH_S */
	int64_t ttl_s;    /* 0: a day */
	bool has_no_period;
	enum key_type type;
	const char *trust_domain; /* NULL: HANDOVER_TD */
};

static inline struct test_ca test_ca_new(struct ca_plan plan, struct arena *arena)
{
	const struct x509_ca_subject subject = { .key_outlives_s = plan.has_no_period ? 0 : ABSENCE_S };
	OWN(EVP_PKEY) pair = NULL;
	struct err err = { 0 };
	struct x509_svid cert;
	struct test_ca ca;

	must(key_generate(plan.type, &pair, &err));
	must(key_of_pair(pair, &ca.key, &err));
	must(x509_self_sign(ca.key, &subject, plan.trust_domain ?: HANDOVER_TD, plan.ttl_s ?: DAY_S,
			    EPOCH_S + plan.begins_s, arena, &cert, &err));
	ca.cert = cert.cert;
	return ca;
}

static inline Pb__Bundle *test_bundle(uint64_t sequence_number, const struct test_ca *cas, size_t n,
				      struct arena *arena)
{
	Pb__Bundle *bundle = pb_new(&pb__bundle__descriptor, arena);

	bundle->sequence_number = sequence_number;
	for (size_t i = 0; i < n; i++) {
		Pb__X509Certificate *root = pb_new(&pb__x509_certificate__descriptor, arena);

		root->asn1 = pb_bytes(cas[i].cert);
		ARENA_PUSH(arena, bundle->x509_authorities, bundle->n_x509_authorities, root);
	}
	return bundle;
}

static inline Pb__CaHandoverContent test_content(struct test_ca signer, const Pb__Bundle *bundle, struct arena *arena)
{
	Pb__CaHandoverContent content = PB__CA_HANDOVER_CONTENT__INIT;

	content.trust_domain = HANDOVER_TD;
	content.sequence_number = bundle->sequence_number;
	content.roots = pb_bytes(ca_pins_of(bundle, arena));
	content.signer = pb_bytes(signer.cert);
	return content;
}

static inline Pb__CaHandover *test_sign(const struct key *key, Pb__CaHandoverContent content, struct arena *arena)
{
	Pb__CaHandover *handover;

	must(ca_handover_sign(key, &content, arena, &handover, &(struct err){ 0 }));
	return handover;
}

#endif
