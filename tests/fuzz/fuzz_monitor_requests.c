/* SPDX-License-Identifier: Apache-2.0 */
/* Requests of a compromised server to the monitor. Each part of the input is one request: a letter for the type, a
 * digit each for the number and the count of descriptors, and the data. For a check of settings, the data is also the
 * handover file. The handlers run in this process, and only the steps that would replace it are left out. */
#include "fuzz/input.h"

#include "backup/catalog.h"
#include "backup/delegate.h"
#include "daemon/handover.h"
#include "monitor/inside.h"

#include <ftw.h>
#include <sys/inotify.h>
#include <sys/param.h>
#include <sys/socket.h>

enum { HEAD = 3 };

static const struct config_flags flags = { "server.conf", false, "", "", "", "", "", "", "" };
static struct config config;
static struct arena *fixture;
static int key_events;

static void key_process(const struct config *given, int control)
{
	assert(given == &config && control >= 0);
}

/* Loads the settings as the monitor of a check or a restart does. They must not change what the rules depend on. */
static void check_settings(const struct config *given, const char *file, int number, int output)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct config *next = arena_zalloc(arena, sizeof *next);
	struct config_notes notes;
	struct handover handover;
	struct err err = { 0 };

	assert(output >= 0);
	if (handover_read_stored(given, file, number, arena, &handover, &err) != CODE_OK ||
	    handover_load(&handover, handover.settings, &flags, arena, next, &notes, &err) != CODE_OK ||
	    config_plugins(next, arena, &notes, &err) != CODE_OK)
		return;
	assert(strcmp(next->text, config.text) == 0 && strcmp(next->data_dir, config.data_dir) == 0);
	assert(strcmp(next->socket_path, config.socket_path) == 0 && strcmp(next->log.file, config.log.file) == 0);
	assert(next->key_process && next->key_manager == config.key_manager && program_kubeconfigs(next, arena).n == 1);
	for (size_t i = 0; i < next->n_plugins; i++)
		assert(next->plugins[i].cmd == NULL && next->plugins[i].data_file == NULL);
}

/* The confinement is off, because the request for a key process would confine the fuzzer. */
static void set_up(void)
{
	struct config_notes notes;

	fixture = arena_new();
	input_write(".", "key", input_text("secret"));
	input_write(".", "kubeconfig",
		    input_text("current-context: a\ncontexts: [{name: a, context: {cluster: a, user: a}}]\n"
			       "clusters: [{name: a, cluster: {server: 'https://127.0.0.1:1'}}]\n"
			       "users: [{name: a, user: {exec: {command: /bin/false,\n"
			       "  apiVersion: client.authentication.k8s.io/v1beta1}}}]\n"));
	input_write(
		".", "server.conf",
		input_text(arena_printf(fixture,
					"server { trust_domain = \"example.org\" data_dir = \".\"\n"
					"confinement = false log_file = \"log\" log_file_rotation { max_files = 1 } }\n"
					"plugins { KeyManager \"memory\" { plugin_data {} } }\n"
					"registrar { kubernetes {\n"
					"clusters = { a = { kube_config_file = \"kubeconfig\" } } } }\n"
					"backup \"a\" { directory = \"%s/backups\" encrypt = false }\n",
					test_dir())));
	if (config_load(&flags, fixture, &config, &notes, NULL) != CODE_OK ||
	    config_plugins(&config, fixture, &notes, &(struct err){ 0 }) != CODE_OK)
		abort();
	monitor.options =
		(struct monitor_options){ &config, .key_process = key_process, .backup_file = backup_delegate_handle,
					  .check_settings = check_settings };
	monitor.delivered = open("server.conf", O_RDONLY);
	key_events = inotify_init1(IN_NONBLOCK);
	inotify_add_watch(key_events, "key", IN_ALL_EVENTS);
}

static void send_request(struct span part)
{
	static struct monitor_message sent, request;
	const struct request_type *type;
	int ends[2];

	sent = (struct monitor_message){ part.data[0] - 'a', part.data[1] - '0' };
	memcpy(sent.data, part.data + HEAD, MIN(part.len - HEAD, sizeof sent.data));
	if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends) != 0)
		abort();
	for (size_t n = (uint8_t)(part.data[2] - '0') % (MESSAGE_FDS + 1); sent.n_fds < n; sent.n_fds++)
		sent.fds[sent.n_fds] = sent.n_fds == 1 && sent.number == 1 ? monitor.delivered : ends[1];
	monitor.options.delivery_socket = sent.n_fds > 1 ? "monitor.sock" : NULL;
	if (sent.type == MONITOR_CHECK_SETTINGS)
		input_write("node", sent.number == 0 ? "handover-0" : "handover-1",
			    (struct span){ part.data + HEAD, part.len - HEAD });
	if (!message_send(ends[0], &sent) || !message_receive(ends[1], 0, &request))
		abort();
	type = request_accept(&request);
	if (type != NULL)
		request_answer(&request, type->handle, NULL);
	message_close(&request);
	for (; message_receive(ends[0], 0, &request); message_close(&request))
		assert(sent.type != MONITOR_READ_CONFIG || request.n_fds == 0 || write(request.fds[0], "#", 1) < 0);
	close(ends[0]);
	close(ends[1]);
}

static int check_and_remove(const char *path, const struct stat *st, int kind, struct FTW *at)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *key = strchr(key_without_suffix(path, ".part", arena) ?: path, '/');
	struct catalog_entry entry;

	assert(kind == FTW_DP ? at->level <= 2 : S_ISREG(st->st_mode));
	assert(kind == FTW_DP || catalog_parse_key(key + 1, "example.org", arena, &entry) ||
	       catalog_parse_marker(key + 1, "example.org", arena, &entry));
	return remove(path);
}

/* The settings in an input name the watched key as "key". */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	int before = open(".", O_PATH);
	char events[512];

	log_set_level(LOG_FATAL);
	if (chdir(test_dir()) != 0)
		abort();
	if (fixture == NULL)
		set_up();
	for (struct span rest = { data, size }; rest.len > 0;) {
		struct span part = input_part(&rest);

		if (part.len >= HEAD)
			send_request(part);
	}
	nftw("backups", check_and_remove, 8, FTW_DEPTH | FTW_PHYS);
	if (strcmp(monitor_file(), config.text) != 0 || read(key_events, events, sizeof events) > 0 ||
	    fchdir(before) != 0)
		abort();
	close(before);
	return 0;
}
