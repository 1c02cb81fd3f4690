/* SPDX-License-Identifier: Apache-2.0 */
/* The table of the agent's plugins, as src/plugins.c is the server's. The first row that fits a block of plugins {} counts. */
#include "config/plugin.h"

#define HERE(ROW)                                                                                                      \
	ROW(agent_keys_disk)                                                                                           \
	ROW(agent_keys_memory)                                                                                         \
	ROW(node_join_token)                                                                                           \
	ROW(node_k8s_psat)                                                                                             \
	ROW(node_x509pop)                                                                                              \
	ROW(workload_k8s)                                                                                              \
	ROW(workload_docker)                                                                                           \
	ROW(workload_systemd)                                                                                          \
	ROW(workload_unix)

#define DECLARE(row) extern const struct plugin plugin_##row;
#define ADDRESS(row) &plugin_##row,

HERE(DECLARE)

const struct plugin *const plugin_table[] = {
	HERE(ADDRESS) /* before those that stand for all of a type */
	NULL,
};
