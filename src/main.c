/* SPDX-License-Identifier: Apache-2.0 */
/* The server's commands, sorted by words, and their help. -h, trefoil(1) and docs/reference/cli.md are printed from
 * these tables. After a change, record the page again: RECORD=1 tests/e2e/run help-page */
#include "cli/command.h"
#include "cli/reach.h"
#include "cmd/commands.h"
#include "cmd/login/token_exchange.h"
#include "cmd/run/run_flags.h"
#include "cmd/short_forms.h"
#include "setup/unit.h"

#include <string.h>

static const struct command commands[] = {
	{ "agent api", "Calls the Workload API of the local agent", .of_agent = true, .ours = true,
	  .description = "Fetches or validates SVIDs through the Workload API of the agent on this machine. The same "
			 "as `trefoil-agent api`.",
	  .examples = "agent api fetch x509 -socketPath /run/trefoil-agent/public/api.sock" },
	{ "agent ban", "Bans an agent and prevents it from attesting again", &cmd_agent_ban,
	  .description = "Bans an agent: the servers stop serving it, and it cannot attest again. SVIDs that were "
			 "already issued stay valid until they expire. To lift the ban, run `trefoil agent evict`.",
	  .examples = "agent ban -name web1" },
	{ "agent count", "Counts attested agents", &cmd_agent_count,
	  .description = "Prints the number of attested agents that match the filters.",
	  .examples = "agent count -attestationType join_token" },
	{ "agent enroll", "Sets up and starts the agent on this machine", .of_agent = true, .ours = true,
	  .description = "Configures and starts the agent on this machine with an enrollment token. The same as "
			 "`trefoil-agent enroll`.",
	  .examples = "agent enroll agent1.Cg0xMC4wLjAuMTo4" },
	{ "agent evict", "Removes an agent; it may attest again", &cmd_agent_evict,
	  .description = "Deletes an agent's record, so that the agent must attest again. An agent that attested "
			 "with a join token needs a new token.",
	  .examples = "agent evict -name web1" },
	{ "agent files", "Keeps an SVID of the local agent current in files", .of_agent = true, .ours = true,
	  .description = "Keeps an SVID and its bundles current in a directory. The same as `trefoil-agent files`.",
	  .examples = "agent files -dir /run/app -- ./server" },
	{ "agent healthcheck", "Checks the health of the local agent", .of_agent = true, .ours = true,
	  .description = "Checks whether the agent on this machine is healthy. The same as `trefoil-agent "
			 "healthcheck`.",
	  .examples = "agent healthcheck -socketPath /run/trefoil-agent/public/api.sock" },
	{ "agent list", "Lists attested agents", &cmd_agent_list,
	  .description = "Lists the attested agents that match the filters.",
	  .examples = "agent list -output table\n"
		      "# Only the banned agents\n"
		      "agent list -banned true" },
	{ "agent purge", "Removes expired agents that can attest again", &cmd_agent_purge,
	  .description = "Deletes the records of agents whose SVID expired more than -expiredFor ago. Only agents "
			 "that can attest again are deleted. Banned agents stay, so that their bans remain in force.",
	  .examples = "# List the agents that expired more than a week ago\n"
		      "agent purge -expiredFor 168h -dryRun" },
	{ "agent refusals", "Shows why workloads got no identity", &cmd_agent_refusals, .ours = true,
	  .description = "Lists the workloads that connected agents have refused in the last hour, and that still "
			 "match no entry. Shows the selectors of each, the nearest entry and the likely cause.",
	  .examples = "agent refusals\n"
		      "agent refusals -name web1" },
	{ "agent run", "Runs an agent on this machine", .of_agent = true, .ours = true,
	  .description = "Runs an agent on this machine. The same as `trefoil-agent run`.",
	  .examples = "agent run -config /etc/trefoil/agent.conf" },
	{ "agent show", "Shows the details of an agent", &cmd_agent_show,
	  .description = "Shows an attested agent's attestation type, expiration time and selectors.",
	  .examples = "agent show -name web1" },
	{ "agent status", "Shows the state of the local agent", .of_agent = true, .ours = true,
	  .description = "Shows the state of the agent on this machine. The same as `trefoil-agent status`.",
	  .examples = "agent status" },
	{ "agent token", "Creates a token that enrolls an agent with one command", &cmd_agent_token, .ours = true,
	  .description = "Creates an enrollment token, and prints the command to run on the agent's machine. The "
			 "token carries the servers' addresses and pins the trust bundle. It works once.",
	  .examples = "agent token -name web1\n"
		      "# For agents that reach the servers through a load balancer\n"
		      "agent token -name web1 -address spire.example.org -ttl 1h" },
	{ "agent validate", "Checks an agent's configuration file", .of_agent = true, .ours = true,
	  .description = "Checks an agent's configuration file. The same as `trefoil-agent validate`.",
	  .examples = "agent validate -config /etc/trefoil/agent.conf" },
	{ "apply", "Makes entries and federation match a set of files", &cmd_apply, .ours = true,
	  .description = "Creates and updates entries and federation relationships so that they match the files, and "
			 "with -prune deletes the set's other entries. A plan of up to 1 MiB is written completely or "
			 "not at all. The command asks first if standard input is a terminal.",
	  .examples = "apply -f identities/ -set payments\n"
		      "# In a CI job\n"
		      "apply -f identities/ -set payments -prune -yes -note 'commit 4f2a9c1'" },
	{ "bench", "Measures a server's throughput and latency", &cmd_bench, .ours = true,
	  .description = "Measures the throughput and latency of a Trefoil or SPIRE server. The command sends "
			 "requests as fast as the server answers, so it slows down other clients. It deletes the "
			 "entries and agents that it creates.",
	  .examples = "bench -load x509,entry -clients 16 -for 10s" },
	{ "bundle append", "Trusts another root CA", &cmd_bundle_append, .ours = true,
	  .description =
		  "Adds root CAs to the local trust bundle, so that their owners can issue any identity. Use it to "
		  "distribute a new root, or to undo a revocation that was a mistake; the cluster refuses a revoked "
		  "CA from all other sources. To remove all such CAs again, run `" NAME
		  " ca rotate -foreign -kind x509`.",
	  .examples = "bundle append -path root.crt" },
	{ "bundle count", "Counts trust bundles", &cmd_bundle_count,
	  .description = "Prints the number of trust bundles, including the local one.", .examples = "bundle count" },
	{ "bundle delete", "Deletes a federated bundle", &cmd_bundle_delete,
	  .description = "Deletes the bundle of a federated trust domain. By default, the command fails if an entry "
			 "federates with that trust domain. With `-mode delete`, it also deletes those entries.",
	  .examples = "bundle delete -id spiffe://partner.example -mode dissociate" },
	{ "bundle list", "Prints federated bundles", &cmd_bundle_list,
	  .description = "Prints the bundles of all federated trust domains, or of the one given by -id.",
	  .examples = "bundle list -id spiffe://partner.example -format spiffe" },
	{ "bundle set", "Creates or replaces a federated bundle", &cmd_bundle_set,
	  .description = "Creates or replaces the bundle of a federated trust domain, from a file or from standard "
			 "input.",
	  .examples = "bundle set -id spiffe://partner.example -path partner.pem" },
	{ "bundle show", "Prints the local trust bundle", &cmd_bundle_show,
	  .description = "Prints the trust bundle of the server's own trust domain. New agents and federated trust "
			 "domains need this bundle to verify the servers.",
	  .examples = "bundle show > bundle.pem" },
	{ "ca list", "Lists the CAs and JWT keys of all nodes", &cmd_ca_list, .ours = true,
	  .description = "Lists the active, prepared and old CAs and JWT keys of all nodes, with one row for each.",
	  .examples = "ca list" },
	{ "ca rotate", "Replaces the CAs and JWT keys of all nodes", &cmd_ca_rotate, .ours = true,
	  .description = "Prepares and activates new CAs and JWT keys on all nodes, and then taints and revokes the "
			 "old ones. The command waits until each step is safe. After an interruption, run it again "
			 "to continue.",
	  .examples = "# Show the plan and how long it will take\n"
		      "ca rotate -dry-run\n"
		      "ca rotate\n"
		      "# After a compromise\n"
		      "ca rotate -emergency" },
	{ "cluster autopilot pause", "Suspends the automatic replacement of voters", &cmd_cluster_pause, .ours = true,
	  .description = "Stops the autopilot from replacing voters or removing members, for example during "
			 "maintenance. The pause lasts for at most 30 days, and it survives restarts and elections.",
	  .examples = "cluster autopilot pause -for 2h" },
	{ "cluster autopilot resume", "Cancels a pause of the autopilot", &cmd_cluster_resume, .ours = true,
	  .description = "Cancels a pause of the autopilot. A voter that has been down for longer than replace_after "
			 "can then be replaced immediately.",
	  .examples = "cluster autopilot resume" },
	{ "cluster demote", "Makes a member a signer (a non-voting member)", &cmd_cluster_demote, .ours = true,
	  .description = "Makes a voter or a spare a signer. A signer serves agents and signs SVIDs, but does not "
			 "vote and has restricted admin rights.",
	  .examples = "cluster demote n3" },
	{ "cluster leave", "Removes this node from the cluster", &cmd_cluster_leave, .ours = true,
	  .description = "Removes the node that you call from the cluster; run it on that node. The node deletes "
			 "its CA keys and JWT keys, and can join again only after `trefoil reset`. If the keys are in "
			 "an HSM or a plugin, the command exits with 1, and `trefoil cluster remove` must revoke them.",
	  .examples = "cluster leave" },
	{ "cluster promote", "Makes a signer or a spare a voter", &cmd_cluster_promote, .ours = true,
	  .description = "Makes a signer or a spare a voter. To give a spare the vote of a failed voter, use "
			 "`trefoil cluster replace` instead.",
	  .examples = "cluster promote n4" },
	{ "cluster recover", "Rebuilds a cluster that has permanently lost quorum", &cmd_cluster_recover, .ours = true,
	  .description = "Turns a surviving member into a new one-node cluster after quorum is permanently lost. Run "
			 "it on the survivor, with its server stopped. This cannot be undone: writes that the "
			 "survivor did not receive are lost, and the other members must never start again with their "
			 "old data.",
	  .examples = "# Show what the survivor has and what may be lost\n"
		      "cluster recover -dataDir /var/lib/trefoil -dry-run\n"
		      "# Recover; the command asks for confirmation\n"
		      "cluster recover -dataDir /var/lib/trefoil" },
	{ "cluster remove", "Removes a member, whether it is running or not", &cmd_cluster_remove, .ours = true,
	  .description = "Removes a member from the cluster, after a leadership transfer if it leads; run it on a "
			 "healthy voter. The removed node can join again only after `trefoil reset`. The command "
			 "taints the member's CAs and JWT keys, waits for agents, and revokes the keys for good.",
	  .examples = "# Remove a lost node and revoke its CA and JWT key\n"
		      "cluster remove n3" },
	{ "cluster replace", "Gives a voter's vote to a spare", &cmd_cluster_replace, .ours = true,
	  .description = "Makes the voter OLD a spare, and gives its vote to the spare NEW. Without NEW, the leader "
			 "chooses a spare. The command also works while the autopilot is paused.",
	  .examples = "cluster replace n3 n4" },
	{ "cluster rotate-key", "Replaces this node's peer key", &cmd_cluster_rotate_key, .ours = true,
	  .description = "Replaces the key with which the node authenticates to the other members; run it on that "
			 "node. The old key stays valid until every member has received the new one.",
	  .examples = "cluster rotate-key" },
	{ "cluster status", "Shows the members and the health of the cluster", &cmd_cluster_status, .ours = true,
	  .is_duplicate = true,
	  .description = "Shows the leader, the quorum and the state of each member, and lists each problem with its "
			 "remedy. You can run it on any member, even without quorum.",
	  .examples = "cluster status\n"
		      "# For monitoring: the exit code reports the health\n"
		      "cluster status -check -output json" },
	{ "cluster token", "Creates a cluster token, which lets a node join", &cmd_cluster_token, .ours = true,
	  .description = "Creates a cluster token, with which a new node joins the cluster. Run it on a voter, and "
			 "keep the token secret. To add an agent, use `trefoil agent token` instead.",
	  .examples = "# One token for two new voters\n"
		      "cluster token -uses 2\n"
		      "# A token for a spare, valid for an hour\n"
		      "cluster token -spare -ttl 1h" },
	{ "cluster transfer", "Transfers leadership to another voter", &cmd_cluster_transfer, .ours = true,
	  .description = "Transfers leadership to the voter NAME or, without NAME, to any other voter.",
	  .examples = "cluster transfer n2" },
	{ "cluster wait", "Waits for members, a leader or a revision", &cmd_cluster_wait, .ours = true,
	  .description = "Waits until all the given conditions hold, and fails when -timeout (30 seconds by default) "
			 "expires. The command also waits for a server that has not started yet.",
	  .examples = "cluster wait -members 3 -leader -timeout 2m\n"
		      "cluster wait -may-stop" },
	COMMAND_COMPLETE,
	{ "console", "Serves a read-only web page about the cluster", &cmd_console, .ours = true,
	  .description = "Serves a read-only web page on a loopback address until you press Ctrl-C. The page shows "
			 "members, CAs, backups, federation, entries and agents. The command reads them with your "
			 "own credentials.",
	  .examples = "console" },
	{ "context list", "Lists the stored logins", &cmd_context_list, .ours = true,
	  .description = "Lists the contexts that `trefoil login` has stored for your user, and marks the current one.",
	  .examples = "context list" },
	{ "context use", "Chooses the cluster that commands use", &cmd_context_use, .ours = true,
	  .description = "Makes a context the current one. The name `local` selects the server on this machine.",
	  .examples = "context use staging\n"
		      "context use local" },
	{ "debug getinfo", "Shows the server's uptime, counts and certificates", &cmd_debug_getinfo,
	  .description = "Shows the server's uptime, its certificate chain, and the number of agents, entries and "
			 "federated bundles.",
	  .examples = "debug getinfo" },
	{ "debug tasks", "Shows the server's running tasks and external plugins", &cmd_debug_tasks, .ours = true,
	  .description = "Shows what each task of the server is doing and for how long, and the state of its "
			 "external plugins. Use it to diagnose a server that hangs.",
	  .examples = "debug tasks" },
	{ "diff", "Shows what apply would change", &cmd_diff, .ours = true,
	  .description = "Compares entries and federation relationships with the files, and changes nothing. It exits "
			 "with 0 if they are equal, with 3 if they differ, and with 1 if `trefoil apply` would be "
			 "refused.",
	  .examples = "diff -f identities/ -set payments -prune" },
	{ "doctor", "Checks a cluster against the production checklist", &cmd_doctor, .ours = true,
	  .description = "Checks a running cluster against the production checklist, and prints a remedy for each "
			 "finding. It can also write a support bundle, which contains no secrets.",
	  .examples = "doctor\n"
		      "# For monitoring: the exit code reports the findings\n"
		      "doctor -check -skip upstream-ca\n"
		      "doctor -supportBundle support.tar.gz" },
	{ "drill failover", "Forces failovers and measures their effect on clients", &cmd_drill_failover, .ours = true,
	  .description =
		  "Forces leader changes in a live cluster under a test load, and reports stalls, failed "
		  "calls and lost writes. With `-kind stop`, `kill` or `replace`, it stops, kills or freezes "
		  "the server on this machine, so run those on a voter. `-kind isolate` and `no-quorum` rehearse a "
		  "partition.",
	  .examples = "# With a login\n"
		      "drill failover -report drill.html\n"
		      "drill failover -kind no-quorum -yes\n"
		      "drill failover -server 10.0.0.1:8081,10.0.0.2:8081,10.0.0.3:8081 -svid ./admin" },
	{ "drill restore", "Tests that a backup or snapshot file can be restored", &cmd_drill_restore, .ours = true,
	  .description = "Restores FILE into a temporary directory, starts a server on it, and compares what that "
			 "server returns with the file. If there are keys, they must match and be valid, and the "
			 "server must sign SVIDs that the backup's trust bundle verifies. The command needs no running "
			 "server and does not affect the cluster.",
	  .examples = "# The latest backup in a directory\n"
		      "drill restore /var/backups/trefoil -identity backup.key\n"
		      "drill restore latest -identity backup.key -config /etc/trefoil/server.conf\n"
		      "drill restore /backup/state.snap -keys /backup/keys.json" },
	{ "entry count", "Counts registration entries", &cmd_entry_count,
	  .description = "Prints the number of registration entries that match the filters.",
	  .examples = "entry count -parentID /host" },
	{ "entry create", "Creates registration entries", &cmd_entry_create,
	  .description = "Creates a registration entry, or all entries in a JSON file. An entry gives a SPIFFE ID to "
			 "the workloads that match all its selectors, on the agents that its parent ID identifies.",
	  .examples = "# Give an identity to the processes of user 1000 on one host\n"
		      "entry create -parentID web1 -spiffeID /web -selector unix:uid:1000\n"
		      "# Create the entries in a file\n"
		      "entry create -data entries.json" },
	{ "entry delete", "Deletes registration entries", &cmd_entry_delete,
	  .description = "Deletes a registration entry, or all entries listed in a JSON file. SVIDs that were "
			 "already issued stay valid until they expire.",
	  .examples = "entry delete /web\n"
		      "entry delete -entryID 4f1c2a9e-7b3d-4e58-9a60-2d8c5b7e1f03" },
	{ "entry edit", "Changes single fields of a registration entry", &cmd_entry_edit, .ours = true,
	  .description = "Changes only the given fields of the entry with this SPIFFE ID or -entryID. A repeatable "
			 "flag replaces its whole list. To clear a field, pass an empty value, 0 or =false.",
	  .examples = "entry edit /web -parentID web2 -x509SVIDTTL 30m\n"
		      "entry edit -entryID web -dns ''" },
	{ "entry show", "Lists registration entries", &cmd_entry_show,
	  .description = "Lists the registration entries that match the filters, or all entries if you give no "
			 "filter.",
	  .examples = "entry show -spiffeID /web\n"
		      "entry show -output table" },
	{ "entry update", "Replaces registration entries", &cmd_entry_update, .is_duplicate = true,
	  .description = "Replaces a registration entry, or all entries in a JSON file. Give every field, including "
			 "those that do not change: a field that you omit is reset to its default.",
	  .examples = "entry update -entryID 4f1c2a9e-7b3d-4e58-9a60-2d8c5b7e1f03 -parentID "
		      "web1 -spiffeID /web -selector unix:uid:1001" },
	{ "explain", "Explains why a SPIFFE ID is or is not issued", &cmd_explain, .ours = true,
	  .description = "Explains why a SPIFFE ID is or is not issued. The command follows each matching entry "
			 "through its parents to an agent, and reports the first check that fails. It exits with 1 "
			 "if the SPIFFE ID is not issued.",
	  .examples = "explain /web -selector unix:uid:1000" },
	{ "export entries", "Prints entries as a file that apply reads", &cmd_export_entries, .ours = true,
	  .description = "Prints registration entries as JSON or YAML, in a stable order, for `trefoil apply`. It "
			 "leaves out the entries of the built-in registrar and the aliases of join tokens.",
	  .examples = "export entries -set payments > payments.json\n"
		      "# To start from entries that were created by hand\n"
		      "export entries -unmanaged -path /ns/payments -output yaml > payments.yaml" },
	{ "export spire", "Exports a stopped node's state as a SPIRE datastore", &cmd_export_spire, .ours = true,
	  .description = "Exports a node's state as a SPIRE datastore, to roll back a migration. Run it on the node, "
			 "with its server stopped. The SQL that -sql prints replaces all rows in SPIRE's database.",
	  .examples = "# For SQLite\n"
		      "export spire -config /opt/spire/conf/server/server.conf\n"
		      "# For PostgreSQL\n"
		      "export spire -config /opt/spire/conf/server/server.conf -sql postgres > rollback.sql" },
	{ "federation add", "Trusts a partner, or repairs that trust", &cmd_federation_add, .ours = true,
	  .description = "Fetches the partner's current bundle, and stores it with the relationship, unless it has no "
			 "keys or belongs to another trust domain. FILE is from the partner's `federation export`, or "
			 "- for standard input. If the fetch fails, the command stores the file's bundle, and exits "
			 "with 2.",
	  .examples = "federation add partner.example partner.json -entry /web" },
	{ "federation create", "Creates a federation relationship", &cmd_federation_create,
	  .description = "Creates a federation relationship with another trust domain. The servers then fetch that "
			 "trust domain's bundle from its bundle endpoint and keep it up to date.",
	  .examples = "federation create -trustDomain partner.example -bundleEndpointURL "
		      "https://spire.partner.example:8443 -bundleEndpointProfile https_web" },
	{ "federation delete", "Deletes a federation relationship", &cmd_federation_delete,
	  .description = "Deletes a federation relationship and empties its bundle, so that workloads stop trusting "
			 "the partner. It refuses while an entry of a set lists the partner.",
	  .examples = "federation delete -id partner.example" },
	{ "federation export", "Prints the file that a partner needs", &cmd_federation_export, .ours = true,
	  .description = "Prints this trust domain's endpoint and bundle, for `federation add`, `apply` or SPIRE's "
			 "`federation create -data`. The file's fingerprint goes to standard error.",
	  .examples = "federation export -url https://trefoil.example.org:8443" },
	{ "federation list", "Lists federation relationships", &cmd_federation_list,
	  .description = "Lists the federation relationships that were created through the API or the CLI.",
	  .examples = "federation list" },
	{ "federation refresh", "Fetches a federated bundle now", &cmd_federation_refresh,
	  .description = "Fetches the bundle of a federated trust domain now, without waiting for the next scheduled "
			 "refresh.",
	  .examples = "federation refresh -id partner.example" },
	{ "federation show", "Shows a federation relationship", &cmd_federation_show,
	  .description = "Shows the bundle endpoint and profile of one federation relationship.",
	  .examples = "federation show -trustDomain partner.example" },
	{ "federation status", "Shows whether each federation works", &cmd_federation_status, .ours = true,
	  .description = "Shows the state of every federated bundle and relationship, including those of the "
			 "configuration, and the remedy for each problem.",
	  .examples = "federation status -check" },
	{ "federation update", "Replaces a federation relationship", &cmd_federation_update,
	  .description = "Replaces the bundle endpoint and profile of a federation relationship, and optionally its "
			 "bundle.",
	  .examples = "federation update -trustDomain partner.example -bundleEndpointURL "
		      "https://bundle.partner.example -bundleEndpointProfile https_web" },
	{ "healthcheck", "Checks the health of a server", &cmd_healthcheck,
	  .description = "Checks whether one server is healthy, and exits with 0 if it is. For the health of the "
			 "whole cluster, use `trefoil status -check`.",
	  .examples = "healthcheck" },
	{ "history", "Lists who changed what, and undoes changes", &cmd_history, .ours = true, .is_list = true,
	  .description = "Lists the changes to entries, federation, agents, roles, logins and members, newest first. "
			 "A change is one command or one API call. To restore what a change has deleted, pass its "
			 "number to `trefoil history undo`.",
	  .examples = "history\n"
		      "# Who deleted this identity?\n"
		      "history -deleted -spiffeID /web\n"
		      "history -since 2h -path /ns/payments/ -follow" },
	{ "history diff", "Shows the net difference between two times", &cmd_history_diff, .ours = true,
	  .description = "Shows how entries, federation and roles differ between two times. A change number includes "
			 "that change in the period. The command fails if records of the period are missing.",
	  .examples = "history diff -from 1h\n"
		      "history diff -from 09:00 -to 12:30 -path /ns/payments/" },
	{ "history show", "Shows each object of a change", &cmd_history_show, .ours = true,
	  .description = "Shows who made a change, and the fields of each object before and after it.",
	  .examples = "history show 12" },
	{ "history undo", "Undoes a change, or all changes since a time", &cmd_history_undo, .ours = true,
	  .description = "Restores entries, federation relationships and bundles as they were before a change. If "
			 "somebody has changed one of them since, the command names it and changes nothing. An undo "
			 "is a new change, which you can undo too.",
	  .examples = "history undo 12\n"
		      "# Preview the undo of what one caller has done since 17:00\n"
		      "history undo -since 17:00 -caller /ci -dry-run" },
	{ "holders", "Shows who holds and uses each identity", &cmd_holders, .ours = true, .is_list = true,
	  .description = "Lists the valid SVIDs of an identity, an agent or a serial number, with their holders and "
			 "workloads. Without these filters, lists each entry as in use, unused, failing or unknown.",
	  .examples = "holders /web\n"
		      "holders -agent web1\n"
		      "holders -unused 720h" },
	{ "import spire", "Imports the datastore and keys of a SPIRE server", &cmd_import_spire, .ours = true,
	  .description = "Imports the datastore and keys of a SPIRE server, so that Trefoil can replace it. Run it "
			 "on SPIRE's machine with SPIRE's configuration file. Stop SPIRE first, unless you pass "
			 "-check or -publish.",
	  .examples = "# Check the migration while SPIRE is still running\n"
		      "import spire -config /opt/spire/conf/server/server.conf -check\n"
		      "# Import from a PostgreSQL or MySQL dump\n"
		      "import spire -config /opt/spire/conf/server/server.conf -dump spire.sql" },
	{ "init", "Creates or restores a cluster on this machine", &cmd_init, .ours = true,
	  .description = "Writes the configuration, starts the service as the first node of a new cluster, and "
			 "prints the command that joins the other nodes. With -restore, the cluster gets the state, "
			 "the keys and the settings of a backup. Run it as root; it is safe to run it again.",
	  .examples = "init -trustDomain example.org\n"
		      "# After the loss of all nodes\n"
		      "init -restore /var/backups/trefoil -identity backup.key\n"
		      "# Show the configuration and the steps\n"
		      "init -trustDomain example.org -dry-run" },
	{ "join", "Joins this machine to a cluster", &cmd_join, .ours = true,
	  .description = "Writes the configuration, starts the service, and waits until this node is a member of the "
			 "cluster. Run it as root, with the token that `trefoil init` or `trefoil cluster token` "
			 "prints. It is safe to run it again.",
	  .examples = "join join1.Cg0xMC4wLjAuMTo4" },
	{ "jwt mint", "Mints a JWT-SVID", &cmd_jwt_mint,
	  .description = "Signs a JWT-SVID for a SPIFFE ID in the trust domain, without an agent or a registration "
			 "entry.",
	  .examples = "jwt mint -spiffeID /ci -audience vault -ttl 5m" },
	{ "localauthority jwt activate", "Starts signing with the prepared JWT key", &cmd_jwt_activate,
	  .description = "Makes the prepared JWT key the active one, and the active one the old one. Wait until the "
			 "time that `prepare` printed, so that all agents have received the new JWT key.",
	  .examples = "# On every member of a cluster\n"
		      "localauthority jwt activate -cluster\n"
		      "# On a single server\n"
		      "localauthority jwt activate -authorityID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "localauthority jwt prepare", "Creates the next JWT key and publishes it", &cmd_jwt_prepare,
	  .description = "Creates a new JWT key and publishes it in the trust bundle, but does not sign with it yet. "
			 "This is the first step of a manual rotation: prepare, activate, taint, revoke. Each node "
			 "has its own JWT key, so use -cluster to rotate all of them.",
	  .examples = "localauthority jwt prepare -cluster" },
	{ "localauthority jwt revoke", "Removes the old JWT key from the trust bundle", &cmd_jwt_revoke,
	  .description = "Removes the old, tainted JWT key from the trust bundle. The JWT-SVIDs that it signed are "
			 "no longer trusted, and this cannot be undone. Wait until those tokens have expired.",
	  .examples = "# On every member of a cluster\n"
		      "localauthority jwt revoke -cluster\n"
		      "# On a single server\n"
		      "localauthority jwt revoke -authorityID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "localauthority jwt show", "Shows the active, prepared and old JWT keys", &cmd_jwt_show,
	  .description = "Shows the ID and expiration time of the node's active, prepared and old JWT keys. With "
			 "-cluster, shows those of every member.",
	  .examples = "localauthority jwt show -cluster" },
	{ "localauthority jwt taint", "Marks the old JWT key as tainted", &cmd_jwt_taint,
	  .description = "Marks the old JWT key as tainted, which makes agents replace the JWT-SVIDs that it signed. "
			 "The JWT key stays in the trust bundle until you revoke it. This cannot be undone.",
	  .examples = "# On every member of a cluster\n"
		      "localauthority jwt taint -cluster\n"
		      "# On a single server\n"
		      "localauthority jwt taint -authorityID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "localauthority x509 activate", "Starts signing with the prepared CA", &cmd_x509_activate,
	  .description = "Makes the prepared CA the active one, and the active one the old one. Wait until the time "
			 "that `prepare` printed, so that all agents have received the new CA.",
	  .examples = "# On every member of a cluster\n"
		      "localauthority x509 activate -cluster\n"
		      "# On a single server\n"
		      "localauthority x509 activate -authorityID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "localauthority x509 prepare", "Creates the next CA and publishes it", &cmd_x509_prepare,
	  .description = "Creates a new CA and publishes it in the trust bundle, but does not sign with it yet. This "
			 "is the first step of a manual rotation: prepare, activate, taint, revoke. Each node has "
			 "its own CA, so use -cluster to rotate all of them.",
	  .examples = "localauthority x509 prepare -cluster" },
	{ "localauthority x509 revoke", "Removes the old CA from the trust bundle", &cmd_x509_revoke,
	  .description = "Removes the old, tainted CA from the trust bundle. The X509-SVIDs that it signed are no "
			 "longer trusted, and this cannot be undone. Wait until `show` reports that no agent has an "
			 "SVID from this CA.",
	  .examples = "# On every member of a cluster\n"
		      "localauthority x509 revoke -cluster\n"
		      "# On a single server\n"
		      "localauthority x509 revoke -authorityID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "localauthority x509 show", "Shows the active, prepared and old CAs", &cmd_x509_show,
	  .description = "Shows the ID and expiration time of the node's active, prepared and old CAs. With "
			 "-cluster, shows those of every member.",
	  .examples = "localauthority x509 show -cluster" },
	{ "localauthority x509 taint", "Marks the old CA as tainted", &cmd_x509_taint,
	  .description = "Marks the old CA as tainted, which makes agents replace the X509-SVIDs that it signed. The "
			 "CA stays in the trust bundle until you revoke it. This cannot be undone.",
	  .examples = "# On every member of a cluster\n"
		      "localauthority x509 taint -cluster\n"
		      "# On a single server\n"
		      "localauthority x509 taint -authorityID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "logger get", "Shows the log level", &cmd_logger_get,
	  .description = "Shows the current log level of one server, and the level that it started with.",
	  .examples = "logger get" },
	{ "logger reset", "Restores the log level that the server started with", &cmd_logger_reset,
	  .description = "Restores the log level that the server started with. Other members are not affected.",
	  .examples = "logger reset" },
	{ "logger set", "Sets the log level", &cmd_logger_set,
	  .description = "Sets the log level of one server until that server restarts. Other members are not "
			 "affected.",
	  .examples = "logger set -level debug" },
	{ "logger verify", "Checks an audit log for missing or changed records", &cmd_logger_verify, .ours = true,
	  .description = "Checks that no record was changed, removed, inserted or moved in an audit log written with "
			 "audit_log_chain. List plain or gzip files with the oldest first, or pass `-` to read "
			 "standard input. The command needs no running server.",
	  .examples = "logger verify server.log.1 server.log -dataDir /var/lib/trefoil" },
	{ "login", "Logs in to a cluster from another machine", &cmd_login, .ours = true,
	  .description = "Redeems a login token, and stores a context that all commands then use. The key is created "
			 "on this machine. TOKEN can also be a file that contains the token, or - for standard "
			 "input.",
	  .examples = "login login1.Cg0xMC4wLjAuMTo4\n"
		      "# A second cluster with the same trust domain\n"
		      "login login1.Cg0xMC4wLjAuMTo4 -name staging" },
	{ "login list", "Lists the logins of a cluster", &cmd_login_list, .ours = true,
	  .description = "Lists the valid logins and the unused login tokens.", .examples = "login list -all" },
	{ "login revoke", "Revokes a login on all nodes", &cmd_login_revoke, .ours = true,
	  .description = "Revokes the login with this ID, or all logins and unused tokens with this name. The "
			 "command returns when every reachable member refuses them. You cannot undo it.",
	  .examples = "login revoke alice" },
	{ "login token", "Creates a token that logs an administrator in", &cmd_login_token, .ours = true,
	  .description = "Creates a login token, and prints the command that uses it. Run it on a voter or on a "
			 "single server. The token works once, and gives full admin rights unless you pass -role.",
	  .examples = "login token -name alice\n"
		      "login token -name bob -role viewers\n"
		      "login token -name ci -lifetime 8h -address spire.example.org:443" },
	{ "logout", "Revokes your login and deletes its context", &cmd_logout, .ours = true,
	  .description = "Revokes the login of the current context, or of the given one, and deletes the context.",
	  .examples = "logout" },
	{ "manual", "Prints a manual page", .about = cmd_server_manual, .flags = &manual_flags, .ours = true,
	  .description = "Prints a manual page. PAGE is `commands` for trefoil(1), `configuration` for "
			 "trefoil.conf(5), or `markdown` for the command reference in Markdown.",
	  .examples = "manual configuration | man -l -" },
	{ "reload", "Applies the settings that need no restart", &cmd_reload, .ours = true,
	  .description = "Makes the service on this machine read its configuration file again, and prints what has "
			 "changed. Only `admin_ids`, `log_level`, the issuers and the `history` "
			 "block take effect without a restart. "
			 "Run it as root; `systemctl reload trefoil` runs this command.",
	  .examples = "reload" },
	{ "reset", "Stops the node on this machine and sets its data aside", &cmd_reset, .ours = true,
	  .description = "Stops and disables the service, and moves its data and a generated configuration into a "
			 "subdirectory of the data directory, so that you can run `init` or `join` again. It asks "
			 "first, and deletes nothing. A member of a larger cluster must leave that cluster first.",
	  .examples = "reset" },
	{ "restart", "Restarts the service when the cluster can tolerate it", &cmd_restart, .ours = true,
	  .description = "Validates the configuration, waits until all other members are up, and restarts the "
			 "service on this machine. The command returns when the node is back in the cluster.",
	  .examples = "restart" },
	{ "role check", "Says whether a role allows a request", &cmd_role_check, .ours = true,
	  .description = "Makes the decision that the server would make for a member or a role, and names the rule. "
			 "The command changes nothing, and exits with 1 if the request would be denied.",
	  .examples = "role check -member /ci -allow mint -spiffeID /ns/a/web\n"
		      "role check -name viewers -allow cluster:read" },
	{ "role delete", "Deletes a role and revokes its logins", &cmd_role_delete, .ours = true,
	  .description = "Deletes a role, and revokes the logins and unused login tokens that have it. The command "
			 "returns when every reachable member refuses the role. You cannot undo it.",
	  .examples = "role delete -name payments" },
	{ "role set", "Creates or replaces a role", &cmd_role_set, .ours = true,
	  .description = "Creates a role, or replaces all values of an existing role, and prints what has changed. "
			 "Whatever the role does not list is denied. The command returns when every reachable member "
			 "enforces the role.",
	  .examples = "# Read-only access\n"
		      "role set -name viewers -member /dashboard -allow read\n"
		      "# The entries of one team\n"
		      "role set -name payments -member /ci/payments -allow entries:write -path "
		      "/ns/payments/ -parent /spire/agent/k8s_psat/prod/" },
	{ "role show", "Lists the roles", &cmd_role_show, .ours = true,
	  .description = "Lists the roles with their members, permissions, scopes and logins.",
	  .examples = "role show -output table\n"
		      "role show -member /ci/payments" },
	{ "run", "Runs the server", .run = cmd_run, .flags = &run_flags,
	  .description = "Runs the server in the foreground until it receives SIGTERM or SIGINT. Flags override the "
			 "configuration file. On its first start, a cluster node needs either -bootstrap or a "
			 "cluster token.",
	  .examples = "# A single server, or a member that has already joined\n"
		      "run -config /etc/trefoil/server.conf\n"
		      "# The first node of a new cluster\n"
		      "run -config /etc/trefoil/server.conf -bootstrap" },
	{ "settings import", "Shares the settings of a configuration file with the cluster", &cmd_settings_import,
	  .ours = true,
	  .description = "Makes the shareable settings in a server's configuration file shared settings, so that new "
			 "nodes get them. Lists those that cannot be shared. No file is changed.",
	  .examples = "settings import -dry-run" },
	{ "settings set", "Changes shared settings on all members", &cmd_settings_set, .ours = true,
	  .description =
		  "Checks the new settings on the running members, stores them, and waits until all members use them. "
		  "If necessary, the members restart one at a time. A setting in a hand-written configuration "
		  "file has the last word.",
	  .examples = "settings set server.ca_ttl=48h server.agent_ttl=8h\n"
		      "# A list\n"
		      "settings set server.ca_subject.organization=Example,Operations" },
	{ "settings show", "Shows the shared settings", &cmd_settings_show, .ours = true,
	  .description = "Shows the shared settings, and the members that do not use them.",
	  .examples = "settings show" },
	{ "settings unset", "Removes shared settings from all members", &cmd_settings_unset, .ours = true,
	  .description = "Removes shared keys, or blocks with all their keys, in the same way as `trefoil settings "
			 "set`.",
	  .examples = "settings unset server.ca_ttl\n"
		      "settings unset backup.local" },
	{ "snapshot backup", "Takes a backup now", &cmd_snapshot_backup, .ours = true,
	  .description = "Has the node take a backup for each `backup` block of its configuration, and waits until the "
			 "files are verified. The node needs no quorum for this.",
	  .examples = "snapshot backup\n"
		      "snapshot backup -name offsite" },
	{ "snapshot inspect", "Verifies a backup or snapshot file and summarizes it", &cmd_snapshot_inspect,
	  .is_duplicate = true, .ours = true,
	  .description = "Verifies FILE, summarizes its contents, and shows whether its keys match and until when it "
			 "restores without bootstrapping agents again. On a node or with -config, FILE may also be "
			 "`latest` or a location from `snapshot list`. The command needs no running server.",
	  .examples = "snapshot inspect /backup/state.snap\n"
		      "snapshot inspect latest -identity backup.key" },
	{ "snapshot keygen", "Creates a key pair that encrypts backups or a server's key file", &cmd_snapshot_keygen,
	  .ours = true,
	  .description =
		  "Writes a new age private key to FILE, which must not exist, and prints the public key; `-` "
		  "writes to standard output. For backups, run it on your workstation, and keep the file: only it "
		  "can decrypt the backups. To encrypt a "
		  "server's key file, create a separate key for encryption_key_file or encryption_key_credential.",
	  .examples = "snapshot keygen backup-key.txt" },
	{ "snapshot list", "Lists the backups in a directory or an S3 bucket", &cmd_snapshot_list, .ours = true,
	  .description =
		  "Lists the verified backups at the destination of a `backup` block, grouped by cluster ID, and "
		  "marks the one that `latest` means. The command needs no running server and no private key.",
	  .examples = "snapshot list\n"
		      "snapshot list -config /etc/trefoil/server.conf -name offsite -output json" },
	{ "snapshot restore", "Restores a backup or snapshot file into a running or new cluster", &cmd_snapshot_restore,
	  .ours = true,
	  .description =
		  "Restores FILE in one of three ways, depending on the flags.\n"
		  "- Into a running cluster (the default). Run the command on a voter. It replaces the entries, the "
		  "federation relationships and the bundles that the server does not fetch. It restores no keys or "
		  "agents, and asks before it changes or deletes a record.\n"
		  "- Offline, with -config. It restores the whole state and the keys, as `trefoil init -restore` "
		  "does. FILE may be `latest` or a location from `snapshot list`.\n"
		  "- Offline, with only -dataDir. It restores the state without the keys.",
	  .examples = "# Restore a server that has its own configuration\n"
		      "snapshot restore latest -identity backup.key -config /etc/trefoil/server.conf\n"
		      "# Show what would change in the running cluster\n"
		      "snapshot restore /backup/state.snap -dry-run\n"
		      "# Bring back deleted entries, and change nothing else\n"
		      "snapshot restore /backup/state.snap -missing-only" },
	{ "snapshot save", "Saves the cluster's state to a snapshot file", &cmd_snapshot_save, .ours = true,
	  .description = "Saves the state to FILE, replacing any existing file; `-` writes to standard output. You "
			 "can run it on any node, even without quorum. A snapshot file contains no private keys, so "
			 "back up the KeyManager's keys with it.",
	  .examples = "snapshot save /backup/state.snap\n"
		      "# Encrypt the file for a key from `snapshot keygen`\n"
		      "snapshot save /backup/state.tar.age -recipient age1..." },
	{ "snapshot schedule", "Turns on backups for all members", &cmd_snapshot_schedule, .ours = true,
	  .description = "Adds a backup block to the shared settings, or replaces the block with that name. "
			 "DESTINATION is a directory on each node, or s3://BUCKET/PREFIX. Every member first checks "
			 "that it can write there.",
	  .examples = "snapshot schedule /var/backups/trefoil -identity backup.key\n"
		      "snapshot schedule s3://example-backups/trefoil -region us-east-1 -identity backup.key" },
	{ "status", "Shows the health of the server and its cluster", &cmd_status, .ours = true,
	  .description = "Shows the health of the server, and lists each problem with its remedy. On a cluster "
			 "member, this is the same as `trefoil cluster status`.",
	  .examples = "status\n"
		      "status -watch\n"
		      "# For monitoring: the exit code reports the health\n"
		      "status -check -output json" },
	{ "token generate", "Creates a join token for an agent", &cmd_token_generate, .is_duplicate = true,
	  .description = "Creates a join token, with which one agent can attest once. For trefoil-agent, "
			 "`trefoil agent token` is simpler, because the agent then needs no bundle file. To add a "
			 "server node, use `trefoil cluster token` instead.",
	  .examples = "token generate -spiffeID /host" },
	{ "upstreamauthority init", "Creates an offline root CA and an intermediate CA", &cmd_upstreamauthority_init,
	  .ours = true,
	  .description = "Creates a root CA that you keep offline, an intermediate CA for UpstreamAuthority \"disk\" "
			 "on each node, and a bootstrap bundle for agents. The files go into the subdirectories "
			 "offline, node and agent of DIR. The command needs no server, and never overwrites a file.",
	  .examples = "upstreamauthority init ./pki -trustDomain example.org\n"
		      "# Encrypt the root key\n"
		      "upstreamauthority init ./pki -trustDomain example.org -passphraseFile ./passphrase" },
	{ "upstreamauthority renew", "Issues a new intermediate CA from an offline root CA",
	  &cmd_upstreamauthority_renew, .ours = true,
	  .description =
		  "Issues an intermediate CA with a new key for UpstreamAuthority \"disk\", and writes its files "
		  "into the subdirectory node of DIR. The root may come from `trefoil upstreamauthority init` "
		  "or from OpenSSL. The command needs no server, and never overwrites a file.",
	  .examples = "upstreamauthority renew ./renewed -rootCert offline/root.crt -rootKey offline/root.key" },
	{ "upstreamauthority revoke", "Removes an old upstream CA from the trust bundle", &cmd_upstreamauthority_revoke,
	  .description = "Removes an old, tainted upstream CA from the trust bundle. SVIDs that chain to it are no "
			 "longer trusted, and this cannot be undone.",
	  .examples = "upstreamauthority revoke -subjectKeyID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "upstreamauthority taint", "Marks an old upstream CA as tainted", &cmd_upstreamauthority_taint,
	  .description = "Marks an old upstream root CA as tainted, which makes agents replace the SVIDs that chain "
			 "to it. First activate CAs that chain to the new root, and give the old root's ID even if "
			 "the nodes use an intermediate CA. This cannot be undone.",
	  .examples = "upstreamauthority taint -subjectKeyID 8b5c3e1f0a7d4c6e9f2b1a0d3c5e7f9a1b2c4d6e" },
	{ "upstreamauthority use", "Makes all members use an offline root CA", &cmd_upstreamauthority_use, .ours = true,
	  .description = "Makes the files in DIR on each node the upstream CA, as a shared setting. Copy the node "
			 "files of `trefoil upstreamauthority init` there first. Then run `trefoil ca rotate -kind "
			 "x509`.",
	  .examples = "upstreamauthority use /var/lib/trefoil-upstream" },
	{ "validate", "Checks a server's configuration file", .run = cmd_validate, .flags = &validate_flags,
	  .description = "Checks a configuration file without starting the server, and lists the keys that have no "
			 "effect. Run it on the server's machine and as the server's user, because it also checks "
			 "the files that the configuration refers to.",
	  .examples = "validate -config /etc/trefoil/server.conf" },
	{ "whoami", "Shows your identity and your rights", &cmd_whoami, .ours = true,
	  .description = "Asks the server who you are. The command prints the name under which the history lists your "
			 "changes, and your roles with their permissions and paths.",
	  .examples = "whoami" },
	{ "x509 mint", "Mints an X509-SVID", &cmd_x509_mint,
	  .description = "Signs an X509-SVID for a SPIFFE ID in the trust domain, without an agent or a registration "
			 "entry. Without -write, the command prints the SVID, its private key and the trust bundle.",
	  .examples = "# Write credentials for remote administration into an existing directory\n"
		      "x509 mint -spiffeID /admin -ttl 1h -write ./admin" },
	{ 0 },
};

/* The test help-tasks checks that each command is in exactly one row. */
static const char *const first_commands[] = {
	"init",       "join",    "status",         "agent token", "entry create",
	"entry show", "explain", "agent refusals", "console",     NULL,
};

static const struct term tasks[] = {
	{ "Set up and run a node", "init join reload reset restart run validate" },
	{ "Register agents and workloads", "agent apply diff entry history jwt token x509" },
	{ "Monitor and troubleshoot", "bench console debug doctor explain healthcheck holders logger status" },
	{ "Operate and back up the cluster", "cluster drill settings snapshot" },
	{ "Manage CAs and trust", "bundle ca federation localauthority upstreamauthority" },
	{ "Control access", "context login logout role whoami" },
	{ "Migrate", "export import" },
	{ 0 },
};

static const struct term groups[] = {
	{ "agent", "Enrolls and manages agents" },
	{ "bundle", "Manages the local and federated trust bundles" },
	{ "ca", "Lists and rotates the CAs and JWT keys of all nodes" },
	{ "cluster", "Manages cluster members, leadership and recovery" },
	{ "cluster autopilot", "Pauses or resumes the automatic replacement of voters" },
	{ "context", "Chooses between the clusters that you are logged in to" },
	{ "debug", "Shows diagnostic information about a server" },
	{ "drill", "Tests a failover or a restore" },
	{ "entry", "Manages registration entries" },
	{ "export", "Exports entries, or the state for a rollback to SPIRE" },
	{ "federation", "Manages federation relationships" },
	{ "import", "Migrates from SPIRE" },
	{ "jwt", "Mints JWT-SVIDs" },
	{ "localauthority", "Rotates and revokes CAs and JWT keys" },
	{ "localauthority jwt", "Rotates and revokes JWT keys" },
	{ "localauthority x509", "Rotates and revokes CAs" },
	{ "logger", "Changes the log level and verifies audit logs" },
	{ "role", "Manages read-only and scoped admin roles" },
	{ "settings", "Manages the settings that all members share" },
	{ "snapshot", "Backs up and restores the state" },
	{ "token", "Creates join tokens for agents" },
	{ "upstreamauthority", "Creates, renews and revokes upstream CAs" },
	{ "x509", "Mints X509-SVIDs" },
	{ 0 },
};

static const struct term exit_codes[] = {
	{ "0", "Success." },
	{ "1",
	  "Failure, including a wrong flag or an unknown subcommand. The reason is on standard error. As in SPIRE, "
	  "the commands that SPIRE also has exit with 1 after a timeout, even though the change may have been "
	  "applied." },
	{ "2",
	  "Outcome unknown: `apply`, `history undo`, a `cluster` command, `login revoke`, `role set`, `role delete` "
	  "or `snapshot restore` may or may not have made its change. After a change of the shared settings: not all "
	  "members have applied it. The message says what to do." },
	{ "3", "With `diff`: there are differences. With `status -check` or `cluster status -check`: the health is "
	       "degraded. With `doctor -check`: there is a warning, or a check could not be made." },
	{ "4", "With `status -check` or `cluster status -check`: the cluster has no quorum. With `doctor -check`: a "
	       "check failed." },
	{ "127", "The command is missing or unknown." },
	{ 0 },
};

static const struct term environment[] = {
	{ "TREFOIL_SOCKET, SPIRE_SERVER_PRIVATE_SOCKET",
	  "Default for -socketPath, in this order. If neither is set, the CLI uses "
	  "/tmp/spire-server/private/api.sock if a server answers there, and otherwise /run/trefoil/api.sock." },
	{ "SPIRE_SERVER_PRIVATE_SOCKET_TEMPLATE", "Socket path for -instance, whose value replaces `%i`." },
	{ "TREFOIL_SERVERS", "Default for -server. Ignored if -socketPath, -instance or -context selects a server." },
	{ "TREFOIL_CONTEXT", "Default for -context. It overrides the current context." },
	{ "XDG_CONFIG_HOME, HOME", "Location of the contexts: $XDG_CONFIG_HOME/trefoil, or else ~/.config/trefoil." },
	{ "DPKG_MAINTSCRIPT_NAME", "Set by dpkg. `restart` then follows the machine's policy for starting services." },
	{ "SUDO_USER", "Default for `login token -name`." },
	{ "TREFOIL_SVID, TREFOIL_KEY, TREFOIL_BUNDLE",
	  "Defaults for -svid, -key and -bundle. TREFOIL_SVID is enough if it is a directory written by `x509 mint "
	  "-write`." },
	{ "TREFOIL_EXCHANGE_URL", "Comma-separated URLs at which each command exchanges an OIDC token for its "
				  "X509-SVID. Needs -server, and overrides TREFOIL_SVID and the current context." },
	{ "TREFOIL_OIDC_TOKEN, TREFOIL_OIDC_TOKEN_FILE", "The token to exchange, or its file (- for standard input)." },
	{ "TREFOIL_EXCHANGE_ID", "SPIFFE ID to request, if the token matches several entries." },
	{ "TREFOIL_EXCHANGE_CA", "File with the CA of the exchange's web certificate, instead of the system's roots." },
	{ "TREFOIL_JOIN_TOKEN",
	  "Cluster token for the first `run` of a new node. It overrides join_token_file, and -join overrides it." },
	{ "TREFOIL_FLAGS", "Additional flags for `run`. The systemd unit reads this variable; the program does not." },
	{ "TREFOIL_ORIGINAL_CONFIG", "Set by the systemd unit: the file of which the server has only a copy." },
	{ "TREFOIL_HANDOVER", "Set by the server when it checks or applies shared settings. Do not set it." },
	{ "CREDENTIALS_DIRECTORY",
	  "Directory of the systemd credentials that the configuration names. systemd sets it for the service." },
	{ "TMPDIR", "Directory for the sockets of external plugins, for temporary copies of snapshots, and for the "
		    "files of `drill restore`." },
	{ "HTTPS_PROXY, HTTP_PROXY, NO_PROXY",
	  "Proxy for outgoing HTTP requests, such as bundle fetches, and the hosts that bypass it. The lowercase "
	  "names also work." },
	{ "SSL_CERT_FILE, SSL_CERT_DIR", "File and directories that replace the system's root certificates." },
	{ "KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT",
	  "Address of the Kubernetes API server, set in every pod. In a pod, the server does not warn if other "
	  "users can write to its directories or read its secrets." },
	{ "PATH", "Directories in which the `exec` command of a kubeconfig is looked up." },
	{ "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN",
	  "Static credentials for the built-in AWS plugins." },
	{ "AWS_REGION", "Default for -region of `init -restore` and `snapshot schedule`." },
	{ "AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_ARN, AWS_ROLE_SESSION_NAME",
	  "Web identity credentials for the built-in AWS plugins, as in the AWS SDKs." },
	{ "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI, AWS_CONTAINER_CREDENTIALS_FULL_URI, "
	  "AWS_CONTAINER_AUTHORIZATION_TOKEN, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
	  "Container credentials for the built-in AWS plugins, as in the AWS SDKs." },
	{ "AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL_STS, AWS_ENDPOINT_URL_ROLESANYWHERE, AWS_ENDPOINT_URL",
	  "URL that the built-in AWS plugins and backups use for one service, or else for all services. An `endpoint` "
	  "in the configuration takes precedence." },
	{ "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "If `true`, the AWS_ENDPOINT_URL variables are ignored." },
	{ "AWS_EC2_METADATA_SERVICE_ENDPOINT, AWS_EC2_METADATA_DISABLED",
	  "Redirect or disable requests to the EC2 instance metadata service." },
	{ "GOOGLE_APPLICATION_CREDENTIALS, GCE_METADATA_HOST",
	  "Credentials file and metadata server for the built-in Google Cloud plugins." },
	{ "DD_AGENT_HOST, DD_DOGSTATSD_PORT, DD_ENTITY_ID, DD_ENV, DD_SERVICE, DD_VERSION",
	  "For DogStatsd sinks: the collector of a block without an address, and Datadog's standard tags." },
	{ "RUNTIME_DIRECTORY, MAINPID",
	  "Set by systemd, so that the server and `systemctl reload` find the control socket." },
	COMMON_ENVIRONMENT,
	{ 0 },
};

static const struct term files[] = {
	{ "/etc/trefoil/server.conf", "Configuration file of trefoil.service." },
	{ "~/.config/trefoil/contexts",
	  "The logins of `trefoil login`. Anyone who has such a file is an administrator." },
	{ "/run/trefoil/api.sock",
	  "API socket in the sample configuration. Anyone who can open it is an administrator." },
	{ 0 },
};

static const struct term guesses[] = {
	{ "agent enroll", "|enroll|agent join|" },
	{ "agent token", "|enroll|agent join|agent add|agent create|" },
	{ "ca rotate", "|rotate|" },
	{ "cluster leave", "|leave|" },
	{ "status", "|members|nodes|cluster members|cluster list|cluster show|" },
	{ "drill failover", "|failover|cluster failover|" },
	{ "entry create", "|register|" },
	{ "entry show", "|entries|workloads|" },
	{ "history undo", "|undo|revert|rollback|entry undo|entry restore|" },
	{ "init", "|bootstrap|setup|cluster init|cluster create|cluster bootstrap|" },
	{ "init -restore", "|cluster restore|" },
	{ "join", "|cluster join|cluster add|" },
	{ "settings show", "|config|" },
	{ "snapshot backup", "|backup|cluster backup|" },
	{ "snapshot list", "|backups|" },
	{ "snapshot restore", "|cluster restore|" },
	{ "snapshot schedule", "|backup|cluster backup|" },
	{ "whoami", "|who|me|id|context current|" },
	{ 0 },
};

static const struct program program = {
	.name = NAME,
	.summary = "highly available SPIFFE identity server",
	.description = "Trefoil is a highly available, drop-in replacement for SPIRE Server that needs no external "
		       "database. `trefoil init` sets up a cluster, and `trefoil run` starts a server. Most other "
		       "commands call a running server.",
	.examples = "init -trustDomain example.org\n"
		    "status\n"
		    "agent token -name web1\n"
		    "entry create -parentID web1 -spiffeID /web -selector unix:uid:1000\n"
		    "# Turn on backups, which are off by default\n"
		    "snapshot schedule /var/backups/trefoil -identity backup.key",
	.first = first_commands,
	.commands = commands,
	.groups = groups,
	.guesses = guesses,
	.tasks = tasks,
	.exit_codes = exit_codes,
	.environment = environment,
	.files = files,
	.see_also = "`trefoil.conf`(5), `trefoil-agent`(1), and the manual in share/doc/trefoil, which begins with "
		    "README.md.",
};

int main(int argc, char **argv)
{
	/* The nearest command by spelling would be `restart`. */
	if (argc > 1 && strcmp(argv[1], "restore") == 0 && !command_is_spire(argv[0])) {
		fputs("Unknown command: restore\n"
		      "After the loss of all nodes, run `" NAME " init -restore BACKUP -identity KEY`.\n"
		      "To restore entries into a running cluster, run `" NAME " snapshot restore FILE`.\n",
		      stderr);
		return 127;
	}
	/* SPIRE 1.17 has `wit mint`. It is not in the table, so that the help does not offer it. */
	if (argc > 1 && strcmp(argv[1], "wit") == 0) {
		fputs("Error: " NO_WIT_SVIDS "\n", stderr);
		return 1;
	}
	cli_expand_ids = short_forms_expand;
	console_commands = commands;
	reach_explain_outage = unit_explain_outage;
	credentials_exchange = token_exchange_credentials;
	output_filter_install();
	return command_main(&program, argc, argv);
}
