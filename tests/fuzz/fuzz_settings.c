/* SPDX-License-Identifier: Apache-2.0 */
/* The text of the shared settings. Accepted settings have one text, and never configure an external plugin. */
#include "base/io_source.h"
#include "config/settings.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

static const char file[] = "server { trust_domain = \"example.org\" data_dir = \"/nowhere\" plugin_dir = \"/bin\" }"
			   "cluster { name = \"n1\" advertise = \"127.0.0.1:1\" api_advertise = \"127.0.0.1:2\" }"
			   "plugins { KeyManager \"memory\" {} }";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct span text = { (const uint8_t *)file, strlen(file) };
	const struct io_reader source = io_from_span(&text);
	struct config_flags flags = { "server.conf", false, "", "", "", "", "", "", "", .source = &source };
	struct settings settings = { arena }, again = { arena };
	struct config_notes notes;
	struct err err = { 0 };
	struct config config;

	if (settings_parse(&settings, size > 0 ? arena_strndup(arena, (const char *)data, size) : "", &err) != CODE_OK)
		return 0;
	flags.settings = settings_text(&settings);
	if (settings_parse(&again, flags.settings, &err) != CODE_OK ||
	    strcmp(settings_text(&again), flags.settings) != 0)
		abort();
	if (config_load(&flags, arena, &config, &notes, &err) != CODE_OK)
		return 0;
	for (size_t i = 0; i < config.n_plugins; i++)
		if (config.plugins[i].cmd != NULL || config.plugins[i].data_file != NULL)
			abort();
	config_plugins(&config, arena, &notes, &err);
	return 0;
}
