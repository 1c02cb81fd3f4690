/* SPDX-License-Identifier: Apache-2.0 */
/* What comes here is a SPIFFE ID already: its characters and its segments are those of base/id.h. */
#include "config/naming.h"

#include "base/buf.h"
#include "base/gotext.h"
#include "base/span_text.h"

#include <string.h>

enum { LABEL_MAX = 63, SUBDOMAIN_MAX = 253, SEGMENTS = 4 };

static bool is_alnum(char c)
{
	return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
}

/* RFC 1123, as Kubernetes has it: a label, or with dots a subdomain. */
static bool is_dns_name(const char *text, size_t len, size_t max, const char *between)
{
	if (len == 0 || len > max || !is_alnum(text[0]) || !is_alnum(text[len - 1]))
		return false;
	for (size_t i = 0; i < len; i++)
		if (!is_alnum(text[i]) && strchr(between, text[i]) == NULL)
			return false;
	return true;
}

/* --- trust domains --- */

/* The environment that the name begins with, NULL: it is not of the form. */
static const char *environment_of(const struct config_naming *naming, const char *td)
{
	for (size_t i = 0; i < naming->environments.n; i++) {
		const char *name = naming->environments.items[i], *at = td + strlen(name);
		size_t labels = 0;

		if (strncmp(td, name, strlen(name)) != 0 || *at != '.')
			continue;
		do {
			size_t len = strcspn(++at, ".");

			if (!is_dns_name(at, len, LABEL_MAX, "-"))
				return NULL;
			labels++;
			at += len;
		} while (*at == '.');
		return labels >= 2 ? name : NULL;
	}
	return NULL;
}

const char *naming_check_trust_domain(const struct config_naming *naming, const char *td, struct arena *arena)
{
	OWN_BUF names = { 0 };

	if (naming->mode == NAMING_OFF || environment_of(naming, td) != NULL)
		return NULL;
	for (size_t i = 0; i < naming->environments.n; i++)
		buf_printf(&names, "%s%s", i > 0 ? ", " : "", naming->environments.items[i]);
	return arena_printf(arena,
			    "trust domain %s is not of the form {environment}.{organization}.{tld}, where the "
			    "environment is one of: %s",
			    go_quoted(arena, td), buf_text(&names));
}

const char *naming_check_federation(const struct config_naming *naming, const char *own, const char *other,
				    struct arena *arena)
{
	const char *ours = environment_of(naming, own), *theirs = environment_of(naming, other);

	if (naming->mode == NAMING_OFF || naming->across_environments || ours == NULL || theirs == NULL ||
	    strcmp(ours, theirs) == 0)
		return NULL;
	return arena_printf(arena, "trust domain %s is in environment %s, but the local trust domain is in %s",
			    go_quoted(arena, other), theirs, ours);
}

/* --- entries --- */

static size_t split(const char *path, const char **segments, size_t *lens)
{
	size_t n = 0;

	while (*path == '/') {
		size_t len = strcspn(++path, "/");

		if (n < SEGMENTS) {
			segments[n] = path;
			lens[n] = len;
		}
		n++;
		path += len;
	}
	return n;
}

/* /ns/.../sa/...: the selectors say the same. */
static const char *check_selectors(const struct naming_entry *entry, const char *namespace, const char *account,
				   struct arena *arena)
{
	const char *ns = arena_printf(arena, "ns:%s", namespace), *sa = arena_printf(arena, "sa:%s", account);
	const char *lacks;

	if (!entry->has_selectors)
		return NULL;
	lacks = !entry->carries(entry->ctx, "k8s", ns) ? ns : !entry->carries(entry->ctx, "k8s", sa) ? sa : NULL;
	if (lacks == NULL)
		return NULL;
	return arena_printf(arena, "path %s requires the selector %s, which the entry does not have",
			    go_quoted(arena, entry->path), go_quoted(arena, arena_printf(arena, "k8s:%s", lacks)));
}

const char *naming_check_entry(const struct config_naming *naming, const struct naming_entry *entry,
			       struct arena *arena)
{
	const char *segments[SEGMENTS];
	size_t lens[SEGMENTS], n;

	if (naming->mode == NAMING_OFF || entry->path == NULL ||
	    (entry->parent_path != NULL && strcmp(entry->parent_path, "/spire/server") == 0))
		return NULL;
	n = split(entry->path, segments, lens);
	if (entry->downstream && n == 1)
		return NULL;
	if (n == SEGMENTS && bytes_spell(segments[0], lens[0], "ns") && bytes_spell(segments[2], lens[2], "sa") &&
	    is_dns_name(segments[1], lens[1], LABEL_MAX, "-") && is_dns_name(segments[3], lens[3], SUBDOMAIN_MAX, "-."))
		return check_selectors(entry, arena_strndup(arena, segments[1], lens[1]), segments[3], arena);
	if (n == SEGMENTS &&
	    ((bytes_spell(segments[0], lens[0], "region") && bytes_spell(segments[2], lens[2], "service")) ||
	     (bytes_spell(segments[0], lens[0], "cluster") && bytes_spell(segments[2], lens[2], "app"))))
		return NULL;
	return arena_printf(arena,
			    "path %s matches none of /ns/{namespace}/sa/{service-account}, "
			    "/region/{region}/service/{name}, /cluster/{cluster}/app/{name}%s",
			    go_quoted(arena, entry->path), entry->downstream ? ", or a single segment" : "");
}
