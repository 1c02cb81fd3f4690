/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_COMMANDS_H
#define CMD_COMMANDS_H

#include "cli/cli.h"

/* Every command that talks to a server, for the table in main.c. */

extern const struct cli_command cmd_agent_ban, cmd_agent_count, cmd_agent_evict, cmd_agent_list, cmd_agent_purge,
	cmd_agent_refusals, cmd_agent_show;
extern const struct cli_command cmd_agent_token;
extern const struct cli_command cmd_apply, cmd_diff;
extern const struct cli_command cmd_bench;
extern const struct cli_command cmd_ca_list, cmd_ca_rotate;
extern const struct cli_command cmd_console, cmd_doctor;
extern const struct command *console_commands; /* the program's table, which the program sets */
extern const struct cli_command cmd_init, cmd_join, cmd_reload, cmd_reset, cmd_restart;
extern const struct cli_command cmd_bundle_append, cmd_bundle_count, cmd_bundle_delete, cmd_bundle_list, cmd_bundle_set,
	cmd_bundle_show;
extern const struct cli_command cmd_cluster_recover, cmd_cluster_replace, cmd_cluster_pause, cmd_cluster_resume;
extern const struct cli_command cmd_cluster_demote, cmd_cluster_leave, cmd_cluster_promote, cmd_cluster_remove, cmd_cluster_rotate_key, cmd_cluster_status, cmd_cluster_token,
	cmd_cluster_transfer, cmd_cluster_wait;
extern const struct cli_command cmd_debug_getinfo;
extern const struct cli_command cmd_debug_tasks;
extern const struct cli_command cmd_drill_failover, cmd_drill_restore;
extern const struct cli_command cmd_entry_count, cmd_entry_create, cmd_entry_delete, cmd_entry_edit, cmd_entry_show,
	cmd_entry_update;
extern const struct cli_command cmd_explain, cmd_holders;
extern const struct cli_command cmd_federation_add, cmd_federation_export, cmd_federation_status;
extern const struct cli_command cmd_federation_create, cmd_federation_delete, cmd_federation_list,
	cmd_federation_refresh, cmd_federation_show, cmd_federation_update;
extern const struct cli_command cmd_healthcheck;
extern const struct cli_command cmd_history, cmd_history_diff, cmd_history_show, cmd_history_undo;
extern const struct cli_command cmd_import_spire, cmd_export_spire, cmd_export_entries;
extern const struct cli_command cmd_jwt_mint;
extern const struct cli_command cmd_jwt_activate, cmd_jwt_prepare, cmd_jwt_revoke, cmd_jwt_show, cmd_jwt_taint;
extern const struct cli_command cmd_x509_activate, cmd_x509_prepare, cmd_x509_revoke, cmd_x509_show, cmd_x509_taint;
extern const struct cli_command cmd_context_list, cmd_context_use, cmd_logout;
extern const struct cli_command cmd_login, cmd_login_list, cmd_login_revoke, cmd_login_token;
extern const struct cli_command cmd_logger_get, cmd_logger_reset, cmd_logger_set, cmd_logger_verify;
extern const struct cli_command cmd_role_check, cmd_role_delete, cmd_role_set, cmd_role_show, cmd_whoami;
extern const struct cli_command cmd_settings_import, cmd_settings_set, cmd_settings_show, cmd_settings_unset;
extern const struct cli_command cmd_snapshot_schedule, cmd_upstreamauthority_use;
extern const struct cli_command cmd_snapshot_inspect, cmd_snapshot_restore, cmd_snapshot_save;
extern const struct cli_command cmd_snapshot_keygen;
extern const struct cli_command cmd_snapshot_list;
extern const struct cli_command cmd_snapshot_backup;
extern const struct cli_command cmd_status;
extern const struct cli_command cmd_token_generate;
extern const struct cli_command cmd_upstreamauthority_init, cmd_upstreamauthority_renew;
extern const struct cli_command cmd_upstreamauthority_revoke, cmd_upstreamauthority_taint;
extern const struct cli_command cmd_x509_mint;

/* For `token generate` and `agent token`. The note names the agents that have the alias already. */
enum code token_create(struct cli *cli, Pb__SPIFFEID *alias, int32_t ttl_s, const Pb__JoinToken **out, struct err *err);
void token_note_holders(struct cli *cli, Pb__SPIFFEID *alias);

#define NO_WIT_SVIDS "Trefoil does not issue WIT-SVIDs; use X509-SVIDs or JWT-SVIDs"

#endif
