/* SPDX-License-Identifier: Apache-2.0 */
#include "federation/poll.h"
#include "lib/pki.h"
#include "lib/test.h"

TEST(a_look_is_due_four_times_a_hint)
{
	Pb__Bundle bundle = PB__BUNDLE__INIT;

	CHECK_NUM(poll_delay_ms(poll_interval_ms(NULL), 0), 60000);
	bundle.refresh_hint = 300;
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 0), 75000);
	bundle.refresh_hint = 1;
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 0), 15000);
	bundle.refresh_hint = INT64_MAX; /* what a stranger may write */
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 0), 30LL * 86400 * 1000 / 4);
	bundle.refresh_hint = -5; /* none, and no root to go by */
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 0), 300000);
}

/* A bundle without a hint, with one root of that life. */
static int64_t delay_of_life(const char *not_after)
{
	OWN(EVP_PKEY) key = pki_key("P-256");
	OWN(X509)
	cert = pki_cert(&(struct pki_cert){
		.subject = "/CN=x", .key = key, .not_before = "20260101000000Z", .not_after = not_after });
	Pb__X509Certificate root = PB__X509_CERTIFICATE__INIT, *list = &root;
	Pb__Bundle bundle = PB__BUNDLE__INIT;
	OWN_BUF der = { 0 };

	pki_der(&der, cert);
	root.asn1 = (ProtobufCBinaryData){ der.len, der.data };
	bundle.x509_authorities = &list;
	bundle.n_x509_authorities = 1;
	return poll_delay_ms(poll_interval_ms(&bundle), 0);
}

TEST(without_a_hint_it_is_five_minutes_or_what_the_shortest_root_asks_for)
{
	CHECK_NUM(delay_of_life("20360101000000Z"), 300000);
	CHECK_NUM(delay_of_life("20260101040000Z"), 300000);
	CHECK_NUM(delay_of_life("20260101030000Z"), 270000);
	CHECK_NUM(delay_of_life("20260101004000Z"), 60000); /* 40 min */
	CHECK_NUM(delay_of_life("20260101000100Z"), 15000);
}

TEST(failures_are_tried_again_soon_and_then_as_usual)
{
	Pb__Bundle bundle = PB__BUNDLE__INIT;

	bundle.refresh_hint = 300;
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 1), 15000);
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 2), 30000);
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 3), 60000);
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 4), 75000);
	CHECK_NUM(poll_delay_ms(poll_interval_ms(&bundle), 4000000000u), 75000);
	CHECK_NUM(poll_delay_ms(poll_interval_ms(NULL), 1), 15000);
	CHECK_NUM(poll_delay_ms(poll_interval_ms(NULL), 9), 60000);
}
