/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/suspect.h"

#include "base/clock.h"
#include "base/duration_text.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "base/text_hint.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#define COUNT(table) (sizeof(table) / sizeof(table)[0])
#define END_OF_YEAR_9999 INT64_C(253402300799)

enum { DAY = 86400, TIMESTAMP_MIN = 1000000000, MINUTE_IN_MS = 60000, HOUR_IN_MS = 3600000 };

enum meaning { OTHER, UNIX_TIME, LIFETIME, LIST_ITEM, SELECTOR };

/* A LIFETIME is in seconds, unless its flag takes a duration. */
static const struct {
	const char *flag, *key;
	enum meaning meaning;
} values[] = {
	{ "entryExpiry", "entryExpiry", UNIX_TIME },
	{ "x509SVIDTTL", "x509_svid_ttl", LIFETIME },
	{ "jwtSVIDTTL", "jwt_svid_ttl", LIFETIME },
	{ "ttl", "", LIFETIME },
	{ "expiredFor", "", LIFETIME },
	{ "renewIn", "", LIFETIME },
	{ "dns", "dns_names", LIST_ITEM },
	{ "federatesWith", "federates_with", LIST_ITEM },
	{ "audience", "", LIST_ITEM },
	{ "dataDir", "", LIST_ITEM },
	{ "selector", "", SELECTOR },
};

static enum meaning meaning_of(const char *name)
{
	bool flag = name[0] == '-';

	for (size_t i = 0; i < COUNT(values); i++)
		if (strcmp(flag ? values[i].flag : values[i].key, name + flag) == 0)
			return values[i].meaning;
	return OTHER;
}

/* ---- times and durations ---- */

static const char *check_time(const char *name, int64_t value, struct arena *arena)
{
	const char *date = go_time_rfc3339(value, arena_alloc(arena, GO_TIME_MAX));

	if (value > END_OF_YEAR_9999)
		return arena_printf(arena, "%s %" PRId64 " is %s; the unit is seconds since 1970, not milliseconds",
				    name, value, date);
	if (value != 0 && value < TIMESTAMP_MIN)
		return arena_printf(
			arena, "%s %" PRId64 " is %s, which is in the past; give seconds since 1970, not a duration",
			name, value, date);
	if (value != 0 && value < clock_wall_s())
		return arena_printf(arena, "%s %" PRId64 " is %s, which is in the past", name, value, date);
	return NULL;
}

/* Whole minutes or hours in milliseconds are rarely whole days in seconds. */
static const char *check_seconds(const char *name, int64_t value, struct arena *arena)
{
	bool milliseconds = value > DAY && value % MINUTE_IN_MS == 0 && (value % DAY != 0 || value % HOUR_IN_MS == 0);

	if (value > INT32_MAX || (value < TIMESTAMP_MIN && !milliseconds))
		return NULL;
	return arena_printf(arena, "%s %" PRId64 " is %" PRId64 " days; give a duration in seconds, not %s", name,
			    value, value / DAY, value < TIMESTAMP_MIN ? "in milliseconds" : "a point in time");
}

const char *suspect_number(const char *key, int64_t value, struct arena *arena)
{
	enum meaning meaning = meaning_of(key);

	if (value != 0 && strcasecmp(key, "wit_svid_ttl") == 0)
		return "wit_svid_ttl is ignored, because WIT-SVIDs are not supported";
	if (meaning == UNIX_TIME)
		return check_time(key, value, arena);
	return meaning == LIFETIME ? check_seconds(key, value, arena) : NULL;
}

static const char *check_duration(const char *name, int64_t ns, struct arena *arena)
{
	if (ns < 0) /* only SPIRE's names accept that */
		return arena_printf(arena, "%s %s is negative", name, duration_exact(ns, arena));
	if (meaning_of(name) != LIFETIME || ns == 0 || ns >= GO_SECOND)
		return NULL;
	return arena_printf(arena, "%s %s is less than a second (\"ms\" means milliseconds, and \"m\" minutes)", name,
			    duration_exact(ns, arena));
}

/* ---- texts and lists ---- */

static const char *const stock_types[] = { "unix", "k8s", "docker", "systemd", "k8s_psat", "x509pop", "spiffe_id" };

static bool has_edge_blank(const char *text)
{
	size_t len = strlen(text);

	return len > 0 && (strchr(" \t\r\n", text[0]) != NULL || strchr(" \t\r\n", text[len - 1]) != NULL);
}

static bool begins_with_type(const char *text, const char *type)
{
	return strncmp(text, type, strlen(type)) == 0 && text[strlen(type)] == ':';
}

/* Paths, labels and subjects may contain commas; the IDs and names of these types may not. */
static bool joins_selectors(const char *type, const char *value)
{
	bool plain = strcmp(type, "k8s") == 0 || strcmp(type, "k8s_psat") == 0 ||
		     (strcmp(type, "unix") == 0 && !begins_with_type(value, "path"));

	if (plain && strchr(value, ',') != NULL)
		return true;
	for (const char *at = strpbrk(value, ",; "); at != NULL; at = strpbrk(at + 1, ",; ")) {
		if (begins_with_type(at + 1, type))
			return true;
		for (size_t i = 0; i < COUNT(stock_types); i++)
			if (begins_with_type(at + 1, stock_types[i]))
				return true;
	}
	return false;
}

static const char *selector_problem(const char *type, const char *value)
{
	if (has_edge_blank(type) || has_edge_blank(value))
		return "has leading or trailing whitespace, which must match exactly";
	return joins_selectors(type, value) ? "is one selector, not a list; give each selector separately" : NULL;
}

const char *suspect_selector(const char *type, const char *value, struct arena *arena)
{
	const char *problem = selector_problem(type, value);

	for (size_t i = 0; i < COUNT(stock_types); i++)
		if (strcasecmp(type, stock_types[i]) == 0 && strcmp(type, stock_types[i]) != 0)
			return arena_printf(arena,
					    "selector type %s does not match \"%s\" (selectors are case-sensitive)",
					    go_quoted(arena, type), stock_types[i]);
	if (problem == NULL)
		return NULL;
	return arena_printf(arena, "selector %s %s", go_quoted(arena, arena_printf(arena, "%s:%s", type, value)),
			    problem);
}

static const char *check_characters(const char *name, const char *value, struct arena *arena)
{
	OWN_BUF cause = { 0 };

	if (strcmp(name + (name[0] == '-'), "hint") == 0 || !text_explain_first(value, &cause)) /* a hint is prose */
		return NULL;
	return arena_printf(arena, "%s %s: %s", name, go_quoted(arena, value), buf_text(&cause));
}

const char *suspect_text(const char *key, const char *value, struct arena *arena)
{
	const char *problem = check_characters(key, value, arena), *colon = strchr(value, ':');
	enum meaning meaning = meaning_of(key);

	if (problem != NULL)
		return problem;
	if (meaning == SELECTOR && colon != NULL)
		return suspect_selector(arena_strndup(arena, value, (size_t)(colon - value)), colon + 1, arena);
	if (meaning == LIST_ITEM && strpbrk(value, ",;") != NULL)
		return arena_printf(arena, "%s %s is one value, not a list; give each value separately", key,
				    go_quoted(arena, value));
	return NULL;
}

/* ---- flags ---- */

static void warn(const char *text)
{
	if (text != NULL)
		fprintf(stderr, "Warning: %s\n", text);
}

void suspect_flags(const struct flag_set *set, const void *options, struct arena *arena)
{
	for (const struct flag *flag = set->flags; flag->type != FLAG_TYPE_END; flag++) {
		const void *field = (const char *)options + flag->offset;
		const struct strings *list = field;
		const char *name = arena_printf(arena, "-%s", flag->name);

		if (flag->type == FLAG_TYPE_INT)
			warn(suspect_number(name, *(const int64_t *)field, arena));
		else if (flag->type == FLAG_TYPE_DURATION)
			warn(check_duration(name, *(const int64_t *)field, arena));
		else if (flag->type == FLAG_TYPE_STRING && !flag->secret && *(const char *const *)field != NULL)
			warn(check_characters(name, *(const char *const *)field, arena));
		for (size_t i = 0; flag->type == FLAG_TYPE_STRINGS && i < list->n; i++)
			warn(suspect_text(name, list->items[i], arena));
	}
}
