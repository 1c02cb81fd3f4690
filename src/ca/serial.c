/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/serial.h"

#include "base/little_endian.h"
#include "base/rand.h"
#include "ca/crypto.h"
#include "ca/der.h"

#include <openssl/sha.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { AUTHORITY_LEN = 2, HEAD_LEN = 4 };

static void begin_of(const char *authority_id, uint8_t out[AUTHORITY_LEN])
{
	char digits[2 * AUTHORITY_LEN + 1] = "0000";
	size_t len = strlen(authority_id);
	unsigned long number;

	memcpy(digits, authority_id, len < sizeof digits - 1 ? len : sizeof digits - 1);
	number = strtoul(digits, NULL, 16);
	out[0] = (uint8_t)(number >> 8);
	out[1] = (uint8_t)number;
}

static void bind_key(int64_t not_before_s, const uint8_t key[SERIAL_KEY_LEN], uint8_t serial[SERIAL_LEN])
{
	uint8_t all[HEAD_LEN + 8 + SERIAL_KEY_LEN], hash[SHA256_DIGEST_LENGTH];

	memcpy(all, serial, HEAD_LEN);
	le_put64(all + HEAD_LEN, (uint64_t)not_before_s);
	memcpy(all + HEAD_LEN + 8, key, SERIAL_KEY_LEN);
	digest_of(DIGEST_SHA256, all, sizeof all, hash);
	memcpy(serial + HEAD_LEN, hash, SERIAL_LEN - HEAD_LEN);
}

/* So that one key gets another number each time, also within a second. */
static atomic_uint count;

static void begin_to_count(void)
{
	unsigned first;

	rand_bytes(&first, sizeof first);
	atomic_store(&count, first);
}

void serial_make(const char *authority_id, uint16_t tag, int64_t not_before_s, struct span spki,
		 uint8_t out[SERIAL_LEN])
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;
	uint8_t key[SERIAL_KEY_LEN];
	unsigned n;

	pthread_once(&once, begin_to_count);
	n = tag != 0 ? tag : atomic_fetch_add_explicit(&count, 1, memory_order_relaxed);
	begin_of(authority_id, out);
	out[AUTHORITY_LEN] = (uint8_t)(n >> 8);
	out[AUTHORITY_LEN + 1] = (uint8_t)n;
	digest_of(DIGEST_SHA256, spki.data, spki.len, key);
	bind_key(not_before_s, key, out);
}

bool serial_of_certificate(struct span der, uint8_t out[SERIAL_LEN])
{
	struct der_item certificate, body, field;
	struct span *number = &field.content;

	if (der_next(&der, &certificate, NULL) != CODE_OK || der_next(&certificate.content, &body, NULL) != CODE_OK ||
	    der_next(&body.content, &field, NULL) != CODE_OK || der_next(&body.content, &field, NULL) != CODE_OK)
		return false;
	if (number->len > 1 && number->data[0] == 0)
		*number = (struct span){ number->data + 1, number->len - 1 };
	if (number->len > SERIAL_LEN)
		return false;
	memset(out, 0, SERIAL_LEN);
	memcpy(out + SERIAL_LEN - number->len, number->data, number->len);
	return true;
}

/* False: it is longer than ours are, or no number. */
static bool read_decimal(const char *text, uint8_t out[SERIAL_LEN])
{
	unsigned __int128 number = 0, most = ~(unsigned __int128)0;

	if (text[0] == '\0')
		return false;
	for (; *text != '\0'; text++) {
		unsigned digit = (unsigned)(*text - '0');

		if (digit > 9 || number > (most - digit) / 10)
			return false;
		number = number * 10 + digit;
	}
	for (int i = SERIAL_LEN; i-- > 0; number >>= 8)
		out[i] = (uint8_t)number;
	return true;
}

bool serial_is_for_digest(const char *serial, int64_t not_before_s, const uint8_t key[SERIAL_KEY_LEN])
{
	uint8_t have[SERIAL_LEN], want[SERIAL_LEN];

	if (!read_decimal(serial, have))
		return false;
	memcpy(want, have, HEAD_LEN);
	bind_key(not_before_s, key, want);
	return memcmp(have, want, SERIAL_LEN) == 0;
}

bool serial_is_for(const char *serial, int64_t not_before_s, struct span spki)
{
	uint8_t key[SERIAL_KEY_LEN];

	digest_of(DIGEST_SHA256, spki.data, spki.len, key);
	return serial_is_for_digest(serial, not_before_s, key);
}

bool serial_is_by(const char *serial, const char *authority_id)
{
	uint8_t have[SERIAL_LEN], begin[AUTHORITY_LEN];

	begin_of(authority_id, begin);
	return read_decimal(serial, have) && memcmp(have, begin, AUTHORITY_LEN) == 0;
}

bool serial_has_tag(const char *serial, uint16_t tag)
{
	uint8_t have[SERIAL_LEN];

	return read_decimal(serial, have) && (have[AUTHORITY_LEN] << 8 | have[AUTHORITY_LEN + 1]) == tag;
}
