/* SPDX-License-Identifier: Apache-2.0 */
/* Go records the version of each module in a section of the binary. Reading that section starts no process, and also
 * works for the binaries that earlier releases have built. */
#include "config/plugin_release.h"

#include "base/reason.h"
#include "config/hcl_flatten.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <link.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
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

const char *plugin_release(const char *cmd, struct arena *arena)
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

/* tests/e2e/config/spire_keys.txt marks the keys that the shipped plugins lack. */
static const struct later_key {
	const char *plugin, *key, *since;
	const char *harmless; /* the value that an earlier release assumes; NULL: only an empty one */
} later_keys[] = {
	{ "aws_iid", "partitions", "1.16.1" },
	{ "aws_iid", "web_identity_role_arn", "1.16.1" },
	{ "aws_iid", "web_identity_token_file", "1.16.1" },
	{ "aws_kms", "replica_regions", "1.17.0" },
	{ "azure_imds", "trust_bundle_path", "1.16.0" },
	{ "http_challenge", "verify_client_ip", "1.16.0", "false" },
	{ "sshpop", "verify_client_ip", "1.16.0", "false" },
	/* These plugins are built in, but plugin_cmd can select SPIRE's. */
	{ "@(docker|k8s)", "sigstore.@(public_key_paths|registry_referrers|trusted_root_path)", "1.16.1" },
	{ "x509pop", "@(group_template|allowed_groups|extension_oids)", "1.16.0" },
	{ "x509pop", "hash_algorithm", "1.16.1", "sha256" },
};

static bool sets_key(const struct hcl_leaf *leaf, const struct later_key *key, struct arena *arena)
{
	if (fnmatch(arena_printf(arena, "%s?(.*)", key->key), leaf->key, FNM_EXTMATCH | FNM_CASEFOLD) != 0)
		return false;
	if (leaf->text[0] == '\0' || leaf->value->kind == HCL_LIST) /* only an empty list is a leaf */
		return false;
	return key->harmless == NULL || strcasecmp(leaf->text, key->harmless) != 0;
}

enum code plugin_release_check_keys(const struct config_plugin *plugin, const char *data, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *release = data != NULL && plugin->cmd != NULL ? plugin_release(plugin->cmd, arena) : NULL;
	struct hcl_leaves leaves;
	struct hcl_value *root;

	/* The plugin itself reports data that it cannot parse. */
	if (release == NULL || hcl_parse(data, strlen(data), arena, &root, &(struct err){ 0 }) != CODE_OK)
		return CODE_OK;
	leaves = hcl_flatten(root, arena);
	for (size_t k = 0; k < sizeof later_keys / sizeof *later_keys; k++) {
		const struct later_key *key = &later_keys[k];

		if (fnmatch(key->plugin, strrchr(plugin->cmd, '/') + 1, FNM_EXTMATCH) != 0 ||
		    strverscmp(release, key->since) >= 0)
			continue;
		for (size_t i = 0; i < leaves.n; i++)
			if (sets_key(&leaves.items[i], key, arena))
				return err_because(
					err, CODE_INVALID_ARGUMENT, REASON_NOT_BUILT,
					"plugins.%s.%s.plugin_data.%s is not supported: the installed plugin is from "
					"SPIRE %s, and would ignore the key; build the plugins of SPIRE %s or later "
					"(docs/use/plugins.md)",
					plugin->type, plugin->name, leaves.items[i].key, release, key->since);
	}
	return CODE_OK;
}
