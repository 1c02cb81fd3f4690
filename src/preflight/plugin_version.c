/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the SPIRE releases of the external plugins, and warns of vulnerable ones. */
#include "preflight/plugin_version.h"

#include "base/string_list.h"
#include "config/plugin_advice.h"
#include "config/plugin_release.h"

#include <stdio.h>
#include <string.h>

struct strings plugin_versions(const struct config *config, struct arena *arena)
{
	struct strings versions = { 0 };

	for (size_t i = 0; i < config->n_plugins; i++) {
		const struct config_plugin *plugin = &config->plugins[i];
		bool is_external = plugin->enabled && plugin->cmd != NULL;
		const char *version = is_external ? plugin_release(plugin->cmd, arena) : NULL;

		if (version != NULL)
			ARENA_PUSH(arena, versions.items, versions.n, version);
	}
	if (versions.n > 0)
		versions.n = strings_sort_unique(versions.items, versions.n);
	return versions;
}

bool plugin_version_is_vulnerable(const char *version)
{
	/* strverscmp would put a prerelease after its release. */
	return strverscmp(version, PLUGIN_VERSION_OLDEST) < 0 ||
	       strncmp(version, PLUGIN_VERSION_OLDEST "-", strlen(PLUGIN_VERSION_OLDEST "-")) == 0;
}

void plugin_versions_print(const struct config *config, struct arena *arena)
{
	const struct strings versions = plugin_versions(config, arena);

	for (size_t i = 0; i < versions.n; i++)
		fprintf(stderr, "The plugins are from SPIRE %s.\n", versions.items[i]);
}

enum code preflight_plugin_versions(struct preflight *preflight, struct err *err __attribute__((unused)))
{
	const struct strings versions = plugin_versions(preflight->config, preflight->arena);
	const char *remedy = arena_printf(preflight->arena,
					  "install those of SPIRE " PLUGIN_VERSION_OLDEST
					  " or later from %s, and update any plugin_checksum",
					  plugin_source());

	if (preflight->mode == PREFLIGHT_SERVICE) /* that mode judges a change of the settings */
		return CODE_OK;
	for (size_t i = 0; i < versions.n; i++)
		if (plugin_version_is_vulnerable(versions.items[i]))
			preflight_warn(preflight, PREFLIGHT_MINOR,
				       "The plugins are from a SPIRE release with known vulnerabilities", "version",
				       versions.items[i], remedy);
	return CODE_OK;
}
