/* SPDX-License-Identifier: Apache-2.0 */
/* trefoil.conf(5), printed from the table of configuration keys. The agent does not link this file. */
#include "cli/reference.h"

#include <assert.h>
#include <string.h>

static const char about_configuration[] =
	".SH DESCRIPTION\n"
	"This is the file that\n.B trefoil run \\-config\nreads. Its format is HCL, or JSON with the same structure.\n"
	"Write a block as name { ... }, and a labeled block as name \"label\" { ... }.\n"
	"Durations are strings such as \"90s\" or \"1h30m\".\n"
	"With \\-expandEnv, $NAME is replaced with the value of that environment variable.\n"
	".PP\n"
	"Keys, meanings and defaults are those of SPIRE Server 1.15.5, so you can use its files unchanged.\n"
	"Trefoil adds keys of its own.\n"
	".PP\n"
	".B trefoil validate \\-config\n.I FILE\nreports errors in a file, and lists the keys that have no effect.\n"
	".SH EXAMPLE\n"
	".EX\n"
	"server {\n"
	"  trust_domain = \"example.org\"\n"
	"  data_dir     = \"/var/lib/trefoil\"\n"
	"  socket_path  = \"/run/trefoil/api.sock\"\n"
	"}\n"
	"plugins {\n"
	"  KeyManager \"disk\" { plugin_data { keys_path = \"/var/lib/trefoil/keys.json\" } }\n"
	"  NodeAttestor \"join_token\" { plugin_data {} }\n"
	"}\n"
	".EE\n";

struct page {
	struct buf *out;
	struct arena *arena;
	const char *blocks[128]; /* in the order in which the table has them */
	size_t n;
	const char *block; /* whose keys are printed now */
};

static size_t block_len(const struct config_option *option)
{
	const char *dot = strrchr(option->path, '.');

	return dot == NULL ? 0 : (size_t)(dot - option->path);
}

static bool is_in(const struct config_option *option, const char *block)
{
	size_t len = block_len(option);

	return strncmp(block, option->path, len) == 0 && block[len] == '\0';
}

static void note_block(const struct config_option *option, void *ctx)
{
	struct page *page = ctx;

	for (size_t i = 0; i < page->n; i++)
		if (is_in(option, page->blocks[i]))
			return;
	assert(page->n < sizeof page->blocks / sizeof page->blocks[0]); /* the table is fixed */
	page->blocks[page->n++] = arena_strndup(page->arena, option->path, block_len(option));
}

static void put_option(const struct config_option *option, void *ctx)
{
	const struct page *page = ctx;
	size_t len = block_len(option);

	if (!is_in(option, page->block))
		return;
	buf_printf(page->out, ".TP\n.BR %s \" (%s%s", option->path + len + (len > 0), option->type,
		   option->initial != NULL ? ", " : "");
	man_put_text(page->out, option->initial != NULL ? option->initial : "");
	buf_puts(page->out, ")\"\n\\&");
	man_put_text(page->out, option->help);
	if (option->remark != NULL) {
		buf_puts(page->out, option->refused ? ". Not supported: " : ". Ignored: ");
		man_put_text(page->out, option->remark);
	}
	buf_put(page->out, '\n');
}

static void put_configuration(struct buf *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct page page = { .out = out, .arena = arena };

	man_put_head(out, NAME ".conf", "5", "configuration file of the Trefoil server");
	buf_puts(out, ".I /etc/" NAME "/server.conf\n");
	buf_puts(out, about_configuration);
	buf_puts(out, ".SH KEYS\nEach key is listed with its type and its default.\n");
	config_each_option(note_block, &page);
	for (size_t i = 0; i < page.n; i++) {
		page.block = page.blocks[i];
		buf_printf(out, ".SS %s\n", page.block[0] != '\0' ? page.block : "Top level");
		config_each_option(put_option, &page);
	}
	buf_puts(out, ".SH SEE ALSO\n.BR " NAME " (1)\n");
}

int cmd_server_manual(const struct program *program, int argc, char **argv)
{
	OWN_BUF out = { 0 };

	if (argc != 1 || strcmp(argv[0], "configuration") != 0)
		return cmd_manual(program, argc, argv);
	put_configuration(&out);
	fputs(buf_text(&out), stdout);
	return fflush(stdout) == 0 ? 0 : 1;
}
