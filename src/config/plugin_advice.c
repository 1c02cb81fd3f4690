/* SPDX-License-Identifier: Apache-2.0 */
/* The remedy for a plugin that is not built in. The names must match those in deploy/dist/release. */
#include "config/plugin_advice.h"

#include "config/plugin.h"

#include <stdlib.h>
#include <string.h>

#if defined __x86_64__
#define ARCHITECTURE "amd64"
#elif defined __aarch64__
#define ARCHITECTURE "arm64"
#endif

const char *plugin_source(void)
{
	/* Unlike pod_remedy, this must also work in the agent, and before the configuration is loaded. */
	if (getenv("KUBERNETES_SERVICE_HOST") != NULL)
		return "the image " NAME ":" VERSION "-plugins, which Helm value image.plugins selects";
#ifdef ARCHITECTURE
	return NAME "-plugins-" VERSION "-linux-" ARCHITECTURE ".tar.gz or the package " NAME "-plugins";
#else
	return "a build with deploy/plugins";
#endif
}

const char *plugin_advice(const char *remark, struct arena *arena)
{
	const char *advice = strstr(remark, BUILD_IT), *page;

	if (advice == NULL)
		return remark;
	page = strchr(advice, '(');
	return arena_printf(arena, "%.*sfrom %s %s", (int)(page - remark), remark, plugin_source(), page);
}

const char *plugin_advice_for(const char *type, const char *name, struct arena *arena)
{
	for (const struct plugin *const *row = plugin_table; *row != NULL; row++)
		if ((*row)->remark != NULL && strcmp((*row)->type, type) == 0 &&
		    ((*row)->name == NULL || strcmp((*row)->name, name) == 0))
			return plugin_advice((*row)->remark, arena);
	return NULL;
}
