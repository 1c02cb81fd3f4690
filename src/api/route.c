/* SPDX-License-Identifier: Apache-2.0 */
/* The table of RPCs: those of SPIRE 1.15.5 (spire-api.md 2.3), and Trefoil's own.
 * One row an RPC: who may call it, what answers it, what goes in and out. The rows of a service stand together. */
#include "api/route.h"

#include "access.pb-c.h"
#include "agent.pb-c.h"
#include "api/access/svc_caller.h"
#include "api/exchange/exchange.h"
#include "api/handlers/svc.h"
#include "api/svc_sync.h"
#include "authorities.pb-c.h"
#include "bundle.pb-c.h"
#include "ca_handover.pb-c.h"
#include "caller.pb-c.h"
#include "changes.pb-c.h"
#include "cluster.pb-c.h"
#include "contacts.pb-c.h"
#include "debug.pb-c.h"
#include "diagnostics.pb-c.h"
#include "drill.pb-c.h"
#include "entry.pb-c.h"
#include "entry_checks.pb-c.h"
#include "exchange.pb-c.h"
#include "find.pb-c.h"
#include "health.pb-c.h"
#include "history.pb-c.h"
#include "holders.pb-c.h"
#include "istio.pb-c.h"
#include "localauthority.pb-c.h"
#include "logger.pb-c.h"
#include "news.pb-c.h"
#include "roles.pb-c.h"
#include "settings.pb-c.h"
#include "store/role.h"
#include "svid.pb-c.h"
#include "trustdomain.pb-c.h"

#include <assert.h>

#define AGENT "spire.api.server.agent.v1.Agent"
#define BUNDLE "spire.api.server.bundle.v1.Bundle"
#define ENTRY "spire.api.server.entry.v1.Entry"
#define SVID "spire.api.server.svid.v1.SVID"
#define TRUST_DOMAIN "spire.api.server.trustdomain.v1.TrustDomain"
#define AUTHORITY "spire.api.server.localauthority.v1.LocalAuthority"
#define DEBUG "spire.api.server.debug.v1.Debug"
#define LOGGER "spire.api.server.logger.v1.Logger"
#define HEALTH "grpc.health.v1.Health"
#define ISTIO "istio.v1.auth.IstioCertificateService"
#define NEWS NAME ".agent.v1.News"
#define CLUSTER NAME ".cluster.v1.Cluster"

enum { TCP = 1, UDS_ONLY = 0 };        /* which listeners carry it */
enum { AUDIT_CALL = 1, AUDIT_NOT = 0 }; /* has the call a record of its own when it succeeds */
enum {
	ANYONE = WHO_ANY,
	LOCAL = WHO_LOCAL,
	ADMINS = WHO_LOCAL | WHO_ADMIN,
	AGENTS = WHO_AGENT,
	READERS = WHO_LOCAL | WHO_ADMIN | WHO_AGENT,
	DOWNSTREAM = WHO_DOWNSTREAM,
	OPERATORS = WHO_LOCAL | WHO_OPERATOR,
	ONLOOKERS = WHO_LOCAL | WHO_ADMIN | WHO_OPERATOR,
};

/* Opens a row to the roles that have a permission. The handler must then keep to their scope (api/auth/auth_role.h). */
enum { ROLE_SHIFT = 8 };
#define ROLE(permission) (PERMIT_##permission << ROLE_SHIFT)
#define ROLES_THAT_READ (ROLE(ENTRIES_READ) | ROLE(AGENTS_READ) | ROLE(FEDERATION_READ) | ROLE(CLUSTER_READ))

/* clang-format off */
#define ROW(service, method, who, tcp, read, audit, unary, stream, in, out)                                            \
	{ service, method, (who) & ((1 << ROLE_SHIFT) - 1), (who) >> ROLE_SHIFT, tcp, read, audit, unary, stream,      \
	  &pb__##in##__descriptor, &pb__##out##__descriptor, "/" service "/" method, &(struct route_metrics){} }
#define UNARY(service, method, who, tcp, audit, run, in, out) ROW(service, method, who, tcp, 0, audit, run, NULL, in, out)
#define READ(service, method, who, tcp, audit, run, in, out) ROW(service, method, who, tcp, 1, audit, run, NULL, in, out)
#define STREAM(service, method, who, tcp, audit, run, in, out) ROW(service, method, who, tcp, 0, audit, NULL, run, in, out)
#define ABSENT(service, method, who, tcp, in, out) ROW(service, method, who, tcp, 0, AUDIT_NOT, NULL, NULL, in, out)
#define WIT(service, method, who) UNARY(service, method, who, TCP, AUDIT_CALL, svid_refuse_wit, empty, empty)

const struct route routes[] = {
	READ(AGENT, "CountAgents", ADMINS | ROLE(AGENTS_READ), TCP, AUDIT_CALL, agent_count, count_agents_request,
	     count_agents_response),
	READ(AGENT, "ListAgents", ADMINS | ROLE(AGENTS_READ), TCP, AUDIT_CALL, agent_list, list_agents_request,
	     list_agents_response),
	READ(AGENT, "GetAgent", ADMINS | ROLE(AGENTS_READ), TCP, AUDIT_CALL, agent_get, get_agent_request, agent),
	UNARY(AGENT, "DeleteAgent", ADMINS | ROLE(AGENTS_WRITE), TCP, AUDIT_CALL, agent_delete, delete_agent_request,
	      empty),
	UNARY(AGENT, "BanAgent", ADMINS | ROLE(AGENTS_WRITE), TCP, AUDIT_CALL, agent_ban, ban_agent_request, empty),
	UNARY(AGENT, "CreateJoinToken", ADMINS | ROLE(TOKENS), TCP, AUDIT_CALL, agent_create_join_token,
	      create_join_token_request, join_token),
	STREAM(AGENT, "AttestAgent", ANYONE, TCP, AUDIT_CALL, agent_attest, attest_agent_request, attest_agent_response),
	UNARY(AGENT, "RenewAgent", AGENTS, TCP, AUDIT_CALL, agent_renew, renew_agent_request, renew_agent_response),
	UNARY(AGENT, "PostStatus", AGENTS, TCP, AUDIT_CALL, agent_post_status, post_status_request, post_status_response),

	READ(BUNDLE, "CountBundles", ADMINS | ROLE(FEDERATION_READ), TCP, AUDIT_CALL, bundle_count,
	     count_bundles_request, count_bundles_response),
	UNARY(BUNDLE, "GetBundle", ANYONE, TCP, AUDIT_CALL, bundle_get_own, get_bundle_request, bundle),
	UNARY(BUNDLE, "AppendBundle", ADMINS, TCP, AUDIT_CALL, bundle_append, append_bundle_request, bundle),
	UNARY(BUNDLE, "PublishJWTAuthority", DOWNSTREAM, TCP, AUDIT_CALL, bundle_publish_jwt,
	      publish_jwtauthority_request, publish_jwtauthority_response),
	WIT(BUNDLE, "PublishWITAuthority", DOWNSTREAM),
	READ(BUNDLE, "ListFederatedBundles", ADMINS | ROLE(FEDERATION_READ), TCP, AUDIT_CALL, bundle_list_federated,
	     list_federated_bundles_request, list_federated_bundles_response),
	READ(BUNDLE, "GetFederatedBundle", READERS | ROLE(FEDERATION_READ), TCP, AUDIT_CALL, bundle_get_federated,
	     get_federated_bundle_request, bundle),
	UNARY(BUNDLE, "BatchCreateFederatedBundle", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT,
	      bundle_create_federated, batch_create_federated_bundle_request, batch_create_federated_bundle_response),
	UNARY(BUNDLE, "BatchUpdateFederatedBundle", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT,
	      bundle_update_federated, batch_update_federated_bundle_request, batch_update_federated_bundle_response),
	UNARY(BUNDLE, "BatchSetFederatedBundle", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT, bundle_set_federated,
	      batch_set_federated_bundle_request, batch_set_federated_bundle_response),
	UNARY(BUNDLE, "BatchDeleteFederatedBundle", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT,
	      bundle_delete_federated, batch_delete_federated_bundle_request, batch_delete_federated_bundle_response),

	READ(ENTRY, "CountEntries", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_CALL, entry_count, count_entries_request,
	     count_entries_response),
	READ(ENTRY, "ListEntries", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_CALL, entry_list, list_entries_request,
	     list_entries_response),
	READ(ENTRY, "GetEntry", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_CALL, entry_get, get_entry_request, entry),
	UNARY(ENTRY, "BatchCreateEntry", ADMINS | ROLE(ENTRIES_WRITE), TCP, AUDIT_NOT, entry_batch_create,
	      batch_create_entry_request, batch_create_entry_response),
	UNARY(ENTRY, "BatchUpdateEntry", ADMINS | ROLE(ENTRIES_WRITE), TCP, AUDIT_NOT, entry_batch_update,
	      batch_update_entry_request, batch_update_entry_response),
	UNARY(ENTRY, "BatchDeleteEntry", ADMINS | ROLE(ENTRIES_WRITE), TCP, AUDIT_NOT, entry_batch_delete,
	      batch_delete_entry_request, batch_delete_entry_response),
	UNARY(ENTRY, "GetAuthorizedEntries", AGENTS, TCP, AUDIT_CALL, entry_get_authorized,
	      get_authorized_entries_request, get_authorized_entries_response),
	STREAM(ENTRY, "SyncAuthorizedEntries", AGENTS, TCP, AUDIT_CALL, entry_sync_authorized,
	       sync_authorized_entries_request, sync_authorized_entries_response),

	UNARY(SVID, "MintX509SVID", ADMINS | ROLE(MINT), TCP, AUDIT_CALL, svid_mint_x509, mint_x509_svidrequest,
	      mint_x509_svidresponse),
	UNARY(SVID, "MintJWTSVID", ADMINS | ROLE(MINT), TCP, AUDIT_CALL, svid_mint_jwt, mint_jwtsvidrequest,
	      mint_jwtsvidresponse),
	UNARY(SVID, "BatchNewX509SVID", AGENTS, TCP, AUDIT_NOT, svid_new_x509, batch_new_x509_svidrequest, batch_new_x509_svidresponse),
	UNARY(SVID, "NewJWTSVID", AGENTS, TCP, AUDIT_CALL, svid_new_jwt, new_jwtsvidrequest, new_jwtsvidresponse),
	UNARY(SVID, "NewDownstreamX509CA", DOWNSTREAM, TCP, AUDIT_CALL, svid_new_downstream_ca,
	      new_downstream_x509_carequest, new_downstream_x509_caresponse),
	WIT(SVID, "MintWITSVID", ADMINS),
	WIT(SVID, "BatchNewWITSVID", AGENTS),

	READ(TRUST_DOMAIN, "ListFederationRelationships", ADMINS | ROLE(FEDERATION_READ), TCP, AUDIT_CALL, td_list,
	     list_federation_relationships_request, list_federation_relationships_response),
	READ(TRUST_DOMAIN, "GetFederationRelationship", ADMINS | ROLE(FEDERATION_READ), TCP, AUDIT_CALL, td_get,
	     get_federation_relationship_request, federation_relationship),
	UNARY(TRUST_DOMAIN, "BatchCreateFederationRelationship", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT,
	      td_create, batch_create_federation_relationship_request, batch_create_federation_relationship_response),
	UNARY(TRUST_DOMAIN, "BatchUpdateFederationRelationship", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT,
	      td_update, batch_update_federation_relationship_request, batch_update_federation_relationship_response),
	UNARY(TRUST_DOMAIN, "BatchDeleteFederationRelationship", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_NOT,
	      td_delete, batch_delete_federation_relationship_request, batch_delete_federation_relationship_response),
	UNARY(TRUST_DOMAIN, "RefreshBundle", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_CALL, td_refresh,
	      refresh_bundle_request, empty),

	UNARY(AUTHORITY, "GetJWTAuthorityState", ADMINS | ROLE(CLUSTER_READ), TCP, AUDIT_CALL, authority_get_jwt,
	      get_jwtauthority_state_request, get_jwtauthority_state_response),
	UNARY(AUTHORITY, "PrepareJWTAuthority", ADMINS, TCP, AUDIT_CALL, authority_prepare_jwt,
	      prepare_jwtauthority_request, prepare_jwtauthority_response),
	UNARY(AUTHORITY, "ActivateJWTAuthority", ADMINS, TCP, AUDIT_CALL, authority_activate_jwt,
	      activate_jwtauthority_request, activate_jwtauthority_response),
	UNARY(AUTHORITY, "TaintJWTAuthority", ADMINS, TCP, AUDIT_CALL, authority_taint_jwt,
	      taint_jwtauthority_request, taint_jwtauthority_response),
	UNARY(AUTHORITY, "RevokeJWTAuthority", ADMINS, TCP, AUDIT_CALL, authority_revoke_jwt,
	      revoke_jwtauthority_request, revoke_jwtauthority_response),
	UNARY(AUTHORITY, "GetX509AuthorityState", ADMINS | ROLE(CLUSTER_READ), TCP, AUDIT_CALL, authority_get_x509,
	      get_x509_authority_state_request, get_x509_authority_state_response),
	UNARY(AUTHORITY, "PrepareX509Authority", ADMINS, TCP, AUDIT_CALL, authority_prepare_x509,
	      prepare_x509_authority_request, prepare_x509_authority_response),
	UNARY(AUTHORITY, "ActivateX509Authority", ADMINS, TCP, AUDIT_CALL, authority_activate_x509,
	      activate_x509_authority_request, activate_x509_authority_response),
	UNARY(AUTHORITY, "TaintX509Authority", ADMINS, TCP, AUDIT_CALL, authority_taint_x509,
	      taint_x509_authority_request, taint_x509_authority_response),
	UNARY(AUTHORITY, "RevokeX509Authority", ADMINS, TCP, AUDIT_CALL, authority_revoke_x509,
	      revoke_x509_authority_request, revoke_x509_authority_response),
	UNARY(AUTHORITY, "TaintX509UpstreamAuthority", ADMINS, TCP, AUDIT_CALL, authority_taint_x509_upstream,
	      taint_x509_upstream_authority_request, taint_x509_upstream_authority_response),
	UNARY(AUTHORITY, "RevokeX509UpstreamAuthority", ADMINS, TCP, AUDIT_CALL, authority_revoke_x509_upstream,
	      revoke_x509_upstream_authority_request, revoke_x509_upstream_authority_response),
	WIT(AUTHORITY, "GetWITAuthorityState", ADMINS),
	WIT(AUTHORITY, "PrepareWITAuthority", ADMINS),
	WIT(AUTHORITY, "ActivateWITAuthority", ADMINS),
	WIT(AUTHORITY, "TaintWITAuthority", ADMINS),
	WIT(AUTHORITY, "RevokeWITAuthority", ADMINS),

	UNARY(DEBUG, "GetInfo", LOCAL, UDS_ONLY, AUDIT_NOT, debug_get_info, get_info_request, get_info_response),

	UNARY(LOGGER, "GetLogger", LOCAL, UDS_ONLY, AUDIT_CALL, logger_get, get_logger_request, logger),
	UNARY(LOGGER, "SetLogLevel", LOCAL, UDS_ONLY, AUDIT_CALL, logger_set, set_log_level_request, logger),
	UNARY(LOGGER, "ResetLogLevel", LOCAL, UDS_ONLY, AUDIT_CALL, logger_reset, reset_log_level_request, logger),

	UNARY(HEALTH, "Check", LOCAL, UDS_ONLY, AUDIT_NOT, health_check, health_check_request, health_check_response),
	ABSENT(HEALTH, "Watch", LOCAL, UDS_ONLY, health_check_request, health_check_response),
	ABSENT(HEALTH, "List", LOCAL, UDS_ONLY, health_list_request, health_list_response),

	UNARY(ISTIO, "CreateCertificate", ANYONE, TCP, AUDIT_CALL, istio_create_certificate, istio_certificate_request, istio_certificate_response),

	UNARY(NEWS, "Await", AGENTS, TCP, AUDIT_NOT, news_await, news, news),
	UNARY(NEWS, "Sync", AGENTS, TCP, AUDIT_CALL, news_sync, agent_sync_request, agent_sync_response),
	UNARY(NEWS, "GetCaHandover", ANYONE, TCP, AUDIT_NOT, bundle_get_ca_handover, ca_handover_request, ca_handover),

	UNARY(CLUSTER, "Status", ONLOOKERS | ROLE(CLUSTER_READ), TCP, AUDIT_NOT, cluster_status, cluster_status_request,
	      cluster_status),
	UNARY(CLUSTER, "ApiAddresses", ONLOOKERS | ROLE(ANY_ROLE), TCP, AUDIT_NOT, cluster_api_addresses,
	      api_addresses_request, api_addresses),
	UNARY(CLUSTER, "AgentContacts", ONLOOKERS | ROLE(AGENTS_READ), TCP, AUDIT_NOT, cluster_agent_contacts,
	      agent_contacts_request, agent_contacts),
	UNARY(CLUSTER, "Diagnostics", OPERATORS, TCP, AUDIT_CALL, cluster_diagnostics, diagnostics_request,
	      diagnostics),
	UNARY(CLUSTER, "ChangeCounts", ONLOOKERS | ROLE(ANY_ROLE), TCP, AUDIT_NOT, cluster_change_counts,
	      change_counts_request, change_counts),
	UNARY(CLUSTER, "ExplainToken", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_NOT, exchange_explain,
	      explain_token_request, token_explanation),
	UNARY(CLUSTER, "Holders", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_NOT, cluster_holders,
	      holders_request, holders),
	UNARY(CLUSTER, "Usage", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_NOT, cluster_usage, usage_request, usage),
	UNARY(CLUSTER, "CheckEntries", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_NOT, cluster_check_entries,
	      check_entries_request, entry_findings),
	UNARY(CLUSTER, "BrokenEntries", ONLOOKERS | ROLE(CLUSTER_READ), TCP, AUDIT_NOT, cluster_broken_entries,
	      broken_entries_request, entry_problems),
	READ(CLUSTER, "Explain", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_CALL, cluster_explain, explain_request,
	     explanation),
	READ(CLUSTER, "RefusedWorkloads", ADMINS | ROLE(AGENTS_READ), TCP, AUDIT_NOT, cluster_refused_workloads,
	     refused_workloads_request, refused_workloads),
	READ(CLUSTER, "ResolveName", ADMINS | ROLE(ENTRIES_READ) | ROLE(AGENTS_READ), TCP, AUDIT_NOT,
	     cluster_resolve_name, resolve_name_request, named_agents),
	READ(CLUSTER, "FindEntries", ADMINS | ROLE(ENTRIES_READ), TCP, AUDIT_CALL, entry_find, find_entries_request,
	     list_entries_response),
	READ(CLUSTER, "FindAgents", ADMINS | ROLE(AGENTS_READ), TCP, AUDIT_CALL, agent_find, find_agents_request,
	     list_agents_response),
	UNARY(CLUSTER, "CallerRoles", ONLOOKERS | ROLE(ANY_ROLE), TCP, AUDIT_NOT, cluster_caller_roles,
	      caller_roles_request, caller_roles),
	UNARY(CLUSTER, "ListAuthorities", ONLOOKERS | ROLE(CLUSTER_READ), TCP, AUDIT_NOT, cluster_list_authorities,
	      list_authorities_request, authorities),
	UNARY(CLUSTER, "BeginRotation", ADMINS, TCP, AUDIT_CALL, cluster_begin_rotation, begin_rotation_request,
	      rotation_begun),
	UNARY(CLUSTER, "RetireAuthorities", ADMINS, TCP, AUDIT_NOT, cluster_retire_authorities,
	      retire_authorities_request, authorities_retired),
	UNARY(CLUSTER, "Led", ANYONE, TCP, AUDIT_NOT, cluster_led, cluster_led_request, cluster_led),
	UNARY(CLUSTER, "Wait", ONLOOKERS | ROLE(CLUSTER_READ), TCP, AUDIT_NOT, cluster_wait, cluster_wait_request,
	      cluster_waited),
	UNARY(CLUSTER, "Federation", ONLOOKERS | ROLE(CLUSTER_READ) | ROLE(FEDERATION_READ), TCP, AUDIT_NOT,
	      cluster_federation, cluster_federation_request, cluster_federation),
	UNARY(CLUSTER, "CheckEndpoint", ADMINS | ROLE(FEDERATION_WRITE), TCP, AUDIT_CALL, cluster_check_endpoint,
	      federation_relationship, endpoint_check),
	UNARY(CLUSTER, "Pods", ONLOOKERS | ROLE(CLUSTER_READ), TCP, AUDIT_NOT, cluster_pods, cluster_pods_request,
	      cluster_pods),
	UNARY(CLUSTER, "Token", OPERATORS, TCP, AUDIT_CALL, cluster_token, cluster_token_request, cluster_token_answer),
	UNARY(CLUSTER, "Remove", OPERATORS, TCP, AUDIT_CALL, cluster_remove, cluster_remove_request, cluster_removed),
	UNARY(CLUSTER, "Leave", OPERATORS, TCP, AUDIT_CALL, cluster_leave, cluster_leave_request, cluster_removed),
	UNARY(CLUSTER, "Promote", OPERATORS, TCP, AUDIT_CALL, cluster_promote, cluster_promote_request, cluster_member),
	UNARY(CLUSTER, "Demote", OPERATORS, TCP, AUDIT_CALL, cluster_demote, cluster_demote_request, cluster_member),
	UNARY(CLUSTER, "Replace", OPERATORS, TCP, AUDIT_CALL, cluster_replace, cluster_replace_request,
	      cluster_replaced),
	UNARY(CLUSTER, "PauseAutopilot", OPERATORS, TCP, AUDIT_CALL, cluster_pause_autopilot,
	      cluster_pause_autopilot_request, cluster_autopilot_paused),
	UNARY(CLUSTER, "Transfer", OPERATORS, TCP, AUDIT_CALL, cluster_transfer, cluster_transfer_request, cluster_transferred),
	UNARY(CLUSTER, "Isolate", OPERATORS, TCP, AUDIT_CALL, cluster_isolate, isolate_request, isolation),
	STREAM(CLUSTER, "SnapshotSave", OPERATORS, TCP, AUDIT_CALL, cluster_snapshot_save, snapshot_save_request, snapshot_piece),
	STREAM(CLUSTER, "SnapshotRestore", OPERATORS, TCP, AUDIT_CALL, cluster_snapshot_restore, snapshot_piece, snapshot_restored),
	UNARY(CLUSTER, "SnapshotBackup", OPERATORS, TCP, AUDIT_CALL, cluster_snapshot_backup, snapshot_backup_request,
	      snapshot_backed_up),
	UNARY(CLUSTER, "RotateKey", OPERATORS, TCP, AUDIT_CALL, cluster_rotate_key, cluster_rotate_key_request, cluster_key_rotated),
	UNARY(CLUSTER, "Tasks", OPERATORS, TCP, AUDIT_NOT, cluster_tasks, cluster_tasks_request, cluster_tasks),
	READ(CLUSTER, "Settings", OPERATORS, TCP, AUDIT_NOT, cluster_settings, settings_request, settings),
	UNARY(CLUSTER, "SettingsChange", OPERATORS, TCP, AUDIT_CALL, cluster_settings_change, settings_change_request,
	      settings_changed),
	UNARY(CLUSTER, "RoleSet", ADMINS, TCP, AUDIT_CALL, cluster_role_set, role_set_request, role),
	UNARY(CLUSTER, "RoleDelete", ADMINS, TCP, AUDIT_CALL, cluster_role_delete, role_delete_request, empty),
	READ(CLUSTER, "RoleList", ADMINS, TCP, AUDIT_CALL, cluster_role_list, role_list_request, role_list),
	READ(CLUSTER, "RoleCheck", ADMINS, TCP, AUDIT_CALL, cluster_role_check, role_check_request, role_check_result),
	UNARY(CLUSTER, "LoginCreate", LOCAL, TCP, AUDIT_CALL, login_create, login_create_request, login_summary),
	UNARY(CLUSTER, "LoginHello", ANYONE, TCP, AUDIT_NOT, login_hello_answer, login_hello_request, login_hello),
	UNARY(CLUSTER, "LoginRedeem", ANYONE, TCP, AUDIT_CALL, login_redeem, login_redeem_request, login_summary),
	READ(CLUSTER, "LoginList", OPERATORS, TCP, AUDIT_CALL, login_list, login_list_request, logins),
	UNARY(CLUSTER, "LoginRevoke", OPERATORS | ROLE(ANY_ROLE), TCP, AUDIT_CALL, login_revoke, login_revoke_request,
	      logins),
	UNARY(CLUSTER, "CompareAndSet", ADMINS | ROLE(ENTRIES_READ) | ROLE(FEDERATION_READ), TCP, AUDIT_NOT,
	      cluster_compare_and_set, compare_and_set_request, compare_and_set_result),
	READ(CLUSTER, "HistoryChanges", ADMINS | ROLES_THAT_READ, TCP, AUDIT_NOT, cluster_history_changes,
	     history_changes_request, history_changes),
	READ(CLUSTER, "HistoryRecords", ADMINS | ROLES_THAT_READ, TCP, AUDIT_NOT, cluster_history_records,
	     history_records_request, history_records),
};
/* clang-format on */

const size_t n_routes = sizeof routes / sizeof routes[0];

const struct route *route_of(unary_handler *handler)
{
	size_t i = 0;

	while (i < n_routes && routes[i].unary != handler)
		i++;
	assert(i < n_routes);
	return &routes[i];
}
