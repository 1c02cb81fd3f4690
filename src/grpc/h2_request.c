/* SPDX-License-Identifier: Apache-2.0 */
/* The header list of a request by RFC 9113 section 8, but for ":authority", which may be anything or missing: gRPC clients of
 * a UNIX socket put its path there, and it means nothing to us. nghttp2 would refuse them, so its own check is off. */
#include "grpc/h2_request.h"

#include "base/span_text.h"
#include "grpc/h2_inside.h"

#include <string.h>

enum { METHOD = 1, SCHEME = 2, PATH = 4, AUTHORITY = 8, REGULAR = 16 };

static const struct {
	const char *name;
	unsigned bit;
	int (*check)(const uint8_t *value, size_t len);
} pseudo[] = {
	{ ":method", METHOD, nghttp2_check_method },
	{ ":scheme", SCHEME, nghttp2_check_header_value_rfc9113 },
	{ ":path", PATH, nghttp2_check_path },
	{ ":authority", AUTHORITY, nghttp2_check_header_value_rfc9113 },
};

static bool pseudo_fits(unsigned *seen, const uint8_t *name, size_t name_len, const uint8_t *value, size_t value_len)
{
	for (size_t i = 0; i < sizeof pseudo / sizeof pseudo[0]; i++) {
		if (!bytes_spell(name, name_len, pseudo[i].name))
			continue;
		if ((*seen & (pseudo[i].bit | REGULAR)) != 0 || !pseudo[i].check(value, value_len))
			return false;
		*seen |= pseudo[i].bit;
		return true;
	}
	return false;
}

/* Those that speak of an HTTP/1.1 connection. */
static bool is_foreign(const uint8_t *name, size_t name_len, const uint8_t *value, size_t value_len)
{
	static const char *const names[] = { "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade" };

	for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
		if (bytes_spell(name, name_len, names[i]))
			return true;
	return bytes_spell(name, name_len, "te") && !bytes_spell(value, value_len, "trailers");
}

bool h2_header_fits(unsigned *seen, const uint8_t *name, size_t name_len, const uint8_t *value, size_t value_len)
{
	if (name_len > 0 && name[0] == ':')
		return pseudo_fits(seen, name, name_len, value, value_len);
	*seen |= REGULAR;
	return nghttp2_check_header_name(name, name_len) && nghttp2_check_header_value_rfc9113(value, value_len) &&
	       !is_foreign(name, name_len, value, value_len);
}

bool h2_headers_are_whole(unsigned seen)
{
	const unsigned all = METHOD | SCHEME | PATH;

	return (seen & all) == all;
}

/* No other frame may interrupt a header block, so it belongs to the newest stream. */
bool h2_has_partial_headers(const struct h2 *h2)
{
	return !list_empty(&h2->streams) && LIST_ITEM(h2->streams.prev, struct h2_stream, link)->user == NULL;
}
