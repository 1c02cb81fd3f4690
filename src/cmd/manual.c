/* SPDX-License-Identifier: Apache-2.0 */
/* The manual pages, made of the tables by which commands and the configuration file are read: `make install` writes them. In man(7)'s
 * macros; what stands in the tables is text there, whatever characters it has. */
#include "cmd/command.h"

#include <assert.h>
#include <string.h>

static const char about_commands[] =
	".SH DESCRIPTION\n"
	"An identity server for workloads. It speaks the server API of SPIRE, reads its configuration file and has its commands: called as\n"
	".B spire\\-server\n"
	"it is one. Alone it needs no database; three or more servers are a cluster.\n"
	".PP\n"
	".B trefoil run\n"
	"is the server. The other commands ask one, at the socket of its API, and end with status 0, or 1 and the reason on standard error; 2 if nobody knows whether a change was made.\n"
	"Flags stand behind the command, as \\-flag value or \\-flag=value; with \\-h a command prints those that it has.\n"
	".SH EXAMPLES\n"
	".EX\n"
	"trefoil validate \\-config /etc/trefoil/server.conf\n"
	"trefoil token generate \\-spiffeID spiffe://example.org/host\n"
	"trefoil entry create \\-parentID spiffe://example.org/host \\-spiffeID spiffe://example.org/web \\-selector unix:uid:1000\n"
	"trefoil explain \\-spiffeID spiffe://example.org/web\n"
	".EE\n";

static const char about_environment[] =
	".SH ENVIRONMENT\n"
	".TP\n.B " CLI_OWN_SOCKET_VARIABLE ", " CLI_SOCKET_VARIABLE "\nWhere the socket is when \\-socketPath does not say. Without them: SPIRE's usual place, then the service's.\n"
	".TP\n.B " CLI_TEMPLATE_VARIABLE "\nThe same for several servers: \\-instance stands for the %i in it.\n"
	".TP\n.B " CLI_SERVERS_VARIABLE "\nWhat \\-server says.\n"
	".TP\n.B " CLI_SVID_VARIABLE ", " CLI_KEY_VARIABLE ", " CLI_BUNDLE_VARIABLE "\nWhat \\-svid, \\-key and \\-bundle say. The first one is enough if it is the folder of x509 mint \\-write.\n"
	".SH FILES\n"
	".TP\n.I /etc/trefoil/server.conf\nThe configuration of the service.\n"
	".TP\n.I /run/trefoil/api.sock\nThe socket of the API as that file has it. Who may open it is an administrator.\n"
	".SH SEE ALSO\n"
	".BR trefoil.conf (5),\n.BR trefoil\\-agent (1),\nand the pages in share/doc/trefoil.\n";

static const char about_configuration[] =
	".SH DESCRIPTION\n"
	"What\n.B trefoil run \\-config\nreads. It is HCL, or JSON of the same shape. A block is written name { ... }, a labelled one name \"label\" { ... }.\n"
	"Durations are texts such as \"90s\" or \"1h30m\". With \\-expandEnv, $NAME is replaced by the environment.\n"
	"Keys, meanings and defaults are those of spire\\-server 1.13.3, with others beside them, so its files can be used as they are.\n"
	".PP\n"
	".B trefoil validate \\-config\n.I FILE\nsays what is wrong with a file, and which keys have no effect.\n"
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

/* Behind "\\&", where a dot or a quote at the start of a line is text, too. */
static void put_text(struct buf *out, const char *text)
{
	static const char special[] = "\\-`'^~\n";
	static const char *const written[] = { "\\e", "\\-", "\\(ga", "\\(aq", "\\(ha", "\\(ti", " " };

	for (; *text != '\0'; text++) {
		const char *at = strchr(special, *text);

		if (at != NULL)
			buf_puts(out, written[at - special]);
		else
			buf_put(out, (uint8_t)*text);
	}
}

static void put_head(struct buf *out, const char *name, const char *section, const char *what, const char *synopsis)
{
	buf_printf(out, ".TH %s %s \"\" \"Trefoil " VERSION "\"\n.ad l\n.SH NAME\n%s \\- %s\n.SH SYNOPSIS\n%s\n", name, section, name, what, synopsis);
}

/* ---- commands ---- */

static void put_flag(struct buf *out, const struct flag *flag)
{
	OWN_BUF initial = { 0 };

	buf_puts(out, ".TP\n.BI \"");
	buf_printf(out, "\\-%s\" \"%s\"\n", flag->name, flag_type_word(flag->type));
	flag_put_default(&initial, flag);
	buf_puts(out, "\\&");
	put_text(out, flag->help);
	put_text(out, buf_text(&initial));
	buf_put(out, '\n');
}

/* A flag of struct cli_flags, with which all options of clients begin. Carrying a file, a command has more time: that is said where it is so. */
static bool is_common(const struct command *command, const struct flag *flag)
{
	return command->client != NULL && flag->offset < sizeof(struct cli_flags) &&
		(flag->type != FLAG_TYPE_DURATION || flag->number == CLI_TIMEOUT_NS);
}

static void put_flags(struct buf *out, const struct command *command, bool common)
{
	const struct flag_set *set = command_flags(command);
	const struct flag *sorted[FLAGS_MAX];
	size_t n = set != NULL ? flags_sorted(set, sorted) : 0;

	for (size_t i = 0; i < n; i++)
		if (is_common(command, sorted[i]) == common)
			put_flag(out, sorted[i]);
}

static const struct command *with_all_common(const struct command *commands)
{
	const struct command *best = commands;
	size_t most = 0;

	for (const struct command *command = commands; command->words != NULL; command++) {
		size_t n = 0;

		for (const struct flag *flag = command->client != NULL ? command->client->flags.flags : NULL; flag != NULL && flag->type != FLAG_TYPE_END; flag++)
			n += is_common(command, flag);
		if (n > most) {
			best = command;
			most = n;
		}
	}
	return best;
}

static void put_commands(struct buf *out, const struct command *commands)
{
	put_head(out, NAME, "1", "SPIFFE identity server, and its commands", ".B " NAME "\n.I command\n.RI [ flags ]");
	buf_puts(out, about_commands);
	buf_puts(out, ".SH COMMANDS\n");
	for (const struct command *command = commands; command->words != NULL; command++) {
		const struct flag_set *set = command_flags(command);

		if (command->about != NULL)
			continue;
		buf_printf(out, ".SS %s%s%s\n", command->words, set != NULL && set->words != NULL ? " " : "", set != NULL && set->words != NULL ? set->words : "");
		buf_printf(out, "%s.\n", command->summary);
		if (command->of_agent)
			buf_printf(out, "The same as\n.BR \"" NAME "\\-agent%s\" ,\nwith the flags of spire\\-agent: \\-h prints them.\n", strchr(command->words, ' '));
		put_flags(out, command, false);
	}
	buf_puts(out, ".SH FLAGS OF ALL COMMANDS THAT ASK A SERVER\n");
	put_flags(out, with_all_common(commands), true);
	buf_puts(out, about_environment);
}

/* ---- the configuration file ---- */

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
	assert(page->n < sizeof page->blocks / sizeof page->blocks[0]); /* a table of ours */
	page->blocks[page->n++] = arena_strndup(page->arena, option->path, block_len(option));
}

static void put_option(const struct config_option *option, void *ctx)
{
	const struct page *page = ctx;
	size_t len = block_len(option);

	if (!is_in(option, page->block))
		return;
	buf_printf(page->out, ".TP\n.BR %s \" (%s%s", option->path + len + (len > 0), option->type, option->initial != NULL ? ", " : "");
	put_text(page->out, option->initial != NULL ? option->initial : "");
	buf_puts(page->out, ")\"\n\\&");
	put_text(page->out, option->help);
	if (option->remark != NULL) {
		buf_puts(page->out, option->refused ? ". Refused: " : ". No effect: ");
		put_text(page->out, option->remark);
	}
	buf_put(page->out, '\n');
}

static void put_configuration(struct buf *out)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct page page = { .out = out, .arena = arena };

	put_head(out, NAME ".conf", "5", "configuration of the SPIFFE identity server " NAME, ".I /etc/" NAME "/server.conf");
	buf_puts(out, about_configuration);
	buf_puts(out, ".SH KEYS\nWith the type of each, and its default.\n");
	config_each_option(note_block, &page);
	for (size_t i = 0; i < page.n; i++) {
		page.block = page.blocks[i];
		buf_printf(out, ".SS %s\n", page.block[0] != '\0' ? page.block : "The file");
		config_each_option(put_option, &page);
	}
	buf_puts(out, ".SH SEE ALSO\n.BR " NAME " (1)\n");
}

int cmd_manual(const struct command *commands, int argc, char **argv)
{
	OWN_BUF out = { 0 };

	if (argc == 1 && strcmp(argv[0], "commands") == 0)
		put_commands(&out, commands);
	else if (argc == 1 && strcmp(argv[0], "configuration") == 0)
		put_configuration(&out);
	if (out.len == 0) {
		fprintf(stderr, "Usage of manual: commands or configuration, to be read by `man -l -`\n");
		return 1;
	}
	fputs(buf_text(&out), stdout);
	return fflush(stdout) == 0 ? 0 : 1;
}
