/* SPDX-License-Identifier: Apache-2.0 */
/* The periodic check of a pod against the ConfigMap. t_pods.py tests the rest with a real API server. */
#include "kube_bootstrap/keep.c"

#include "lib/test.h"

#include <sys/stat.h>
#include <unistd.h>

/* The join can complete while the ConfigMap is being read. A wrong decision here exits the process. */
TEST(a_join_that_has_just_completed_does_not_retire_the_node)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct config config = { .cluster = { .name = "trefoil-2" } };
	const struct roll roll = { .cluster = { .id = "cluster", .epoch = 1 } };
	struct pod pod = { .config = &config, .arena = arena, .data_dir = test_dir(), .joining = 0 };
	const char *node_dir = arena_printf(arena, "%s/node", pod.data_dir);

	CHECK_NUM(mkdir(node_dir, 0700), 0);
	watch_join(&pod, &roll);
	CHECK_NUM(rmdir(node_dir), 0); /* it holds no mark */
}
