/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_ATTEST_KUBELET_H
#define AGENT_ATTEST_KUBELET_H

#include "agent/attest/pod_list.h"
#include "net/conn.h"

/* The kubelet of this machine, and what it takes to ask it. */
struct kubelet;

struct kubelet_access {
	int64_t port, reload_ms;
	bool is_secure;
	const char *node_name;                                          /* NULL: 127.0.0.1, whatever name its certificate has */
	const char *ca_path, *token_path, *certificate_path, *key_path; /* NULL: not used */
};

enum code kubelet_open(const struct kubelet_access *access, struct kubelet **out, struct err *err); /* reads the files; keeps `access` */
void kubelet_close(struct kubelet *kubelet);

/* Adds the kubelet's pods to `list`. Only one task may call this at a time. */
enum code kubelet_list(struct kubelet *kubelet, struct conn_pool *pool, struct pod_list *list, struct err *err);

#endif
