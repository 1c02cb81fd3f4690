/* SPDX-License-Identifier: Apache-2.0 */
/* The input is a YAML text, and also the output of an exec credential plugin. An error in YAML names its line. A parsed
 * tree can be written as valid JSON. A credential has a token that fits into a header, or a key. */
#include "base/json_tree.h"
#include "base/yaml.h"
#include "kube/exec_plugin.h"
#include "kube/kube.h"

#include <assert.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct exec_credential credential;
	const struct json *tree;
	struct err err = { 0 };
	OWN_BUF json = { 0 };
	bool more;

	if (size == 0)
		return 0;
	if (yaml_parse((const char *)data, size, arena, &tree, &more, &err) == CODE_OK) {
		json_write_tree(&json, NULL, tree, YAML_DEPTH);
		assert(json_parse(buf_text(&json), json.len, arena, &tree, NULL) == CODE_OK);
	} else {
		assert(strncmp(err.text, "line ", 5) == 0);
	}
	if (exec_parse((struct span){ data, size }, "v1", arena, &credential, &err) == CODE_OK)
		assert(credential.token != NULL ? kube_fits_header(credential.token) : credential.tls.key.len > 0);
	return 0;
}
