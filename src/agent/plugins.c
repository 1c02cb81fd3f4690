/* SPDX-License-Identifier: Apache-2.0 */
/* The table of the agent's plugins, as src/plugins.c is the server's. The first row that fits a block of plugins {} counts. */
#include "config/plugin.h"
#include "plugin_host/services.h"

#define HERE(ROW)                                                                                                      \
	ROW(agent_keys_disk)                                                                                           \
	ROW(agent_keys_memory)                                                                                         \
	ROW(node_external)                                                                                             \
	ROW(store_external)                                                                                            \
	ROW(workload_external)                                                                                         \
	ROW(node_join_token)                                                                                           \
	ROW(node_k8s_psat)                                                                                             \
	ROW(node_oidc)                                                                                                 \
	ROW(node_x509pop)                                                                                              \
	ROW(workload_k8s)                                                                                              \
	ROW(workload_docker)                                                                                           \
	ROW(workload_systemd)                                                                                          \
	ROW(workload_unix)

#define DECLARE(row) extern const struct plugin plugin_##row;
#define ADDRESS(row) &plugin_##row,

HERE(DECLARE)

#define NO_ATTESTOR                                                                                                    \
	"the agent cannot attest without this plugin; " BUILD_IT                                                       \
	", or use NodeAttestor \"join_token\", \"x509pop\", \"k8s_psat\" or \"oidc\""
#define NO_STORE "the agent cannot store SVIDs without this plugin; " BUILD_IT ", or remove the block"
#define OWN_KEY "the agent does not support external KeyManagers (plugin_cmd); use KeyManager \"disk\" or \"memory\""

const struct plugin *const plugin_table[] = {
	HERE(ADDRESS) /* before those that stand for all of a type */
		& (const struct plugin){ .type = "KeyManager", .external = true, .remark = OWN_KEY, .refused = true },
	LACKS("NodeAttestor", "aws_iid", NO_ATTESTOR),
	LACKS("NodeAttestor", "azure_imds", NO_ATTESTOR),
	LACKS("NodeAttestor", "azure_msi", NO_ATTESTOR),
	LACKS("NodeAttestor", "gcp_iit", NO_ATTESTOR),
	LACKS("NodeAttestor", "http_challenge", NO_ATTESTOR),
	LACKS("NodeAttestor", "sshpop", NO_ATTESTOR),
	LACKS("NodeAttestor", "tpm_devid", NO_ATTESTOR),
	LACKS("WorkloadAttestor", "slurm",
	      "workloads get no slurm selectors without this plugin; " BUILD_IT ", or remove the block"),
	LACKS("WorkloadAttestor", "windows", "the agent runs only on Linux; use WorkloadAttestor \"unix\""),
	LACKS("SVIDStore", "aws_secretsmanager", NO_STORE),
	LACKS("SVIDStore", "gcp_secretmanager", NO_STORE),
	NULL,
};

const struct host_service *const host_services[] = { &host_metrics, NULL };
