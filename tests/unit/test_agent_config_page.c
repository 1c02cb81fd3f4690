/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that docs/reference/agent-config.md matches the tables of configuration keys. RECORD=1 rewrites the page. */
#include "lib/test.h"

#include "config/agent.h"
#include "lib/config_page.h"

static const char intro[] =
	"# Agent configuration reference\n"
	"\n"
	"This page lists every key of the configuration file of `trefoil-agent`. The agent accepts the keys of SPIRE\n"
	"Agent 1.15.5 with the same meanings and defaults. To set up an agent, see the\n"
	"[agent guide](../deploy/agent.md).\n"
	"\n"
	"`deploy/agent.conf` is a commented sample. The Debian package installs it in `/usr/share/trefoil`.\n"
	"\n"
	"## File format\n"
	"\n"
	"The file has the same [format as the server's](#file-format): HCL or JSON, with durations\n"
	"such as `\"90s\"`. This is a minimal configuration:\n"
	"\n"
	"```hcl\n"
	"agent {\n"
	"  trust_domain      = \"example.org\"\n"
	"  server_address    = \"spire.example.org\"\n"
	"  server_port       = 8081\n"
	"  data_dir          = \"/var/lib/trefoil-agent\"\n"
	"  trust_bundle_path = \"/etc/trefoil/bundle.pem\"\n"
	"  join_token_file   = \"/etc/trefoil/agent.token\"\n"
	"}\n"
	"\n"
	"plugins {\n"
	"  NodeAttestor \"join_token\" { plugin_data {} }\n"
	"  KeyManager \"disk\" { plugin_data { directory = \"/var/lib/trefoil-agent\" } }\n"
	"  WorkloadAttestor \"unix\" { plugin_data {} }\n"
	"}\n"
	"```\n"
	"\n"
	"- Pass the file with `-config`. The default is `conf/agent/agent.conf`. The systemd unit uses\n"
	"  `/etc/trefoil/agent.conf`.\n"
	"- With `-expandEnv`, the agent replaces `$NAME` and `${NAME}` with environment variables.\n"
	"- Command-line flags such as `-joinToken` override the file.\n"
	"\n"
	"## Check a file\n"
	"\n"
	"`trefoil-agent validate` checks a file without starting the agent. It also checks the plugins, files,\n"
	"directories and ports, and warns about ignored keys and unusable credentials. The exit status is 0 if the\n"
	"file is valid.\n"
	"\n"
	"```console\n"
	"$ trefoil-agent validate -config /etc/trefoil/agent.conf\n"
	"SPIRE agent configuration file is valid.\n"
	"```\n"
	"\n"
	"## Apply a change\n"
	"\n"
	"A reload applies `log_level`. **Every other key needs a restart.** An agent that uses a join token and\n"
	"KeyManager `memory` needs a new token after each restart.\n"
	"\n"
	"The following can change while the agent runs:\n"
	"\n"
	"| What | When it takes effect |\n"
	"|---|---|\n"
	"| `log_level` | Run `systemctl reload trefoil-agent`, or send `SIGHUP`. |\n"
	"| The log file, after you rotate it | Send `SIGUSR2` to reopen `log_file`. |\n"
	"| An external plugin's `plugin_data_file` | Send `SIGUSR1` to reload it. |\n"
	"| The bootstrap bundle | Loaded each time the agent bootstraps. See `rebootstrap_mode`. |\n"
	"| The token or certificate files of the NodeAttestor | Read for each attestation. |\n"
	"| The kubelet credentials of WorkloadAttestor `k8s` | Reloaded every `reload_interval`. |\n";

static const char plugins[] =
	"Each plugin is a block `TYPE \"NAME\" { ... }` inside `plugins`. The plugin's own keys go in its "
	"`plugin_data`\n"
	"block, as in the [example](#file-format). The agent needs exactly one KeyManager, exactly one\n"
	"NodeAttestor, and at least one WorkloadAttestor.\n"
	"\n"
	"The following plugins are built in. Those without a link have no keys of their own. Other NodeAttestors\n"
	"and WorkloadAttestors, and all SVIDStores, run as [external plugins](../use/plugins.md). "
	"The KeyManager cannot\n"
	"be an external plugin.\n";

TEST(the_agent_configuration_page_matches_the_tables)
{
	config_page_check(&(struct config_page){
		.path = "docs/reference/agent-config.md",
		.unit = "agent_config_page",
		.intro = intro,
		.plugins = plugins,
		.each_option = config_each_agent_option,
	});
}
