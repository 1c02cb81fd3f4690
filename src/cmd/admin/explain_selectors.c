/* SPDX-License-Identifier: Apache-2.0 */
/* The workload selectors of SPIRE 1.15, and which of them the agent produces. The server does not know an agent's
 * program or configuration, so the result is only a note. */
#include "cmd/admin/explain_selectors.h"

#include <stdbool.h>
#include <string.h>

#define AGENT NAME "-agent"
#define NO_SIGSTORE AGENT " cannot produce it, because it does not verify image signatures"

/* The first row that matches applies. */
static const struct {
	const char *type;
	const char *kinds; /* separated by spaces; NULL: any */
	const char *note;  /* NULL: the agent always produces it */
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
	  AGENT " cannot produce it, because only the SPIFFE Broker API does" },
	{ "slurm", NULL, AGENT " produces it only with SPIRE's slurm attestor as an external plugin" },
	{ "windows", NULL, AGENT " cannot produce it, because it runs only on Linux" },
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

static const char *note_of(const Pb__Selector *selector)
{
	bool is_built_in = false;

	if (is_sigstore(selector))
		return NO_SIGSTORE;
	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
		if (strcmp(rows[i].type, selector->type) != 0)
			continue;
		if (rows[i].kinds == NULL || has_word(rows[i].kinds, selector->value, strcspn(selector->value, ":")))
			return rows[i].note;
		is_built_in = true;
	}
	return is_built_in ? AGENT " cannot produce it, because its attestor has no such selector; check the spelling"
			   : NULL;
}

const char *explain_selector(const Pb__Selector *selector, struct arena *arena)
{
	const char *note = note_of(selector);

	if (note == NULL)
		return NULL;
	return arena_printf(arena, "the entry needs the selector %s:%s; %s", selector->type, selector->value, note);
}
