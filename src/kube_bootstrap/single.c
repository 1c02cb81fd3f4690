/* SPDX-License-Identifier: Apache-2.0 */
/* Is this the second pod of a StatefulSet? Its name says so, which is its host's name. A pod on the network of its machine has the machine's
 * name instead, which may end in a number, too: the kubelet writes into /etc/hosts which of the two it is. */
#include "kube_bootstrap/pod.h"

#include "raft/node.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define OWN_NETWORK "# Kubernetes-managed hosts file.\n"
enum { ORDINAL_MAX_LEN = 3 }; /* what is longer is a Deployment's random end */

static bool has_own_name(void)
{
	char line[128] = "";
	FILE *file = fopen("/etc/hosts", "re");
	bool own = file != NULL && fgets(line, sizeof line, file) != NULL && strcmp(line, OWN_NETWORK) == 0;

	if (file != NULL)
		fclose(file);
	return own;
}

/* "spire-server-1" */
static bool is_later_one(const char *name)
{
	const char *end = strrchr(name, '-');
	size_t len = end == NULL ? 0 : strlen(end + 1);

	return len > 0 && len <= ORDINAL_MAX_LEN && strspn(end + 1, "0123456789") == len && end[1] != '0';
}

enum code pod_check_single(const char *data_dir, struct err *err)
{
	char name[256] = "", id[37];

	gethostname(name, sizeof name - 1);
	node_peek(data_dir, id);
	if (id[0] != '\0' || !is_later_one(name) || !has_own_name())
		return CODE_OK;
	return err_set(
		err, CODE_FAILED_PRECONDITION,
		"pod %s would run as a single server that shares no data with the other pods of its StatefulSet: add "
		"cluster { kubernetes {} } to form one cluster (see docs/kubernetes/install.md), or set replicas: 1",
		name);
}
