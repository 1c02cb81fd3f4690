/* SPDX-License-Identifier: Apache-2.0 */
/* Starts external plugins and the credential programs of kubeconfigs. The server's request only selects one of them, by
 * a digest. The path, the arguments and the environment come from the configuration file. */
#include "monitor/inside.h"

#include "config/hcl_flatten.h"
#include "kube/kubeconfig.h"

#include <fnmatch.h>
#include <openssl/sha.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Omits the inherited variables, which process_environment does not copy. */
void program_digest(const struct process_options *options, char digest[MESSAGE_DATA])
{
	OWN_BUF words = { 0 };

	buf_append(&words, options->path, strlen(options->path) + 1);
	for (char *const *arg = options->argv; *arg != NULL; arg++)
		buf_append(&words, *arg, strlen(*arg) + 1);
	for (char *const *variable = options->env; *variable != NULL; variable++) {
		char **inherited = environ;

		while (*inherited != NULL && *inherited != *variable)
			inherited++;
		if (*inherited == NULL)
			buf_append(&words, *variable, strlen(*variable) + 1);
	}
	SHA256(words.data, words.len, (uint8_t *)digest);
}

static void add_kubeconfigs(const struct hcl_value *tree, struct strings *paths, struct arena *arena)
{
	const struct hcl_leaves values = hcl_flatten(tree, arena);

	for (size_t i = 0; i < values.n; i++)
		if (fnmatch("*kube?(_)config_@(file|path|file_path)", values.items[i].key,
			    FNM_EXTMATCH | FNM_CASEFOLD) == 0)
			ARENA_PUSH(arena, paths->items, paths->n, values.items[i].text);
}

/* config->tree does not have the shared settings, and those cannot name a plugin_data_file. */
struct strings program_kubeconfigs(const struct config *config, struct arena *arena)
{
	struct strings paths = { 0 };
	struct err ignored = { 0 };

	add_kubeconfigs(config->tree, &paths, arena);
	for (const struct config_plugin *at = config->plugins; at < config->plugins + config->n_plugins; at++) {
		struct hcl_value *root;
		struct stat st;
		const char *text;

		if (at->cmd == NULL && at->data_file != NULL && stat(at->data_file, &st) == 0 && S_ISREG(st.st_mode) &&
		    config_read_data(at, arena, &text, &ignored) == CODE_OK &&
		    hcl_parse(text, strlen(text), arena, &root, &ignored) == CODE_OK)
			add_kubeconfigs(root, &paths, arena);
	}
	return paths;
}

static void run_if_requested(struct process_options options, const struct monitor_message *request,
			     struct monitor_message *reply)
{
	int pipes[PROCESS_PIPES][2];

	_Static_assert(sizeof pipes == (MESSAGE_FDS - 1) * sizeof(int), "a request carries all pipes");
	program_digest(&options, reply->data);
	if (memcmp(reply->data, request->data, SHA256_DIGEST_LENGTH) != 0)
		return;
	memcpy(pipes, request->fds + 1, sizeof pipes);
	reply->number = getpid();
	message_send(request->fds[0], reply);
	signal(SIGHUP, SIG_DFL);
	process_exec(&options, monitor.pid, pipes);
}

enum code program_run(const struct config *config, const struct monitor_message *request, struct monitor_message *reply,
		      struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct strings kubeconfigs;

	for (const struct config_plugin *at = config->plugins; at < config->plugins + config->n_plugins; at++)
		if (at->enabled && at->cmd != NULL)
			run_if_requested(external_command(at, monitor.plugin_directory, arena), request, reply);
	log_set_level(LOG_ERROR); /* the server has logged the warnings about a kubeconfig */
	kubeconfigs = program_kubeconfigs(config, arena);
	for (size_t i = 0; i < kubeconfigs.n; i++) {
		struct process_options options = { .no_input = true };
		struct kube kube = { 0 };

		if (kubeconfig_load(kubeconfigs.items[i], arena, &kube, err) != CODE_OK || kube.exec == NULL)
			continue;
		options.path = kube.exec->path;
		options.argv = (char *const *)kube.exec->argv;
		options.env = process_environment(kube.exec->env, kube.exec->n_env, arena);
		run_if_requested(options, request, reply);
	}
	return err_set(err, CODE_PERMISSION_DENIED, "the configuration does not name this program");
}
