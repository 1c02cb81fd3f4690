/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_URL_H
#define BASE_URL_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"

#include <stdbool.h>

/* URLs as Go's net/url reads and writes them, because SPIRE stores what it reads and prints what it stored. */
struct url {
	const char *scheme;   /* lower case; "" = none */
	const char *opaque;   /* "a.test" of "https:a.test"; then there is nothing else but query and fragment */
	const char *host;     /* with the port, decoded; brackets stay: "[::1]:443" */
	const char *path;     /* as written, %XX and all; "" = none */
	const char *query;    /* as written, without "?" */
	const char *fragment; /* as written, without "#" */
	const char *user;     /* "name:password", decoded; "" = none */
	bool has_user;        /* there is an "@" in the authority */
	bool has_authority;   /* there is a "//" */
	bool has_query;       /* there is a "?" */
};

/* INVALID_ARGUMENT `parse "text": what is wrong`. */
enum code url_parse(const char *text, struct arena *arena, struct url *out, struct err *err);

/* In Go's form: what has to be escaped is. Not for one with a user. */
const char *url_text(const struct url *url, struct arena *arena);

/* Returns HOST:PORT. The default port is 80 for http, and 443 otherwise. */
const char *url_address(const struct url *url, struct arena *arena);

/* Appends `path`, which is empty or begins with a slash, to a base URL or path. The base may end with slashes. */
const char *url_join(const char *base, const char *path, struct arena *arena);

/* Resolves the reference `location` against `base` (RFC 3986, section 5.2). */
enum code url_resolve(const struct url *base, const char *location, struct arena *arena, struct url *out,
		      struct err *err);

/* Appends %XX for all but what RFC 3986 section 2.3 calls unreserved, and the bytes of `keep`. */
void url_escape(struct buf *out, const char *text, const char *keep);

/* Returns the decoded value of the parameter `name` in a query of the form a=1&b=2, or of its occurrence number `nth`
 * (from 0). NULL if there is none, or if the value has a malformed escape or a NUL. */
const char *url_query_value(const char *query, const char *name, size_t nth, struct arena *arena);

/* Whether `text` is an http or https URL with a host, and without credentials or a query. */
bool url_is_endpoint(const char *text);

#endif
