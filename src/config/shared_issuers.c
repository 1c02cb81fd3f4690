/* SPDX-License-Identifier: Apache-2.0 */
/* Issuers whose customers all have the same URL, and can request any audience. A claim is listed only if a customer
 * cannot get another customer's value. That excludes branches, actors, and GitHub's reusable workflows. */
#include "config/oidc.h"

#include <string.h>

#define CLAIMS(...) ((const char *const[]){ __VA_ARGS__, "sub", NULL })
#define TERRAFORM                                                                                                      \
	CLAIMS("terraform_organization_id", "terraform_organization_name", "terraform_project_id",                     \
	       "terraform_workspace_id", "terraform_full_workspace")

static const struct {
	const char *url, *const *claims;
} shared[] = {
	{ "https://token.actions.githubusercontent.com",
	  CLAIMS("repository_owner_id", "repository_owner", "repository_id", "repository", "enterprise_id",
		 "enterprise", "workflow_ref") },
	{ "https://gitlab.com",
	  CLAIMS("namespace_id", "namespace_path", "project_id", "project_path", "job_namespace_id",
		 "job_namespace_path", "job_project_id", "job_project_path") },
	{ "https://agent.buildkite.com", CLAIMS("organization_id", "organization_slug", "pipeline_id", "cluster_id") },
	{ "https://oidc.circleci.com", CLAIMS("oidc.circleci.com/org-id", "oidc.circleci.com/project-id") },
	{ "https://app.terraform.io", TERRAFORM },
	{ "https://app.eu.terraform.io", TERRAFORM },
	{ "https://accounts.google.com", CLAIMS("email", "hd", "azp", "project_id", "project_number") },
};

const char *const *issuer_customer_claims(const struct config_issuer *issuer)
{
	for (size_t i = 0; i < sizeof shared / sizeof *shared; i++)
		if (strcmp(shared[i].url, issuer->url) == 0)
			return shared[i].claims;
	return NULL;
}

const char *issuer_claim_key(const struct config_issuer *issuer, const char *name)
{
	const struct claim_list *nested = issuer->claims;

	while (nested != NULL && strcmp(nested->claim, name) != 0)
		nested = nested->next;
	return nested != NULL ? nested->values.items[nested->values.n - 1] : name;
}

bool issuer_claim_names_customer(const struct config_issuer *issuer, const char *name)
{
	for (const char *const *claim = issuer_customer_claims(issuer); claim != NULL && *claim != NULL; claim++)
		if (strcmp(*claim, issuer_claim_key(issuer, name)) == 0)
			return true;
	return false;
}
