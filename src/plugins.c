/* SPDX-License-Identifier: Apache-2.0 */
/* The table of plugins: those that this server has, each in a file of its own (but notify_external), and those that SPIRE knows besides. The first row
 * that fits a block of plugins {} counts; docs/reference/server-config.md has their keys in this order. */
#include "config/plugin.h"
#include "plugin_host/services.h"

#define HERE(ROW)                                                                                                      \
	ROW(datastore_sql)                                                                                             \
	ROW(keys_memory)                                                                                               \
	ROW(keys_disk)                                                                                                 \
	ROW(keys_pkcs11)                                                                                               \
	ROW(keys_external)                                                                                             \
	ROW(attest_token)                                                                                              \
	ROW(attest_x509pop)                                                                                            \
	ROW(attest_k8s_psat)                                                                                           \
	ROW(attest_oidc)                                                                                               \
	ROW(attest_external)                                                                                           \
	ROW(upstream_disk)                                                                                             \
	ROW(upstream_spire)                                                                                            \
	ROW(upstream_external)                                                                                         \
	ROW(publish_s3)                                                                                                \
	ROW(publish_gcs)                                                                                               \
	ROW(publish_anchor)                                                                                            \
	ROW(publish_configmap)                                                                                         \
	ROW(publish_trust_bundle)                                                                                      \
	ROW(notify_k8sbundle)                                                                                          \
	ROW(publish_external)                                                                                          \
	ROW(notify_external)                                                                                           \
	ROW(compose_uniqueid)                                                                                          \
	ROW(compose_external)

/* The server starts without it, with a line in the log. */
#define GOES_WITHOUT(type_, name_, remark_)                                                                            \
	&(const struct plugin)                                                                                         \
	{                                                                                                              \
		.type = (type_), .name = (name_), .remark = (remark_)                                                  \
	}

#define NOT_BUILT_IN "the plugin is not built in; " BUILD_IT
#define NOT_RELEASED "the plugin is not built in, and the plugin archive does not have it; set plugin_cmd"
#define KEYS_ELSEWHERE NOT_BUILT_IN ", or use KeyManager \"disk\", \"memory\" or \"pkcs11\""
#define NO_ATTESTOR                                                                                                    \
	NOT_BUILT_IN ", remove the block, or use NodeAttestor \"join_token\", \"x509pop\", \"k8s_psat\" or \"oidc\""
#define NO_UPSTREAM NOT_BUILT_IN ", use UpstreamAuthority \"disk\" or \"spire\", or remove the block"
#define NO_NOTIFIER "the plugin is not built in, so it sends no notifications; "
#define NO_PUBLISHER "the plugin is not built in, so it does not publish the bundle; "

#define DECLARE(row) extern const struct plugin plugin_##row;
#define ADDRESS(row) &plugin_##row,

HERE(DECLARE)

const struct plugin *const plugin_table[] = {
	HERE(ADDRESS) /* before those that stand for all of a type */
	LACKS("KeyManager", "aws_kms", KEYS_ELSEWHERE),
	LACKS("KeyManager", "azure_key_vault", KEYS_ELSEWHERE),
	LACKS("KeyManager", "gcp_kms", KEYS_ELSEWHERE),
	LACKS("KeyManager", "hashicorp_vault", KEYS_ELSEWHERE),
	LACKS("KeyManager", "kmip", NOT_RELEASED ", or use KeyManager \"pkcs11\""),
	LACKS("NodeAttestor", "aws_iid", NO_ATTESTOR),
	LACKS("NodeAttestor", "azure_imds", NO_ATTESTOR),
	LACKS("NodeAttestor", "azure_msi", NO_ATTESTOR),
	LACKS("NodeAttestor", "gcp_iit", NO_ATTESTOR),
	LACKS("NodeAttestor", "http_challenge", NO_ATTESTOR),
	LACKS("NodeAttestor", "sshpop", NO_ATTESTOR),
	LACKS("NodeAttestor", "tpm_devid", NO_ATTESTOR),
	LACKS("UpstreamAuthority", "aws_pca", NO_UPSTREAM),
	LACKS("UpstreamAuthority", "awssecret", NO_UPSTREAM),
	LACKS("UpstreamAuthority", "cert-manager", NO_UPSTREAM),
	LACKS("UpstreamAuthority", "ejbca", NO_UPSTREAM),
	LACKS("UpstreamAuthority", "gcp_cas", NO_UPSTREAM),
	LACKS("UpstreamAuthority", "vault", NO_UPSTREAM),
	LACKS("CredentialComposer", NULL, "the plugin is not built in; set plugin_cmd, or remove the block"),
	GOES_WITHOUT("Notifier", "gcs_bundle", NO_NOTIFIER BUILD_IT ", or remove the block"),
	GOES_WITHOUT("Notifier", NULL, NO_NOTIFIER "set plugin_cmd, or remove the block"),
	GOES_WITHOUT("BundlePublisher", "azure_blob", NO_PUBLISHER BUILD_IT ", or remove the block"),
	GOES_WITHOUT("BundlePublisher", NULL, NO_PUBLISHER "set plugin_cmd, or remove the block"),
	NULL,
};

const struct host_service *const host_services[] = { &host_identity_provider, &host_agent_store, &host_metrics, NULL };
