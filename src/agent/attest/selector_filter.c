/* SPDX-License-Identifier: Apache-2.0 */
/* Each rule says how much of a selector's start is safe to show, and the shortest answer wins. */
#include "agent/attest/selector_filter.h"

#include "base/redact.h"
#include "base/span_text.h"

#include <sys/param.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-/:"

static bool is_of_kinds(const char *selector, struct strings kinds)
{
	for (size_t i = 0; i < kinds.n; i++) {
		const char *rest = text_after(selector, kinds.items[i]);

		if (rest != NULL && (*rest == '\0' || *rest == ':'))
			return true;
	}
	return kinds.items == NULL;
}

/* Where the value begins that follows `key`, or the selector's end. */
static const char *value_after(const char *key)
{
	const char *end = key + strcspn(key, ":=");

	return end + (*end != '\0');
}

/* Stops before the value of an environment variable, or of any key whose name suggests a secret. */
static const char *safe_by_name(const char *selector)
{
	static const char *const words[] = { ":env:", "pass", "pwd", "secret", "token", "key", "auth", "credential" };
	const char *end = selector + strlen(selector);

	for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
		const char *word = strcasestr(strchrnul(selector, ':'), words[i]);

		if (word != NULL)
			end = MIN(end, value_after(word + strlen(words[i])));
	}
	return end;
}

/* A label or a plugin's selector can hold a command line, a document or a connection string under a harmless name.
 * The other built-in selectors are names and paths. */
static const char *safe_by_form(const char *selector)
{
	const char *label = text_after(selector, "docker:label:"), *end = selector + strlen(selector), *text;

	if (label != NULL)
		return label[strspn(label, NAME_CHARACTERS)] == '\0' ? end : value_after(label);
	if (text_after(selector, "unix:") || text_after(selector, "systemd:") || text_after(selector, "k8s:"))
		return end;
	text = strpbrk(selector, "= \t\n\"'");
	return text != NULL ? text + 1 : end;
}

const char *selector_filter(const char *selector, struct strings kinds, struct arena *arena)
{
	const char *by_name, *by_form, *end;

	if (!is_of_kinds(selector, kinds))
		return NULL;
	/* This comes first, because a cut could remove the @ by which the password of a URL is found. */
	selector = redact_string(&(struct redactor){ 0 }, selector, arena);
	by_name = safe_by_name(selector);
	by_form = safe_by_form(selector);
	end = MIN(by_name, by_form);
	return *end == '\0' ? selector : arena_printf(arena, "%.*s" REDACTED, (int)(end - selector), selector);
}
