/* SPDX-License-Identifier: Apache-2.0 */
/* The agent has no monitor, so external plugins would inherit its limits. Under Landlock, it could neither read
 * /proc/PID/exe of a workload nor see the processes that the mount option hidepid hides. */
#include "agent/confinement.h"

#include "agent/attest/node.h"
#include "agent/attest/workload.h"
#include "agent/cache/kept.h"
#include "base/file.h"
#include "base/file_access.h"
#include "config/agent.h"
#include "confine/confine.h"

#include <errno.h>
#include <libgen.h>
#include <mntent.h>
#include <string.h>
#include <sys/stat.h>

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

/* Sockets and directories stay free, because the agent creates them again when someone has deleted them. */
static const char *limit_writes(const struct config *config, struct arena *arena)
{
	struct confine_rules rules;
	struct stat log;
	int why;

	for (const struct workload_attestor *at = config->agent->workload_attestors; at != NULL; at = at->next)
		if (at->reads_programs)
			return "discover_workload_path does not work with Landlock";
	if (hides_processes())
		return "/proc is mounted with hidepid, which does not work with Landlock";
	file_make_folders(config->data_dir, 0755, NULL); /* a rule needs its directory; the start reports an error */
	if (config->agent->keys_path != NULL)
		file_make_folders(dirname(arena_strdup(arena, config->agent->keys_path)), 0755, NULL);
	rules = confine_begin(CONFINE_WRITE);
	confine_allow(&rules, config->data_dir, CONFINE_WRITE);
	confine_allow_beside(&rules, config->agent->keys_path, CONFINE_WRITE);
	confine_allow(&rules, kept_base_directory(arena), CONFINE_WRITE);
	confine_allow(&rules, config->log.file, CONFINE_WRITE);
	if (config->log.file != NULL && strstr(config->log.file, "/dev/std") != config->log.file &&
	    stat(config->log.file, &log) == 0 && S_ISREG(log.st_mode))
		confine_allow_beside(&rules, config->log.file, CONFINE_WRITE);
	why = confine_enforce(&rules);
	if (why == 0)
		file_access_hint = "the confinement allows only the directories of the start; restart the agent";
	if (why == ENOSYS)
		return "Landlock is not available";
	return why != 0 ? arena_printf(arena, "a Landlock rule has failed: %s", strerror(why)) : NULL;
}

/* Returns what prevents the full confinement, or NULL. */
static const char *confine_agent(const struct config *config, struct arena *arena)
{
	bool runs_command = node_attestor_of(config).command != NULL;
	const char *gap;

	for (size_t i = 0; i < config->n_plugins; i++)
		if (config->plugins[i].enabled && config->plugins[i].cmd != NULL)
			return "external plugins would inherit the limits";
	gap = runs_command ? "token_command needs the right to run programs and to write its files"
			   : limit_writes(config, arena);
	return confine_calls(runs_command ? CONFINE_WITH_PROGRAMS : CONFINE_NO_PROGRAMS) ? gap
											 : "seccomp is not available";
}

void agent_confine(const struct config *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *gap = config->confinement ? confine_agent(config, arena) : NULL;

	if (gap != NULL)
		log_info("The agent is not fully confined", KV("reason", gap));
}
