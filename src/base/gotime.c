/* SPDX-License-Identifier: Apache-2.0 */
#include "base/gotime.h"

#include "base/buf.h"
#include "base/gotext.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define LAYOUT "2006-01-02 15:04:05 -0700 -07"
#define DIGITS "0123456789"

enum { OFFSET_MAX_S = 24 * 3600 };

/* Reads a date and a time of day as UTC, and skips a fraction of a second. Returns the rest of the text, or NULL. */
static const char *parse_clock(const char *text, const char *layout, int64_t *unix_s)
{
	struct tm tm = { 0 };
	const char *rest = strptime(text, layout, &tm);
	char date[GO_TIME_MAX], seconds[GO_TIME_MAX];

	if (rest == NULL)
		return NULL;
	*unix_s = timegm(&tm);
	/* strptime accepts February 30 and missing digits. Such a time does not print as it was written. */
	strftime(date, sizeof date, "%04Y-%m-%d", &tm);
	strftime(seconds, sizeof seconds, ":%M:%S", &tm);
	if (strncmp(text, date, strlen(date)) != 0 || strncmp(rest - strlen(seconds), seconds, strlen(seconds)) != 0)
		return NULL;
	if ((*rest == '.' || *rest == ',') && strspn(rest + 1, DIGITS) > 0)
		rest += 1 + strspn(rest + 1, DIGITS);
	return rest;
}

/* Applies the zone offset that `text` begins with. Returns the rest of the text, or NULL. */
static const char *parse_zone(const char *text, int64_t *unix_s)
{
	struct tm tm = { 0 };
	const char *rest = text != NULL ? strptime(text, "%z", &tm) : NULL;

	if (rest == NULL || labs(tm.tm_gmtoff) > OFFSET_MAX_S)
		return NULL;
	*unix_s -= tm.tm_gmtoff;
	return rest;
}

/* Whether `text` is `len` bytes long, and begins with a space, a sign and `digits` digits. */
static bool is_offset(const char *text, size_t digits, size_t len)
{
	return text != NULL && strlen(text) == len && text[0] == ' ' && (text[1] == '+' || text[1] == '-') &&
	       strspn(text + 2, DIGITS) == digits;
}

enum code go_parse_time(const char *text, int64_t *unix_s, struct err *err)
{
	int64_t parsed = 0;
	const char *zones = parse_clock(text, "%Y-%m-%d %T", &parsed);
	OWN_BUF quoted = { 0 };

	/* A SPIRE server ignores a filter in any other form, so the CLI must not accept more. */
	if (is_offset(zones, 4, strlen(" -0700 -07")) && is_offset(parse_zone(zones, &parsed), 2, strlen(" -07"))) {
		*unix_s = parsed;
		return CODE_OK;
	}
	go_quote(&quoted, text);
	if (strspn(text, DIGITS) < 4)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "parsing time %s as \"" LAYOUT "\": cannot parse %s as \"2006\"", buf_text(&quoted),
			       buf_text(&quoted));
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "parsing time %s as \"" LAYOUT "\": the format differs, or a number is out of range",
		       buf_text(&quoted));
}

bool go_parse_rfc3339(const char *text, int64_t *unix_s)
{
	int64_t parsed = 0;
	const char *rest = parse_zone(parse_clock(text, "%Y-%m-%dT%T", &parsed), &parsed);

	if (rest == NULL || *rest != '\0')
		return false;
	*unix_s = parsed;
	return true;
}

/* A moment beyond what a calendar of 32-bit years holds is shown as its number. */
static const char *format(int64_t unix_s, const struct tm *tm, const char *form, char out[GO_TIME_MAX])
{
	if (tm == NULL || strftime(out, GO_TIME_MAX, form, tm) == 0)
		snprintf(out, GO_TIME_MAX, "%lld s since 1970", (long long)unix_s);
	return out;
}

/* %Y is not padded for years before 1000, Go pads it to four digits. */
const char *go_time_utc(int64_t unix_s, char out[GO_TIME_MAX])
{
	time_t when = (time_t)unix_s;
	struct tm tm;

	return format(unix_s, gmtime_r(&when, &tm), "%04Y-%m-%d %H:%M:%S +0000 UTC", out);
}

const char *go_time_local(int64_t unix_s, char out[GO_TIME_MAX])
{
	time_t when = (time_t)unix_s;
	const char *zone = getenv("TZ");
	struct tm tm;

	if (zone != NULL && zone[0] == '\0') /* Go calls this zone "UTC". glibc on Debian 13 calls it "Universal". */
		return go_time_utc(unix_s, out);
	tzset();
	return format(unix_s, localtime_r(&when, &tm), "%04Y-%m-%d %H:%M:%S %z %Z", out);
}

const char *go_time_rfc3339(int64_t unix_s, char out[GO_TIME_MAX])
{
	time_t when = (time_t)unix_s;
	struct tm tm;

	return format(unix_s, gmtime_r(&when, &tm), "%04Y-%m-%dT%H:%M:%SZ", out);
}
