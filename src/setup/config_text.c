/* SPDX-License-Identifier: Apache-2.0 */
/* Samples are recognized by their settings, because their comments change between releases. */
#include "setup/config_text.h"

#include "base/file.h"
#include "config/hcl.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

/* The settings of deploy/server.conf and deploy/agent.conf. When a sample's settings change, add a row and keep the old
 * one: a package update does not replace the file in /etc. test_setup.c checks this. */
static const char *const samples[] = {
	"server { trust_domain = \"example.org\" data_dir = \"/var/lib/trefoil\" bind_address = \"0.0.0.0\" "
	"bind_port = \"8081\" socket_path = \"/run/trefoil/api.sock\" log_level = \"INFO\" ca_ttl = \"24h\" "
	"default_x509_svid_ttl = \"1h\" default_jwt_svid_ttl = \"5m\" } "
	"plugins { KeyManager \"disk\" { plugin_data { keys_path = \"/var/lib/trefoil/keys.json\" } } "
	"NodeAttestor \"join_token\" { plugin_data {} } } "
	"health_checks { listener_enabled = true bind_address = \"localhost\" bind_port = \"8080\" } "
	"telemetry { Prometheus { host = \"localhost\" port = 9988 } }",

	"agent { trust_domain = \"example.org\" server_address = \"spire.example.org\" server_port = \"8081\" "
	"data_dir = \"/var/lib/trefoil-agent\" trust_bundle_path = \"/etc/trefoil/bundle.pem\" "
	"join_token_file = \"/etc/trefoil/agent.token\" socket_path = \"/run/trefoil-agent/public/api.sock\" "
	"log_level = \"INFO\" } "
	"plugins { NodeAttestor \"join_token\" { plugin_data {} } "
	"KeyManager \"disk\" { plugin_data { directory = \"/var/lib/trefoil-agent\" } } "
	"WorkloadAttestor \"unix\" { plugin_data {} } }",
};

/* The depth of the recursion is that of the sample, which has no lists. */
static bool same_value(const struct hcl_value *sample, const struct hcl_value *other)
{
	const struct hcl_item *a = sample->items, *b = other->items;

	if (sample->kind != other->kind || sample->kind == HCL_LIST)
		return false;
	if (sample->kind != HCL_OBJECT)
		return strcmp(sample->text, other->text) == 0;
	for (; a != NULL && b != NULL; a = a->next, b = b->next) {
		if (a->n_keys != b->n_keys || !same_value(a->value, b->value))
			return false;
		for (size_t i = 0; i < a->n_keys; i++)
			if (strcmp(a->keys[i].text, b->keys[i].text) != 0)
				return false;
	}
	return a == b;
}

static bool is_sample(struct span file, struct arena *arena)
{
	struct hcl_value *root, *sample;
	struct err ignored;

	if (hcl_parse((const char *)file.data, file.len, arena, &root, &ignored) != CODE_OK)
		return false;
	for (size_t i = 0; i < sizeof samples / sizeof samples[0]; i++)
		if (hcl_parse(samples[i], strlen(samples[i]), arena, &sample, &ignored) == CODE_OK &&
		    same_value(sample, root))
			return true;
	return false;
}

enum code config_origin_of(const char *path, struct arena *arena, enum config_origin *out, struct err *err)
{
	struct span file;
	struct stat st;

	if (lstat(path, &st) != 0) {
		if (errno != ENOENT)
			return err_errno(err, CODE_UNAVAILABLE, errno, "stat", path);
		*out = CONFIG_ABSENT;
		return CODE_OK;
	}
	if (!S_ISREG(st.st_mode)) {
		*out = CONFIG_OPERATOR;
		return CODE_OK;
	}
	TRY(file_read(path, arena, &file, err));
	if (file.len == 0)
		*out = CONFIG_ABSENT;
	else if (config_is_stamped(file, arena))
		*out = CONFIG_GENERATED;
	else
		*out = is_sample(file, arena) ? CONFIG_SAMPLE : CONFIG_OPERATOR;
	return CODE_OK;
}
