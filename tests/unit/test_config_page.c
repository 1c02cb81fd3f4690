/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that docs/reference/server-config.md matches the tables of configuration keys. RECORD=1 rewrites the page. */
#include "lib/test.h"

#include "lib/config_page.h"

static const char intro[] =
	"# Server configuration reference\n"
	"\n"
	"This page lists every key of the server's configuration file. Trefoil accepts the keys of SPIRE Server\n"
	"1.15.5 with the same meanings and defaults, and adds some keys of its own. See\n"
	"[SPIRE compatibility](spire-compatibility.md) for the differences, and the\n"
	"[agent configuration reference](agent-config.md) for the agent.\n"
	"\n"
	"`deploy/server.conf` (a single server) and `deploy/cluster.conf` (a cluster node) are commented samples.\n"
	"The Debian package installs them in `/usr/share/trefoil`.\n"
	"\n"
	"## File format\n"
	"\n"
	"The file is HCL, or JSON with the same structure, of at most 1 MiB. This is a minimal configuration:\n"
	"\n"
	"```hcl\n"
	"server {\n"
	"  trust_domain = \"example.org\"\n"
	"  data_dir     = \"/var/lib/trefoil\"\n"
	"}\n"
	"\n"
	"plugins {\n"
	"  KeyManager \"disk\" {\n"
	"    plugin_data { keys_path = \"/var/lib/trefoil/keys.json\" }\n"
	"  }\n"
	"  NodeAttestor \"join_token\" {\n"
	"    plugin_data {}\n"
	"  }\n"
	"}\n"
	"```\n"
	"\n"
	"- Pass the file with `-config`. The default is `conf/server/server.conf`. The systemd unit uses\n"
	"  `/etc/trefoil/server.conf`.\n"
	"- A duration is a string with units, such as `\"90s\"` or `\"1h30m\"`. The largest unit is `h`.\n"
	"- Relative paths start at the server's working directory.\n"
	"- With `-expandEnv`, the server replaces `$NAME` and `${NAME}` with environment variables.\n"
	"- [Command-line flags](cli.md) such as `-logLevel` override the file.\n"
	"\n"
	"## Check a file\n"
	"\n"
	"`trefoil validate` checks a file without starting the server. It reports errors, warns about ignored keys,\n"
	"and lists the plugins. The exit status is 0 if the file is valid.\n"
	"\n"
	"```console\n"
	"$ trefoil validate -config /etc/trefoil/server.conf\n"
	"KeyManager \"disk\": built in\n"
	"NodeAttestor \"join_token\": built in\n"
	"SPIRE server configuration file is valid.\n"
	"```\n"
	"\n"
	"A server with a valid file can still fail to start, for example if a port is in use or if the server's user\n"
	"cannot create `data_dir`.\n"
	"\n"
	"## Apply a change\n"
	"\n"
	"A [reload](../operate/service.md#reload-the-configuration) applies `log_level`, both `admin_ids` "
	"lists and the\n"
	"`history` block.\n"
	"**Every other key needs a [restart](../operate/service.md#restart-a-node).** In a cluster, each node has\n"
	"its own file.\n"
	"\n"
	"The following can change while the server runs:\n"
	"\n"
	"| What | When it takes effect |\n"
	"|---|---|\n"
	"| `admin_ids`, `log_level` and the `history` block | Run `systemctl reload trefoil`, or send `SIGHUP`. |\n"
	"| The log level, temporarily | Run `trefoil logger set -level debug`. A restart restores `log_level`. |\n"
	"| The log file, after you rotate it | Send `SIGUSR2` to reopen `log_file`. |\n"
	"| An external plugin's `plugin_data_file` | Send `SIGUSR1` to reload it. |\n"
	"| The bundle endpoint's `serving_cert_file` files | Reloaded every `file_sync_interval`. |\n"
	"| The files in `telemetry.Prometheus.tls` | Reloaded when they change. |\n"
	"| The files of UpstreamAuthority `disk` | Reloaded each time the upstream CA signs a new CA. |\n"
	"\n"
	"For signals and the systemd unit, see the [service guide](../operate/service.md).\n";

static const char plugins[] =
	"Each plugin is a block `TYPE \"NAME\" { ... }` inside `plugins`. The plugin's own keys go in its `plugin_data`\n"
	"block, as in the [example](#file-format). The server needs exactly one KeyManager, and accepts at most one\n"
	"UpstreamAuthority. It needs no DataStore, because it keeps its state in `data_dir`.\n"
	"\n"
	"The following plugins are built in. Those without a link have no keys of their own. SPIRE's other plugins\n"
	"run as [external plugins](../use/plugins.md).\n";

TEST(the_page_of_configuration_keys_is_the_table)
{
	config_page_check(&(struct config_page){
		.path = "docs/reference/server-config.md",
		.unit = "config_page",
		.intro = intro,
		.plugins = plugins,
		.each_option = config_each_option,
	});
}
