/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SETUP_NODE_CONFIG_H
#define CMD_SETUP_NODE_CONFIG_H

#include "config/config.h"

/* The configuration that `init` and `join` write: deploy/cluster.conf with one node's values. */

struct node_values {
	const char *trust_domain, *name;
	const char *host;         /* at which the others reach this node, without port or brackets */
	const char *bind_address; /* of all four listeners */
	const char *data_dir, *socket_path, *token_file;
	int server_port, peer_port, health_port, metrics_port;
	struct strings known_members;
};

const char *node_config_text(const struct node_values *values, struct arena *arena);

/* The inverse, for a file that was written from node_config_text. */
struct node_values node_config_values(const struct config *config, struct arena *arena);

/* Loads `text` as config_load would load it from a file at `path`. `settings` is as in struct config_flags. */
enum code node_config_parse(const char *text, const char *path, const char *settings, struct arena *arena,
			    struct config *out, struct config_notes *notes, struct err *err);

/* A valid node name from the first label of a host name: "Web_01.example.org" gives "web-01". NULL if the label has no
 * letter or digit, or is "localhost". */
const char *node_name_from_host(const char *host_name, struct arena *arena);

#endif
