/* SPDX-License-Identifier: Apache-2.0 */
/* A replaced pod has a new IP address, but the cluster's DNS caches the old answer, usually for 30 s. So while a member
 * is silent, this pod reads the member's address from the API server, which is the source of the DNS record. Unlike the
 * source address of a connection, this also works when both pods are new. The peer must still present its key. */
#include "kube_bootstrap/statefulset.h"

#include "base/clock.h"
#include "base/task.h"
#include "net/dialing.h"
#include "net/lookup.h"

#include <string.h>

enum { EVERY_MS = 1000, SILENT_MS = 1000, ASK_MS = 5000 };

/* Any other name may lead to a Service or a proxy, which must not be bypassed. */
static bool is_name_of_pod(const char *host, const struct kube_pod *pod, struct arena *arena)
{
	const struct json *spec = json_get(pod->object, "spec");
	const char *prefix =
		arena_printf(arena, "%s.%s.", kube_text(spec, "hostname") ?: "", kube_text(spec, "subdomain") ?: "");

	return strncmp(arena_printf(arena, "%s.", host), prefix, strlen(prefix)) == 0;
}

static void update_address(const struct pod *pod, const char *name, const char *address, struct arena *arena)
{
	struct kube_asking asking = { .arena = arena, .deadline_ms = clock_mono_ms() + ASK_MS };
	char host[DIALING_HOST_MAX], port[DIALING_PORT_MAX];
	const char *ip = NULL;
	struct kube_pod found;

	if (strcmp(name, pod->config->cluster.name) == 0 || strncmp(address, name, strlen(name)) != 0 ||
	    !dialing_split(address, host, port))
		return;
	if (statefulset_get_pod(pod, name, &asking, &found) == CODE_OK && is_name_of_pod(host, &found, arena))
		ip = kube_text(json_get(found.object, "status"), "podIP");
	lookup_prefer(host, ip);
}

static void update_addresses(struct pod *pod)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct replica *replica = atomic_load(&pod->replica);
	struct replica_member *members = NULL;
	size_t n = replica != NULL ? replica_members(replica, arena, &members) : 0;
	int64_t now_ms = clock_mono_ms();
	struct roll roll;

	/* A connection to a machine that has lost power stays open, so the age of the last report counts too. */
	for (size_t i = 0; i < n; i++)
		if (!members[i].up || now_ms - members[i].heard_ms > SILENT_MS)
			update_address(pod, members[i].name, members[i].address, arena);
	if (replica == NULL && roll_read(&pod->roll, arena, &roll, &(struct err){ 0 }) == CODE_OK)
		for (size_t i = 0; i < roll.n; i++)
			update_address(pod, roll.rows[i].name, roll.rows[i].address, arena);
}

void pod_follow_addresses(void *pod)
{
	do
		update_addresses(pod);
	while (task_sleep(EVERY_MS) == CODE_OK);
}
