/* SPDX-License-Identifier: Apache-2.0 */
/* RFC 3986 with the habits of Go's net/url: a scheme is letters first, a host may be anything printable, escapes must
 * be whole, and a path that is no valid encoding of itself is decoded and encoded again. */
#include "base/url.h"

#include "base/buf.h"
#include "base/gotext.h"
#include "base/host_name.h"

#include <ctype.h>
#include <string.h>

enum part { PART_HOST, PART_PATH, PART_FRAGMENT };

static bool is_in(const char *set, char c)
{
	return c != '\0' && strchr(set, c) != NULL;
}

static bool is_plain(char c)
{
	return isalnum((unsigned char)c) || is_in("-_.~", c);
}

/* Does this byte, decoded, have to be written as %XX? */
static bool must_escape(char c, enum part part)
{
	if (is_plain(c))
		return false;
	if (part == PART_HOST)
		return !is_in("!$&'()*+,;=:[]<>\"", c);
	if (is_in("$&+,/:;=?@", c))
		return part == PART_PATH && c == '?';
	return part != PART_FRAGMENT || !is_in("!()*", c);
}

/* May this byte stand in a written path or fragment as it is? */
static bool is_valid_written(char c, enum part part)
{
	return is_in("!$&'()*+,;=:@[]%", c) || !must_escape(c, part);
}

static enum code bad_escape(const char *at, struct err *err)
{
	return err_set(err, CODE_INVALID_ARGUMENT, "invalid URL escape \"%.3s\"", at);
}

/* Checks escapes; in a host only those of bytes above 127, and only printable ones beside. */
static enum code check(const char *text, enum part part, struct err *err)
{
	for (const char *at = text; *at != '\0'; at++) {
		if (*at == '%') {
			if (hex_digit(at[1]) < 0 || hex_digit(at[2]) < 0 || (part == PART_HOST && hex_digit(at[1]) < 8))
				return bad_escape(at, err);
			at += 2;
		} else if (part == PART_HOST && (unsigned char)*at < 0x80 && must_escape(*at, part)) {
			return err_set(err, CODE_INVALID_ARGUMENT, "invalid character \"%c\" in host name", *at);
		}
	}
	return CODE_OK;
}

static const char *decode(const char *text, struct arena *arena)
{
	char *out = arena_alloc(arena, strlen(text) + 1), *to = out;

	for (const char *at = text; *at != '\0'; at++) {
		if (*at == '%') {
			*to++ = (char)(hex_digit(at[1]) << 4 | hex_digit(at[2]));
			at += 2;
		} else {
			*to++ = *at;
		}
	}
	*to = '\0';
	return out;
}

static void encode_one(struct buf *out, char c, enum part part)
{
	if (must_escape(c, part))
		buf_printf(out, "%%%02X", (unsigned char)c);
	else
		buf_put(out, (uint8_t)c);
}

static bool is_fit(const char *written, enum part part)
{
	for (; *written != '\0'; written++)
		if (!is_valid_written(*written, part))
			return false;
	return true;
}

/* As written if that is fit to be, else decoded and encoded. */
static void put_written(struct buf *out, const char *text, enum part part)
{
	if (is_fit(text, part)) {
		buf_puts(out, text);
		return;
	}
	for (; *text != '\0'; text++) {
		if (*text == '%') {
			encode_one(out, (char)((unsigned)hex_digit(text[1]) << 4 | (unsigned)hex_digit(text[2])), part);
			text += 2;
		} else {
			encode_one(out, *text, part);
		}
	}
}

/* --- parsing --- */

/* "" or ":" and digits. */
static enum code check_port(const char *text, struct err *err)
{
	if (text[0] == '\0' || (text[0] == ':' && strspn(text + 1, "0123456789") == strlen(text + 1)))
		return CODE_OK;
	return err_set(err, CODE_INVALID_ARGUMENT, "invalid port \"%s\" after host", text);
}

static enum code parse_host(const char *text, struct arena *arena, const char **out, struct err *err)
{
	const char *colon = strrchr(text, ':');

	if (text[0] == '[') {
		const char *end = strrchr(text, ']');

		if (end == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "missing ']' in host");
		TRY(check_port(end + 1, err));
	} else if (colon != NULL) {
		TRY(check_port(colon, err));
	}
	TRY(check(text, PART_HOST, err));
	*out = decode(text, arena);
	return CODE_OK;
}

static enum code parse_authority(char **rest, struct arena *arena, struct url *out, struct err *err)
{
	char *authority = *rest + 2, *slash = strchr(authority, '/'), *at;

	*rest = slash == NULL ? "" : arena_strdup(arena, slash);
	if (slash != NULL)
		*slash = '\0';
	out->has_authority = true;
	at = strrchr(authority, '@');
	out->has_user = at != NULL;
	if (at != NULL) {
		*at = '\0';
		for (const char *c = authority; *c != '\0'; c++)
			if (!isalnum((unsigned char)*c) && !is_in("-._:~!$&'()*+,;=%@", *c))
				return err_set(err, CODE_INVALID_ARGUMENT, "net/url: invalid userinfo");
		TRY(check(authority, PART_PATH, err));
		out->user = decode(authority, arena);
	}
	return parse_host(at == NULL ? authority : at + 1, arena, &out->host, err);
}

/* Takes "scheme:" off. */
static enum code parse_scheme(char **rest, struct arena *arena, struct url *out, struct err *err)
{
	size_t len = strspn(*rest, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-.");
	char *scheme;

	if ((*rest)[0] == ':')
		return err_set(err, CODE_INVALID_ARGUMENT, "missing protocol scheme");
	if (!isalpha((unsigned char)(*rest)[0]) || (*rest)[len] != ':')
		return CODE_OK;
	scheme = arena_strndup(arena, *rest, len);
	for (char *c = scheme; *c != '\0'; c++)
		*c = (char)tolower((unsigned char)*c);
	out->scheme = scheme;
	*rest += len + 1;
	return CODE_OK;
}

/* Cuts at the first `mark`; what follows, or NULL. */
static char *cut(char *text, char mark)
{
	char *at = strchr(text, mark);

	if (at == NULL)
		return NULL;
	*at = '\0';
	return at + 1;
}

static enum code parse_parts(char *rest, struct arena *arena, struct url *out, struct err *err)
{
	char *fragment = cut(rest, '#'), *query;

	if (fragment != NULL) {
		TRY(check(fragment, PART_FRAGMENT, err));
		out->fragment = fragment;
	}
	TRY(parse_scheme(&rest, arena, out, err));
	query = cut(rest, '?');
	out->has_query = query != NULL;
	out->query = query == NULL ? "" : query;
	if (rest[0] != '/') {
		if (out->scheme[0] != '\0') {
			out->opaque = rest;
			return CODE_OK;
		}
		if (strcspn(rest, ":") < strcspn(rest, "/"))
			return err_set(err, CODE_INVALID_ARGUMENT, "first path segment in URL cannot contain colon");
	}
	if (strncmp(rest, "//", 2) == 0 && (out->scheme[0] != '\0' || rest[2] != '/'))
		TRY(parse_authority(&rest, arena, out, err));
	TRY(check(rest, PART_PATH, err));
	out->path = rest;
	return CODE_OK;
}

enum code url_parse(const char *text, struct arena *arena, struct url *out, struct err *err)
{
	struct url url = {
		.scheme = "", .opaque = "", .host = "", .path = "", .query = "", .fragment = "", .user = ""
	};
	enum code rc = CODE_OK;

	for (const char *at = text; *at != '\0' && rc == CODE_OK; at++)
		if ((unsigned char)*at < 0x20 || *at == 0x7f)
			rc = err_set(err, CODE_INVALID_ARGUMENT, "net/url: invalid control character in URL");
	if (rc == CODE_OK)
		rc = parse_parts(arena_strdup(arena, text), arena, &url, err);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "parse %s", go_quoted(arena, text));
	*out = url;
	return CODE_OK;
}

const char *url_text(const struct url *url, struct arena *arena)
{
	OWN_BUF out = { 0 };

	if (url->scheme[0] != '\0')
		buf_printf(&out, "%s:", url->scheme);
	buf_puts(&out, url->opaque);
	if (url->has_authority) {
		buf_puts(&out, "//");
		for (const char *c = url->host; *c != '\0'; c++)
			encode_one(&out, *c, PART_HOST);
	}
	put_written(&out, url->path, PART_PATH);
	if (url->has_query)
		buf_printf(&out, "?%s", url->query);
	if (url->fragment[0] != '\0') {
		buf_put(&out, '#');
		put_written(&out, url->fragment, PART_FRAGMENT);
	}
	return arena_strdup(arena, buf_text(&out));
}

const char *url_address(const struct url *url, struct arena *arena)
{
	const char *port = host_port(url->host);

	if (port != NULL && port[0] != '\0')
		return url->host;
	return arena_printf(arena, "%s%s%d", url->host, port == NULL ? ":" : "",
			    strcmp(url->scheme, "http") == 0 ? 80 : 443);
}

const char *url_join(const char *base, const char *path, struct arena *arena)
{
	size_t len = strlen(base);

	while (len > 0 && base[len - 1] == '/')
		len--;
	return arena_printf(arena, "%.*s%s", (int)len, base, path);
}

/* `path` begins with a slash. */
static const char *remove_dot_segments(const char *path, struct arena *arena)
{
	char *out = arena_alloc(arena, strlen(path) + 2);
	size_t len = 0;

	for (size_t n; *path != '\0'; path += n) {
		bool is_dots;

		n = 1 + strcspn(path + 1, "/");
		is_dots = (n == 2 || n == 3) && strncmp(path, "/..", n) == 0;
		if (!is_dots) {
			memcpy(out + len, path, n);
			len += n;
		}
		while (is_dots && n == 3 && len > 0 && out[--len] != '/')
			;
		if (is_dots && path[n] == '\0')
			out[len++] = '/';
	}
	out[len] = '\0';
	return out;
}

enum code url_resolve(const struct url *base, const char *location, struct arena *arena, struct url *out,
		      struct err *err)
{
	const char *slash = strrchr(base->path, '/');
	struct url next;

	TRY(url_parse(location, arena, &next, err));
	if (next.scheme[0] == '\0' && !next.has_authority) {
		struct url relative = next;

		next = *base;
		if (relative.path[0] == '/')
			next.path = relative.path;
		else if (relative.path[0] != '\0')
			next.path = arena_printf(arena, "%.*s/%s", slash == NULL ? 0 : (int)(slash - base->path),
						 base->path, relative.path);
		if (relative.path[0] != '\0' || relative.has_query) {
			next.query = relative.query;
			next.has_query = relative.has_query;
		}
	}
	if (next.scheme[0] == '\0')
		next.scheme = base->scheme;
	next.path = remove_dot_segments(next.path, arena);
	*out = next;
	return CODE_OK;
}

void url_escape(struct buf *out, const char *text, const char *keep)
{
	for (const char *c = text; *c != '\0'; c++)
		if (is_plain(*c) || is_in(keep, *c))
			buf_put(out, (uint8_t)*c);
		else
			buf_printf(out, "%%%02X", (unsigned char)*c);
}

const char *url_query_value(const char *query, const char *name, size_t nth, struct arena *arena)
{
	size_t name_len = strlen(name), len;

	for (const char *at = query; *at != '\0'; at += len + (at[len] == '&')) {
		char *value;

		len = strcspn(at, "&");
		if (len <= name_len || strncmp(at, name, name_len) != 0 || at[name_len] != '=' || nth-- > 0)
			continue;
		value = arena_strndup(arena, at + name_len + 1, len - name_len - 1);
		for (char *plus = value; (plus = strchr(plus, '+')) != NULL;)
			*plus = ' ';
		if (check(value, PART_PATH, NULL) != CODE_OK || strstr(value, "%00") != NULL)
			return NULL;
		return decode(value, arena);
	}
	return NULL;
}

bool url_is_endpoint(const char *text)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct url url;

	return url_parse(text, arena, &url, NULL) == CODE_OK && url.host[0] != '\0' && !url.has_user &&
	       !url.has_query && (strcmp(url.scheme, "https") == 0 || strcmp(url.scheme, "http") == 0);
}
