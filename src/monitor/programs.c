/* SPDX-License-Identifier: Apache-2.0 */
/* Starts external plugins and the credential programs of kubeconfigs. The server's request only selects one of them.
 * The path, the arguments and the environment come from the configuration file. */
#include "monitor/inside.h"

#include "kube/kubeconfig.h"

#include <fnmatch.h>
#include <string.h>
#include <unistd.h>

enum { LOOKUP_S = 10 };

static void append(struct strings *list, const char *text, struct arena *arena)
{
	ARENA_PUSH(arena, list->items, list->n, text);
}

/* Omits the inherited variables, which process_environment does not copy. */
struct strings program_describe(const struct process_options *options, struct arena *arena)
{
	struct strings words = { 0 };

	append(&words, options->path, arena);
	for (char *const *arg = options->argv; *arg != NULL; arg++)
		append(&words, *arg, arena);
	append(&words, "", arena);
	for (char *const *variable = options->env; *variable != NULL; variable++) {
		char **inherited = environ;

		while (*inherited != NULL && *inherited != *variable)
			inherited++;
		if (*inherited == NULL)
			append(&words, *variable, arena);
	}
	return words;
}

static bool is_requested(const struct process_options *options, struct strings request, struct arena *arena)
{
	struct strings words = program_describe(options, arena);
	bool equal = words.n == request.n;

	for (size_t i = 0; equal && i < words.n; i++)
		equal = strcmp(words.items[i], request.items[i]) == 0;
	return equal;
}

static struct process_options find_program(const struct config *config, struct strings request, struct arena *arena)
{
	const char *socket_dir = strchr(request.items[request.n - 1], '/') ?: ""; /* a plugin's last variable */
	const struct hcl_leaves values = policy_trusted_values();
	static char *const none[] = { NULL };
	struct process_options options;

	for (const struct config_plugin *at = config->plugins; at < config->plugins + config->n_plugins; at++) {
		if (!at->enabled || at->cmd == NULL)
			continue;
		options = external_command(at, socket_dir, arena);
		if (is_requested(&options, request, arena))
			return options;
	}
	for (const struct hcl_leaf *at = values.items; at < values.items + values.n; at++) {
		struct kube kube = { 0 };

		if (fnmatch("*.kube?(_)config_@(file|path|file_path)", at->key, FNM_EXTMATCH | FNM_CASEFOLD) != 0 ||
		    kubeconfig_load(at->text, arena, &kube, &(struct err){ 0 }) != CODE_OK || kube.exec == NULL)
			continue;
		options = (struct process_options){ .path = kube.exec->path,
						    .argv = (char *const *)kube.exec->argv,
						    .env = process_environment(kube.exec->env, kube.exec->n_env, arena),
						    .no_input = true };
		if (is_requested(&options, request, arena))
			return options;
	}
	return (struct process_options){ .path = "/", .argv = none, .env = none }; /* fails with EACCES */
}

void program_run(const struct config *config, const struct monitor_message *request, pid_t server)
{
	struct process_options options;
	int pipes[PROCESS_PIPES][2];

	if (request->n_fds * sizeof(int) != sizeof pipes)
		_exit(1);
	memcpy(pipes, request->fds, sizeof pipes);
	log_set_level(LOG_ERROR); /* the server has logged the warnings about a kubeconfig */
	alarm(LOOKUP_S);          /* an event loop of the server is waiting */
	options = find_program(config, request->texts, arena_new());
	alarm(0);
	process_exec(&options, server, pipes);
}
