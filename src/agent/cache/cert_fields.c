/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/cache/cert_fields.h"

#include "base/own.h"
#include "ca/der.h"

#include <openssl/asn1.h>
#include <openssl/err.h>
#include <time.h>

OWNABLE(ASN1_TIME, ASN1_TIME_free)

/* Returns the content of the next element. After an error, it and all later elements are empty. */
static struct span next_content(struct span *in)
{
	struct der_item item;

	if (in->len > 0 && der_next(in, &item, NULL) == CODE_OK)
		return item.content;
	*in = (struct span){ 0 };
	return *in;
}

static int64_t first_time_s(struct span validity)
{
	OWN(ASN1_TIME) at = validity.len > 0 ? d2i_ASN1_TIME(NULL, &validity.data, (long)validity.len) : NULL;
	struct tm tm;

	if (at != NULL && ASN1_TIME_to_tm(at, &tm) == 1)
		return (int64_t)timegm(&tm);
	ERR_clear_error();
	return 0;
}

/* `fields` are those of a TBSCertificate after the validity. */
static struct span authority_key_id(struct span fields)
{
	static const uint8_t oid[] = { 0x55, 0x1d, 0x23 }; /* 2.5.29.35 */

	while (fields.len > 0 && !der_peek(&fields, DER_CONTEXT_CONSTRUCTED + 3))
		next_content(&fields);
	fields = next_content(&fields);
	for (struct span list = next_content(&fields); list.len > 0;) {
		struct span extension = next_content(&list);

		if (span_is(next_content(&extension), oid, sizeof oid))
			return extension;
	}
	return (struct span){ 0 };
}

struct cert_fields cert_fields_next(struct span *certs)
{
	struct span cert = next_content(certs), fields = next_content(&cert), validity;
	struct cert_fields out;

	if (der_peek(&fields, DER_CONTEXT_CONSTRUCTED))
		next_content(&fields); /* version */
	next_content(&fields);         /* serial number */
	next_content(&fields);         /* signature algorithm */
	out.issuer = next_content(&fields);
	validity = next_content(&fields);
	out.not_before_s = first_time_s(validity);
	next_content(&validity);
	out.not_after_s = first_time_s(validity);
	out.authority_key_id = authority_key_id(fields);
	return out;
}
