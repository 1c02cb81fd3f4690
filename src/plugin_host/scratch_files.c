/* SPDX-License-Identifier: Apache-2.0 */
#include "plugin_host/scratch_files.h"

#include "base/gotext.h"
#include "base/offload.h"
#include "base/string_list.h"
#include "config/hcl_flatten.h"

#include <errno.h>
#include <fnmatch.h>
#include <string.h>
#include <unistd.h>

static bool is_missing_file(const struct hcl_leaf *leaf)
{
	const char *keys = leaf->text[0] == '/' ? "*_@(file|path)" : "*_file";

	return leaf->value->kind == HCL_STRING && leaf->text[0] != '\0' &&
	       fnmatch(keys, leaf->key, FNM_EXTMATCH | FNM_CASEFOLD) == 0 && access(leaf->text, F_OK) != 0 &&
	       errno == ENOENT;
}

static void substitute(void *ctx)
{
	struct scratch_files *files = ctx;
	struct arena *arena = files->arena;
	struct hcl_leaves leaves;
	struct hcl_value *root;

	if (files->text == NULL ||
	    hcl_parse(files->text, strlen(files->text), arena, &root, &(struct err){ 0 }) != CODE_OK)
		return;
	leaves = hcl_flatten(root, arena);
	for (size_t i = 0; i < leaves.n; i++) {
		struct scratch_file file = { .path = leaves.items[i].text };

		if (!is_missing_file(&leaves.items[i]))
			continue;
		/* A plugin may check the file's extension. */
		file.scratch = arena_printf(arena, "%s/%zu-%s", files->directory, i, basename(file.path));
		files->text =
			string_replace(arena, files->text, go_quoted(arena, file.path), go_quoted(arena, file.scratch));
		ARENA_PUSH(arena, files->items, files->n, file);
	}
}

static void remove_all(void *ctx)
{
	const struct scratch_files *files = ctx;

	for (size_t i = 0; i < files->n; i++)
		unlink(files->items[i].scratch);
}

void scratch_files_substitute(struct scratch_files *files)
{
	offload_wait(substitute, files);
}

void scratch_files_remove(struct scratch_files *files)
{
	offload_wait(remove_all, files);
}

const char *scratch_files_restore(const struct scratch_files *files, const char *message)
{
	for (size_t i = 0; i < files->n; i++)
		message = string_replace(files->arena, message, files->items[i].scratch, files->items[i].path);
	return message;
}
