/* SPDX-License-Identifier: Apache-2.0 */
/* Go records the version of each module in a section of the binary. Reading that section starts no process, and also
 * works for the binaries that earlier releases have built. */
#include "preflight/plugin_version.h"

#include "base/string_list.h"
#include "config/plugin_advice.h"

#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define BINARY "/spire-plugins"
#define SECTION ".go.buildinfo"
#define MODULE_LINE "\ndep\tgithub.com/spiffe/spire\tv"

enum { SECTION_MAX = 1 << 20, VERSION_MAX = 64 };

static bool read_at(int fd, uint64_t offset, void *out, size_t size)
{
	return pread(fd, out, size, (off_t)offset) == (ssize_t)size;
}

static bool find_section(int fd, ElfW(Shdr) * section)
{
	char name[sizeof SECTION];
	ElfW(Ehdr) file;
	ElfW(Shdr) names;

	if (!read_at(fd, 0, &file, sizeof file) || memcmp(file.e_ident, ELFMAG, SELFMAG) != 0 ||
	    !read_at(fd, file.e_shoff + file.e_shstrndx * sizeof names, &names, sizeof names))
		return false;
	for (size_t i = 0; i < file.e_shnum; i++) {
		if (!read_at(fd, file.e_shoff + i * sizeof *section, section, sizeof *section))
			return false;
		if (read_at(fd, names.sh_offset + section->sh_name, name, sizeof name) &&
		    memcmp(name, SECTION, sizeof name) == 0)
			return true;
	}
	return false;
}

/* Returns NULL if the binary records no version. */
static const char *read_version(int fd, struct arena *arena)
{
	OWN_STRUCT(arena) scratch = arena_new();
	const char *version;
	ElfW(Shdr) section;
	char *text;
	size_t len;

	if (!find_section(fd, &section) || section.sh_size > SECTION_MAX)
		return NULL;
	text = arena_zalloc(scratch, section.sh_size + 1);
	if (!read_at(fd, section.sh_offset, text, section.sh_size))
		return NULL;
	version = memmem(text, section.sh_size, MODULE_LINE, strlen(MODULE_LINE));
	if (version == NULL)
		return NULL;
	version += strlen(MODULE_LINE);
	len = strspn(version, "0123456789.-+abcdefghijklmnopqrstuvwxyz");
	return len == 0 || len > VERSION_MAX ? NULL : arena_strndup(arena, version, len);
}

static const char *version_of(const char *cmd, struct arena *arena)
{
	const char *version;
	char path[PATH_MAX];
	int fd;

	/* A custom plugin may use SPIRE as a library, without any of its attestors. */
	if (realpath(cmd, path) == NULL || strcmp(strrchr(path, '/'), BINARY) != 0)
		return NULL;
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0)
		return NULL;
	version = read_version(fd, arena);
	close(fd);
	return version;
}

struct strings plugin_versions(const struct config *config, struct arena *arena)
{
	struct strings versions = { 0 };

	for (size_t i = 0; i < config->n_plugins; i++) {
		const struct config_plugin *plugin = &config->plugins[i];
		const char *version = plugin->enabled && plugin->cmd != NULL ? version_of(plugin->cmd, arena) : NULL;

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
