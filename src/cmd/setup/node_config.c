/* SPDX-License-Identifier: Apache-2.0 */
/* The sample is the only copy of the text. A line of it is replaced if it sets one of the keys in the table below, and
 * keeps its comment. */
#include "cmd/setup/node_config.h"

#include "base/file.h"
#include "base/host_name.h"
#include "base/path.h"
#include "base/string_list.h"
#include "net/own_address.h"
#include "setup/config_text.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { NODE_NAME_MAX = 63 };

/* The assembler reads the sample, relative to the directory in which make runs. */
__asm__(".pushsection .rodata\n"
	"cluster_sample: .incbin \"deploy/cluster.conf\"\n"
	".byte 0\n"
	".popsection");
extern const char cluster_sample[] __attribute__((visibility("hidden")));

struct setting {
	const char *block; /* the outermost one */
	const char *key;
	const char *value; /* as HCL; NULL: the line becomes a comment */
};

static bool begins_with_word(const char *text, const char *word)
{
	return strncmp(text, word, strlen(word)) == 0 && text[strlen(word)] == ' ';
}

static void put_setting(struct buf *out, const char *line, const char *value)
{
	const char *comment = strstr(line, " #");
	int key_len = (int)strcspn(line, "=") + 2;
	size_t start = out->len;

	buf_printf(out, "%.*s%s", key_len, line, value);
	if (comment == NULL)
		return;
	while (out->len - start < (size_t)(comment - line))
		buf_put(out, ' ');
	buf_puts(out, comment);
}

static const char *fill_sample(const struct setting *settings, struct arena *arena)
{
	/* The first paragraph is about the sample itself. */
	char *rest = arena_strdup(arena, strstr(cluster_sample, "\n\n") + 2);
	const char *block = "";
	OWN_BUF out = { 0 };

	while (*rest != '\0') {
		const char *line = strsep(&rest, "\n");
		const struct setting *setting = settings;

		if (isalpha((unsigned char)line[0]))
			block = line;
		while (setting->key != NULL && !(begins_with_word(block, setting->block) &&
						 begins_with_word(line + strspn(line, " "), setting->key)))
			setting++;
		if (setting->value != NULL)
			put_setting(&out, line, setting->value);
		else if (setting->key != NULL)
			buf_printf(&out, "  # %s", line + strspn(line, " "));
		else
			buf_puts(&out, line);
		buf_put(&out, '\n');
	}
	return arena_strdup(arena, buf_text(&out));
}

static const char *quoted_list(const struct strings *list, struct arena *arena)
{
	const char **items = arena_alloc(arena, list->n * sizeof *items);

	for (size_t i = 0; i < list->n; i++)
		items[i] = config_quote(arena, list->items[i]);
	return arena_printf(arena, "[%s]", strings_join(arena, items, list->n, ", "));
}

const char *node_config_text(const struct node_values *values, struct arena *arena)
{
	const char *bind_address = config_quote(arena, values->bind_address);
	const struct setting settings[] = {
		{ "server", "trust_domain", config_quote(arena, values->trust_domain) },
		{ "server", "data_dir", config_quote(arena, values->data_dir) },
		{ "server", "bind_address", bind_address },
		{ "server", "bind_port", arena_printf(arena, "\"%d\"", values->server_port) },
		{ "server", "socket_path", config_quote(arena, values->socket_path) },
		{ "server", "agent_ttl", NULL },
		{ "cluster", "name", config_quote(arena, values->name) },
		{ "cluster", "bind_address", bind_address },
		{ "cluster", "bind_port", arena_printf(arena, "%d", values->peer_port) },
		{ "cluster", "advertise", config_quote(arena, address_join(arena, values->host, values->peer_port)) },
		{ "cluster", "api_advertise",
		  config_quote(arena, address_join(arena, values->host, values->server_port)) },
		{ "cluster", "known_members", quoted_list(&values->known_members, arena) },
		{ "cluster", "join_token_file", config_quote(arena, values->token_file) },
		{ "plugins", "keys_path", config_quote(arena, path_join(arena, values->data_dir, "keys.json")) },
		{ "health_checks", "bind_address", bind_address },
		{ "health_checks", "bind_port", arena_printf(arena, "\"%d\"", values->health_port) },
		{ "telemetry", "host", bind_address },
		{ "telemetry", "port", arena_printf(arena, "%d", values->metrics_port) },
		{ 0 },
	};

	return fill_sample(settings, arena);
}

struct node_values node_config_values(const struct config *config, struct arena *arena)
{
	const char *advertise = config->cluster.enabled ? config->cluster.advertise : "";
	const char *port = host_port(advertise);
	size_t len = port != NULL ? (size_t)(port - advertise) - 1 : 0, bracket = advertise[0] == '[';

	return (struct node_values){
		.trust_domain = config->trust_domain,
		.name = config->cluster.name,
		.host = arena_strndup(arena, advertise + bracket, len - 2 * bracket),
		.bind_address = config->bind_address,
		.data_dir = config->data_dir,
		.socket_path = config->socket_path,
		.token_file = config->cluster.join_token_file,
		.server_port = config->bind_port,
		.peer_port = config->cluster.bind_port,
		.health_port = config->health_port,
		.metrics_port = config->prometheus_port,
		.known_members = config->cluster.known_members,
	};
}

enum code node_config_parse(const char *text, const char *path, const char *settings, struct arena *arena,
			    struct config *out, struct config_notes *notes, struct err *err)
{
	struct config_flags flags = { "", false, "", "", "", "", "", "", "", .settings = settings };
	int fd = memfd_create("server.conf", MFD_CLOEXEC);
	enum code rc;

	*notes = (struct config_notes){ 0 };
	flags.config = arena_printf(arena, "/proc/self/fd/%d", fd);
	if (fd < 0 || !file_pwrite(fd, text, strlen(text), 0))
		rc = err_errno(err, CODE_INTERNAL, errno, "cannot check the new configuration", NULL);
	else
		rc = config_load(&flags, arena, out, notes, err);
	if (fd >= 0)
		close(fd);
	out->path = path;
	return rc;
}

const char *node_name_from_host(const char *host_name, struct arena *arena)
{
	char name[NODE_NAME_MAX + 1];
	size_t len = 0;

	for (const char *at = host_name; *at != '\0' && *at != '.' && len < NODE_NAME_MAX; at++) {
		if (isalnum((unsigned char)*at))
			name[len++] = (char)tolower((unsigned char)*at);
		else if (len > 0 && name[len - 1] != '-')
			name[len++] = '-';
	}
	while (len > 0 && name[len - 1] == '-')
		len--;
	name[len] = '\0';
	return len == 0 || strcmp(name, "localhost") == 0 ? NULL : arena_strdup(arena, name);
}
