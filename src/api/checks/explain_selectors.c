/* SPDX-License-Identifier: Apache-2.0 */
/* The workload selectors of SPIRE 1.15, and which of them the agent produces. */
#include "api/checks/explain_selectors.h"

#include "base/string_list.h"
#include "cli/guess.h"
#include "config/config.h"

#include <ctype.h>
#include <string.h>

#define AGENT NAME "-agent"
#define NO_SIGSTORE AGENT " cannot produce it, because it does not verify image signatures"
#define NODE_ATTESTORS "oidc k8s_psat x509pop aws_iid gcp_iit azure_msi tpm_devid http_challenge"

/* The first row that matches applies. */
static const struct row {
	const char *type;
	const char *kinds; /* separated by spaces; NULL: any */
	const char *note;  /* NULL: the agent always produces it */
	bool is_never;     /* no configuration of the agent produces it */
} rows[] = {
	{ "unix", "uid user gid group supplementary_gid supplementary_group" },
	{ "unix", "path sha256", "an agent produces it only with discover_workload_path = true" },
	{ "systemd", "id fragment_path" },
	{ "docker", "label env image_id image_config_digest" },
	{ "k8s", "ns sa node-name container-name container-image pod-uid pod-name pod-label pod-owner pod-owner-uid "
		 "pod-image pod-image-count pod-init-image pod-init-image-count" },
	{ "k8s", "ns-label", "an agent produces it only with enable_namespace_labels = true" },
	{ "k8s",
	  "uid resource plural group version apiVersion kind name namespace key label owner-key owner-uid "
	  "controller-key controller-uid",
	  AGENT " cannot produce it, because only the SPIFFE Broker API does", true },
	{ "slurm", NULL, AGENT " produces it only with SPIRE's slurm attestor as an external plugin" },
	{ "windows", NULL, AGENT " cannot produce it, because it runs only on Linux", true },
};

static bool has_word(const char *words, const char *word, size_t len)
{
	for (const char *at = words; *at != '\0'; at += strspn(at, " ")) {
		size_t n = strcspn(at, " ");

		if (n == len && strncmp(at, word, len) == 0)
			return true;
		at += n;
	}
	return false;
}

static bool is_sigstore(const Pb__Selector *selector)
{
	return (strcmp(selector->type, "k8s") == 0 || strcmp(selector->type, "docker") == 0) &&
	       (strncmp(selector->value, "image-signature", strlen("image-signature")) == 0 ||
		strncmp(selector->value, "image-attestations", strlen("image-attestations")) == 0);
}

size_t selector_kind_len(const Pb__Selector *selector)
{
	return strcspn(selector->value, ":");
}

bool explain_may_repeat(const Pb__Selector *selector)
{
	const char *const texts[] = { selector->type, selector->value };

	for (size_t i = 0; i < 2; i++)
		for (const char *at = texts[i]; *at != '\0'; at++)
			if (*at == '`' || iscntrl((unsigned char)*at))
				return false;
	return true;
}

static bool is_kind(const Pb__Selector *selector, const char *type, const char *kinds)
{
	return strcmp(selector->type, type) == 0 &&
	       (kinds == NULL || has_word(kinds, selector->value, selector_kind_len(selector)));
}

/* NULL: the type or the kind is unknown. */
static const struct row *row_of(const Pb__Selector *selector)
{
	static const struct row sigstore = { .note = NO_SIGSTORE, .is_never = true };

	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
		if (is_kind(selector, rows[i].type, rows[i].kinds))
			return &rows[i];
	return is_sigstore(selector) ? &sigstore : NULL;
}

static struct guess nearest_type(const Pb__Selector *selector)
{
	struct guess guess = { selector->type };

	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
		guess_offer(&guess, rows[i].type);
	return guess;
}

static struct selector_verdict check_unknown(const Pb__Selector *selector, struct arena *arena)
{
	struct guess type = nearest_type(selector);
	struct guess kind = { arena_strndup(arena, selector->value, selector_kind_len(selector)) };
	struct selector_verdict out = { SELECTOR_DOUBTFUL,
					AGENT " cannot produce it, because its attestor has no such selector",
					"check the spelling" };

	if (has_word(NODE_ATTESTORS, selector->type, strlen(selector->type)))
		return (struct selector_verdict){ SELECTOR_DOUBTFUL, "no workload has such a selector",
						  "An entry that matches agents needs -node instead of -parentID" };
	if (type.best[0] == '\0') /* it may be an external plugin's */
		return (struct selector_verdict){ SELECTOR_FINE };
	if (strcmp(type.best, selector->type) != 0)
		return (struct selector_verdict){ SELECTOR_DOUBTFUL, "no built-in attestor has this type",
						  arena_printf(arena, "Did you mean %s:%s?", type.best,
							       selector->value) };
	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
		char *rest = arena_strdup(arena, strcmp(rows[i].type, selector->type) == 0 ? rows[i].kinds ?: "" : "");

		for (const char *word; (word = strtok_r(rest, " ", &rest)) != NULL;)
			guess_offer(&kind, word);
	}
	if (kind.best[0] != '\0') { /* otherwise a later SPIRE may have the kind */
		out.state = SELECTOR_IMPOSSIBLE;
		out.remedy = arena_printf(arena, "Did you mean %s:%s%s?", selector->type, kind.best,
					  selector->value + selector_kind_len(selector));
	}
	return out;
}

static bool has_one_value(const Pb__Selector *selector)
{
	return is_kind(selector, "unix", "uid user gid group path sha256") || is_kind(selector, "systemd", NULL) ||
	       is_kind(selector, "k8s", "ns sa node-name container-name pod-uid pod-name");
}

static struct selector_verdict check_known(const Pb__Entry *entry, size_t index, const struct row *row,
					   struct arena *arena)
{
	const Pb__Selector *selector = entry->selectors[index];
	size_t len = selector_kind_len(selector);
	const char *value = selector->value + len + (selector->value[len] == ':');

	if (is_kind(selector, "unix", "uid gid") && value[strspn(value, "0123456789")] != '\0')
		return (struct selector_verdict){ SELECTOR_IMPOSSIBLE, "its value must be a number",
						  arena_printf(arena, "Did you mean unix:%s:%s?",
							       selector->value[0] == 'u' ? "user" : "group", value) };
	if (is_kind(selector, "systemd", "id") && strchr(value, '.') == NULL)
		return (struct selector_verdict){ SELECTOR_IMPOSSIBLE, "the name of a unit ends with its type",
						  arena_printf(arena, "Did you mean systemd:id:%s.service?", value) };
	for (size_t i = 0; i < index && has_one_value(selector); i++) {
		const Pb__Selector *other = entry->selectors[i];

		if (strcmp(other->type, selector->type) == 0 && strncmp(other->value, selector->value, len + 1) == 0 &&
		    strcmp(other->value, selector->value) != 0)
			return (struct selector_verdict){ SELECTOR_IMPOSSIBLE,
							  arena_printf(arena,
								       "it also needs %s:%s, and no workload has both",
								       other->type, other->value),
							  "Create one entry for each" };
	}
	return (struct selector_verdict){ row->note != NULL ? SELECTOR_CONDITIONAL : SELECTOR_FINE, row->note };
}

struct selector_verdict explain_selector(const Pb__Entry *entry, size_t index, struct arena *arena)
{
	const Pb__Selector *selector = entry->selectors[index];
	const struct row *row = row_of(selector);
	struct selector_verdict out =
		row != NULL ? check_known(entry, index, row, arena) : check_unknown(selector, arena);

	if (out.state != SELECTOR_FINE)
		out.finding = arena_printf(arena, "the entry needs the selector %s:%s; %s", selector->type,
					   selector->value, out.finding);
	return out;
}

struct selector_verdict explain_selector_at(const Pb__Selector *selector, const char *name, const Pb__AgentFacts *facts,
					    struct arena *arena)
{
	struct selector_verdict out = { SELECTOR_IMPOSSIBLE };
	const struct row *row = row_of(selector);

	if (!strings_have(&(struct strings){ facts->attestors, facts->n_attestors }, selector->type)) {
		out.finding =
			arena_printf(arena, "agent %s has no WorkloadAttestor \"%s\", only: %s", name, selector->type,
				     strings_join(arena, facts->attestors, facts->n_attestors, ", "));
		if (row != NULL && !row->is_never)
			out.remedy = arena_printf(
				arena,
				"Add WorkloadAttestor \"%s\" to the plugins in its agent.conf, and restart the agent",
				selector->type);
	} else if (is_kind(selector, "unix", "path sha256") && !facts->discovers_paths) {
		out.finding = arena_printf(arena, "agent %s does not look at the programs of workloads", name);
		out.remedy =
			"Set discover_workload_path = true for its WorkloadAttestor \"unix\", and restart the agent";
	} else if (row != NULL ? row->is_never : strcmp(nearest_type(selector).best, selector->type) == 0) {
		out.finding = arena_printf(arena, "agent %s cannot produce %s:%.*s selectors", name, selector->type,
					   (int)selector_kind_len(selector), selector->value);
	} else {
		out.state = SELECTOR_FINE;
	}
	return out;
}
