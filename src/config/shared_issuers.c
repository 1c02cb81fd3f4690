/* SPDX-License-Identifier: Apache-2.0 */
/* Issuers whose customers all have the same URL, and can request the same audience. A claim is listed only if a
 * customer cannot get another customer's value. That excludes branches, actors, and GitHub's reusable workflows.
 * Take each row from the issuer's own documentation: a missing claim makes the server refuse a safe rule's tokens. */
#include "config/oidc.h"

#include <fnmatch.h>
#include <string.h>

/* Each item is CLAIM, or CLAIM:PATTERN if only such values name a customer. Messages recommend the first item. */
#define CLAIMS(...) ((const char *const[]){ __VA_ARGS__, NULL })
#define UUID_SUBJECT "sub:[0-9a-f]*-*-*-*-*"
#define TERRAFORM                                                                                                      \
	CLAIMS("terraform_organization_id", "terraform_organization_name", "terraform_project_id",                     \
	       "terraform_workspace_id", "terraform_full_workspace", "sub:organization:*")

static const struct shared_issuer {
	const char *url, *const *claims;
	bool has_subject_templates; /* each customer chooses the claims that `sub` consists of */
} shared[] = {
	{ "https://token.actions.githubusercontent.com",
	  CLAIMS("repository_owner_id", "repository_owner", "repository_id", "repository", "enterprise_id",
		 "enterprise", "workflow_ref"),
	  .has_subject_templates = true },
	{ "https://gitlab.com", CLAIMS("namespace_id", "namespace_path", "project_id", "project_path",
				       "job_namespace_id", "job_namespace_path", "job_project_id", "job_project_path",
				       "sub:*project_id:*", "sub:*project_path:*") },
	{ "https://agent.buildkite.com", CLAIMS("organization_id", "organization_slug", "pipeline_id", "cluster_id",
						"sub:organization:*", UUID_SUBJECT) },
	{ "https://oidc.circleci.com",
	  CLAIMS("oidc.circleci.com/org-id", "oidc.circleci.com/project-id", "sub:org/*") },
	{ "https://oidc.codefresh.io", CLAIMS("account_id", "account_name", "pipeline_id", "sub:account:*") },
	{ "https://app.terraform.io", TERRAFORM },
	{ "https://app.eu.terraform.io", TERRAFORM },
	{ "https://oidc.vercel.com", CLAIMS("owner_id", "owner", "project_id", "sub:owner:*") },
	{ "https://oidc.modal.com",
	  CLAIMS("workspace_id", "environment_id", "app_id", "function_id", "sub:modal:workspace_id:*") },
	{ "https://proidc.upbound.io", CLAIMS("sub:mcp:*") },
	{ "https://studio.datachain.ai/api", CLAIMS("sub:credentials:*") },
	/* A service account's azp is its numeric ID. A user's azp is an OAuth client, through which anyone may sign in,
	 * and ends with a domain name. */
	{ "https://accounts.google.com", CLAIMS("email", "hd", "project_id", "project_number", "sub", "azp:*[0-9]") },
};

static const struct shared_issuer *find_shared(const struct config_issuer *issuer)
{
	for (size_t i = 0; i < sizeof shared / sizeof *shared; i++)
		if (strcmp(shared[i].url, issuer->url) == 0)
			return &shared[i];
	return NULL;
}

const char *issuer_recommended_claim(const struct config_issuer *issuer, struct arena *arena)
{
	const struct shared_issuer *known = find_shared(issuer);

	return known != NULL ? arena_strndup(arena, known->claims[0], strcspn(known->claims[0], ":")) : NULL;
}

const char *issuer_claim_key(const struct config_issuer *issuer, const char *name)
{
	const struct claim_list *nested = issuer->claims;

	while (nested != NULL && strcmp(nested->claim, name) != 0)
		nested = nested->next;
	return nested != NULL ? nested->values.items[nested->values.n - 1] : name;
}

static bool is_listed(const struct shared_issuer *known, const char *claim, const char *value)
{
	for (const char *const *item = known->claims; *item != NULL; item++) {
		size_t len = strcspn(*item, ":");
		const char *pattern = (*item)[len] == ':' ? *item + len + 1 : "*";

		if (strlen(claim) == len && strncmp(*item, claim, len) == 0 && fnmatch(pattern, value, 0) == 0)
			return true;
	}
	return false;
}

/* GitHub's subject is CLAIM:VALUE:CLAIM:VALUE..., with colons in values escaped. Only the word pull_request has no
 * value. A search for a claim's name would also find an environment that is called "enterprise". */
static bool subject_names_customer(const struct shared_issuer *known, const char *subject, struct arena *arena)
{
	char *rest = arena_strdup(arena, subject);

	while (rest != NULL) {
		const char *claim = strsep(&rest, ":");
		const char *value = strcmp(claim, "pull_request") != 0 ? strsep(&rest, ":") : NULL;

		if (value != NULL && is_listed(known, strcmp(claim, "repo") == 0 ? "repository" : claim, value))
			return true;
	}
	return false;
}

bool issuer_claim_names_customer(const struct config_issuer *issuer, const char *name, const char *value,
				 struct arena *arena)
{
	const struct shared_issuer *known = find_shared(issuer);
	const char *claim = issuer_claim_key(issuer, name);

	if (known == NULL)
		return false;
	if (known->has_subject_templates && strcmp(claim, "sub") == 0)
		return subject_names_customer(known, value, arena);
	return is_listed(known, claim, value);
}
