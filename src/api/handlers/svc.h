/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_HANDLERS_SVC_H
#define API_HANDLERS_SVC_H

#include "api/call/call.h"

/* The handlers of the rows of route.c. A unary handler gets the decoded request and a reply to fill, both in the call's
 * arena. A stream handler uses call_recv and call_send. After a failure, the client sees the text in call->err. */

/* svc_agent.c */
unary_handler agent_count, agent_list, agent_find, agent_get, agent_delete, agent_ban, agent_renew,
	agent_create_join_token, agent_post_status;
stream_handler agent_attest;

/* svc_bundle.c */
unary_handler bundle_count, bundle_get_own, bundle_get_ca_handover, bundle_append, bundle_publish_jwt;
unary_handler bundle_list_federated, bundle_get_federated, bundle_create_federated, bundle_update_federated,
	bundle_set_federated, bundle_delete_federated;

/* svc_entry.c */
unary_handler entry_count, entry_list, entry_find, entry_get, entry_batch_create, entry_batch_update,
	entry_batch_delete, entry_get_authorized;
stream_handler entry_sync_authorized;

/* svc_svid.c */
unary_handler svid_mint_x509, svid_mint_jwt, svid_new_x509, svid_new_jwt, svid_new_downstream_ca, svid_refuse_wit;
unary_handler svid_new_x509_for_keys; /* for News.Sync: each `csr` of the batch is a bare public key */

/* svc_news.c */
unary_handler news_await;

/* svc_istio.c */
unary_handler istio_create_certificate;

/* svc_trustdomain.c */
unary_handler td_list, td_get, td_create, td_update, td_delete, td_refresh;

/* svc_authority.c */
unary_handler authority_get_jwt, authority_prepare_jwt, authority_activate_jwt, authority_taint_jwt,
	authority_revoke_jwt;
unary_handler authority_get_x509, authority_prepare_x509, authority_activate_x509, authority_taint_x509,
	authority_revoke_x509;
unary_handler authority_taint_x509_upstream, authority_revoke_x509_upstream;

/* svc_debug.c, svc_logger.c, svc_health.c */
unary_handler debug_get_info;
unary_handler logger_get, logger_set, logger_reset;
unary_handler health_check;

/* svc_cluster.c */
unary_handler cluster_status, cluster_led, cluster_token, cluster_remove, cluster_leave, cluster_transfer, cluster_wait,
	cluster_rotate_key, cluster_promote, cluster_demote, cluster_replace, cluster_pause_autopilot, cluster_isolate;

/* api_addresses.c */
unary_handler cluster_api_addresses;

/* svc_changes.c */
unary_handler cluster_change_counts;

/* svc_compare.c */
unary_handler cluster_compare_and_set;

/* svc_authorities.c */
unary_handler cluster_list_authorities, cluster_begin_rotation, cluster_retire_authorities;

/* svc_contacts.c */
unary_handler cluster_holders;
unary_handler cluster_usage;
unary_handler cluster_resolve_name;
unary_handler cluster_agent_contacts;

/* api/checks */
unary_handler cluster_check_entries, cluster_broken_entries, cluster_explain, cluster_refused_workloads;

/* svc_diagnostics.c */
unary_handler cluster_diagnostics;

/* svc_history.c */
unary_handler cluster_history_changes, cluster_history_records;

/* svc_login.c */
unary_handler login_create, login_hello_answer, login_redeem, login_list, login_revoke;

/* svc_role.c */
unary_handler cluster_role_set, cluster_role_delete, cluster_role_list, cluster_role_check;

/* svc_settings.c */
unary_handler cluster_settings, cluster_settings_change;

/* svc_tasks.c */
unary_handler cluster_tasks;

/* svc_federation.c */
unary_handler cluster_federation, cluster_check_endpoint;

/* svc_pods.c */
unary_handler cluster_pods;

/* svc_backup.c */
unary_handler cluster_snapshot_backup;

/* svc_snapshot.c, svc_restore.c */
stream_handler cluster_snapshot_save, cluster_snapshot_restore;

/* Signs for an authorized caller. A TTL of 0 is the default. */
struct spiffe_id;
enum code svid_sign_jwt(struct call *call, const struct spiffe_id *id, const char *const *audience, size_t n_audience,
			int64_t ttl_s, bool jti, Pb__JWTSVID **out);

#endif
