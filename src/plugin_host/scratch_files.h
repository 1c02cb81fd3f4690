/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PLUGIN_HOST_SCRATCH_FILES_H
#define PLUGIN_HOST_SCRATCH_FILES_H

#include "base/arena.h"

/* A plugin's Validate may create a file that its data names, as hashicorp_vault does with key_identifier_file. That
 * file would belong to the user of `validate`, and the server could not read it. So the plugin gets a temporary path in
 * place of each file that does not exist. Reading such a path fails as before.
 *
 * The keys that count end in "_file", or end in "_path" and have an absolute value. */
struct scratch_files {
	struct arena *arena;
	const char *directory; /* exists, and is private */
	const char *text;      /* the plugin's data; may be NULL */

	struct scratch_file {
		const char *path, *scratch;
	} *items;
	size_t n;
};

/* Rewrites `text`. Data that is neither HCL nor JSON stays as it is. Both wait in a task. */
void scratch_files_substitute(struct scratch_files *files);
void scratch_files_remove(struct scratch_files *files);

/* Puts the configured paths back into a message of the plugin. */
const char *scratch_files_restore(const struct scratch_files *files, const char *message);

#endif
