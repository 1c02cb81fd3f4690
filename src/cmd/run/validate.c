/* SPDX-License-Identifier: Apache-2.0 */
/* `validate`: reads the configuration as `run` does, and starts nothing. What this version refuses to run with
 * (config.h) it names. It also checks the plugins and their files. */
#include "base/gotext.h"
#include "base/json_writer.h"
#include "cli/cli.h"
#include "cmd/run/run_flags.h"

#include "daemon/checks.h"
#include "preflight/plugin_version.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

struct validate_options {
	struct config_flags config;
	enum output output;
};

static const struct flag validate_flag_rows[] = {
	RUN_FLAGS(struct validate_options, config),
	CLI_OUR_OUTPUT_FLAG(struct validate_options, output),
	FLAG_END,
};
const struct flag_set validate_flags = { "validate", validate_flag_rows, "[FILE]", .argument = "config",
					 .only_reads = true };

static int invalid(const struct err *err)
{
	show_error("SPIRE server configuration file is invalid: ", err->text);
	return 1;
}

/* SPIRE's default comes first, because scripts that name no file have always meant it. */
static void find_config(struct config_flags *flags)
{
	static const char service_config[] = "/etc/" NAME "/server.conf";

	if (flags_are_spires() || flags->config[0] != '\0' || access("conf/server/server.conf", F_OK) == 0 ||
	    (access(service_config, F_OK) != 0 && errno == ENOENT))
		return;
	flags->config = service_config;
	fprintf(stderr, "Checking %s\n", service_config);
}

/* The checks stop at the first error. If several plugins are invalid, this lists them all, as SPIRE does. */
static void list_plugin_errors(const struct config *loaded, struct arena *arena)
{
	OWN_BUF list = { 0 };
	size_t n = 0;

	log_set_level(LOG_FATAL); /* do not repeat the warnings */
	for (size_t i = 0; i < loaded->n_plugins; i++) {
		const struct config_plugin *plugin = &loaded->plugins[i];
		struct err why = { 0 };

		if (!plugin->enabled || checks_one_plugin(loaded, plugin, arena, &why) == CODE_OK)
			continue;
		buf_printf(&list, "\t%s %s:\n\t\t%s\n", plugin->type, go_quoted(arena, plugin->name),
			   plain_error(why.text));
		n++;
	}
	if (n > 1)
		fprintf(stderr, "Validation errors:\n%s", buf_text(&list));
}

static enum code load(const struct config_flags *flags, struct arena *arena, struct config *config, struct err *err)
{
	struct preflight preflight = { PREFLIGHT_VALIDATE, config, arena };
	struct err ignored = { 0 };
	struct config_notes notes;
	const struct config *loaded;
	enum code rc;

	preflight_assume_credentials();
	rc = config_load(flags, arena, config, &notes, err);
	/* Notes are there only once the log's options have been found good; lines go where `run` would write them. */
	if (rc != CODE_OK && notes.n == 0)
		return rc;
	if (rc == CODE_OK)
		TRY(log_open(&config->log, err));
	else
		log_open(&config->log, &ignored);
	config_notes_log(&notes);
	TRY(rc);
	if (flags_are_spires() && log_enabled(LOG_INFO))
		log_set_level(LOG_WARN); /* for a correct file, SPIRE prints only the verdict */
	loaded = arena_memdup(arena, config, sizeof *config);
	rc = config_plugins(config, arena, &notes, err);
	config_notes_log(&notes);
	/* The other checks need the settings in a hidden plugin_data_file. */
	rc = rc == CODE_OK ? checks_run(&preflight, NULL, err) : preflight_excuse(&preflight, rc, err);
	if (rc != CODE_OK)
		list_plugin_errors(loaded, arena);
	return rc;
}

static const char *what_it_is(const struct config_plugin *plugin)
{
	if (!plugin->enabled)
		return "not enabled";
	if (strcmp(plugin->type, "DataStore") == 0)
		return "ignored (the state is stored in data_dir)";
	return plugin->cmd != NULL ? plugin->cmd : config_has_plugin(plugin) ? "built in" : "ignored";
}

/* Beside the answer, which scripts read. */
static void show_plugins(const struct config *config)
{
	for (size_t i = 0; i < config->n_plugins; i++)
		fprintf(stderr, "%s \"%s\": %s\n", config->plugins[i].type, config->plugins[i].name, what_it_is(&config->plugins[i]));
}

/* The log's lines go to standard error meanwhile. */
static int validate_as_json(const struct config_flags *flags, struct arena *arena)
{
	int out = dup(STDOUT_FILENO);
	struct err err = { 0 };
	struct config config;
	bool valid;

	dup2(STDERR_FILENO, STDOUT_FILENO);
	valid = load(flags, arena, &config, &err) == CODE_OK;
	dup2(out, STDOUT_FILENO);
	close(out);
	print_object(stdout, J_BOOL("valid", valid), J_STR("error", valid ? "" : err.text));
	return valid ? 0 : 1;
}

int cmd_validate(int argc, char **argv)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct validate_options options = { 0 };
	struct config config;
	struct err err = { 0 };
	enum code rc = flags_read(&validate_flags, &options, arena, argc, argv, NULL, &err);

	if (rc == CODE_CANCELLED) {
		flags_usage(&validate_flags, stderr);
		fprintf(stderr, "%s\n", err.text);
		return 0;
	}
	if (rc != CODE_OK) {
		fprintf(stderr, "%s\n", err.text);
		flags_usage(&validate_flags, stderr);
		flags_suggest(&validate_flags, argc, argv);
		return invalid(&err);
	}
	find_config(&options.config);
	if (options.output == OUTPUT_JSON)
		return validate_as_json(&options.config, arena);
	if (load(&options.config, arena, &config, &err) != CODE_OK)
		return invalid(&err);
	printf("SPIRE server configuration file is valid.\n");
	if (!flags_are_spires()) {
		show_plugins(&config);
		plugin_versions_print(&config, arena);
	}
	return 0;
}
