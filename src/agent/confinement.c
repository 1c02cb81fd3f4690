/* SPDX-License-Identifier: Apache-2.0 */
/* The agent has no monitor, so external plugins would inherit its limits. Under Landlock, it could neither read
 * /proc/PID/exe of a workload nor see the processes that the mount option hidepid hides. */
#include "agent/confinement.h"

#include "agent/attest/node.h"
#include "agent/attest/workload.h"
#include "agent/cache/kept.h"
#include "config/agent.h"
#include "confine/confine.h"

#include <libgen.h>
#include <limits.h>
#include <mntent.h>
#include <stdlib.h>

static bool hides_processes(void)
{
	FILE *mounts = setmntent("/proc/self/mounts", "r");
	bool hides = false;

	for (const struct mntent *mount; mounts != NULL && (mount = getmntent(mounts)) != NULL;)
		hides |= hasmntopt(mount, "hidepid") != NULL;
	if (mounts != NULL)
		endmntent(mounts);
	return hides;
}

static const char *directory_of(const char *path, struct arena *arena)
{
	return path != NULL ? dirname(arena_strdup(arena, path)) : NULL;
}

/* Returns what prevents the full confinement, or NULL. */
static const char *confine_agent(const struct config *config, struct arena *arena)
{
	bool runs_command = node_attestor_of(config).command != NULL; /* which inherits all other limits */
	const char *directories[] = {
		runs_command ? "/dev/null" : NULL,
		config->data_dir,
		directory_of(config->agent->keys_path, arena),
		directory_of(config->log.file, arena),
		directory_of(realpath(config->log.file ?: "", arena_alloc(arena, PATH_MAX)), arena),
		arena_printf(arena, "%s/.", kept_base_directory(arena)), /* without its parent */
	};

	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].enabled && config->plugins[i].cmd != NULL)
			return "external plugins would inherit the limits";
	if (!confine_calls(runs_command ? CONFINE_SERVER : CONFINE_NO_EXEC))
		return "seccomp is not available";
	for (const struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next)
		if (at->reads_programs)
			return "discover_workload_path does not work with Landlock";
	if (hides_processes())
		return "/proc is mounted with hidepid, which does not work with Landlock";
	if (!confine_writes(directories, sizeof directories / sizeof *directories))
		return "Landlock is not available";
	return runs_command ? "token_command needs the right to run programs" : NULL;
}

void agent_confine(const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *gap = config->confinement ? confine_agent(config, arena) : NULL;

	if (gap != NULL)
		log_info("The agent is not fully confined", KV("reason", gap));
}
