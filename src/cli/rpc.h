/* SPDX-License-Identifier: Apache-2.0 */
/* The RPCs that commands call, each declared once. RPC(GetEntry, &request, &entry) describes one call for cli_call,
 * client_rpc or a list reader, and does not compile if the request or the reply has another type.
 *
 * The rows are macros, so that a command includes only the schemas that it uses. */
#ifndef CLI_RPC_H
#define CLI_RPC_H

#include <protobuf-c/protobuf-c.h>
#include <string.h>

struct rpc {
	const char *method; /* "/package.Service/Method" */
	const ProtobufCMessageDescriptor *reply_type;
	const void *request;
	void *reply; /* the address of a pointer to the reply, which is set on success; NULL: ignore the reply */
};

/* For code that treats several methods alike: RPC_METHOD initializes a struct rpc, and this function completes it. */
static inline struct rpc rpc_with(struct rpc method, const void *request, void *reply)
{
	return (struct rpc){ method.method, method.reply_type, request, reply };
}

static inline void rpc_set_reply(struct rpc rpc, const void *message)
{
	if (rpc.reply != NULL)
		memcpy(rpc.reply, &message, sizeof message);
}

/* clang-format off */
#define RPC(name, request, reply) ((struct rpc)RPC_EXPAND(#name, request, reply, RPC_##name))
#define RPC_METHOD(name) RPC_EXPAND(#name, NULL, NULL, RPC_##name)
#define RPC_EXPAND(...) RPC_INIT(__VA_ARGS__)
#define RPC_INIT(name, request, reply, service, Request, Reply, descriptor) \
	{ service name, &pb__##descriptor##__descriptor, \
	  _Generic(request, Pb__##Request *: (request), const Pb__##Request *: (request), void *: (request)), \
	  _Generic(reply, Pb__##Reply **: (reply), const Pb__##Reply **: (reply), void *: (reply)) }

#define AGENT_API "/spire.api.server.agent.v1.Agent/"
#define BUNDLE_API "/spire.api.server.bundle.v1.Bundle/"
#define ENTRY_API "/spire.api.server.entry.v1.Entry/"
#define SVID_API "/spire.api.server.svid.v1.SVID/"
#define TRUST_DOMAIN_API "/spire.api.server.trustdomain.v1.TrustDomain/"
#define AUTHORITY_API "/spire.api.server.localauthority.v1.LocalAuthority/"
#define DEBUG_API "/spire.api.server.debug.v1.Debug/"
#define LOGGER_API "/spire.api.server.logger.v1.Logger/"
#define HEALTH_API "/grpc.health.v1.Health/"
#define CLUSTER_API "/" NAME ".cluster.v1.Cluster/"
#define WORKLOAD_API "/SpiffeWorkloadAPI/"

/* Each row: the service, the types of the request and the reply, and the reply's descriptor. */
#define RPC_GetCaHandover "/" NAME ".agent.v1.News/", CaHandoverRequest, CaHandover, ca_handover
#define RPC_CountAgents AGENT_API, CountAgentsRequest, CountAgentsResponse, count_agents_response
#define RPC_ListAgents AGENT_API, ListAgentsRequest, ListAgentsResponse, list_agents_response
#define RPC_GetAgent AGENT_API, GetAgentRequest, Agent, agent
#define RPC_DeleteAgent AGENT_API, DeleteAgentRequest, Empty, empty
#define RPC_BanAgent AGENT_API, BanAgentRequest, Empty, empty
#define RPC_CreateJoinToken AGENT_API, CreateJoinTokenRequest, JoinToken, join_token
#define RPC_RenewAgent AGENT_API, RenewAgentRequest, RenewAgentResponse, renew_agent_response

#define RPC_CountBundles BUNDLE_API, CountBundlesRequest, CountBundlesResponse, count_bundles_response
#define RPC_GetBundle BUNDLE_API, GetBundleRequest, Bundle, bundle
#define RPC_AppendBundle BUNDLE_API, AppendBundleRequest, Bundle, bundle
#define RPC_ListFederatedBundles BUNDLE_API, ListFederatedBundlesRequest, \
	ListFederatedBundlesResponse, list_federated_bundles_response
#define RPC_GetFederatedBundle BUNDLE_API, GetFederatedBundleRequest, Bundle, bundle
#define RPC_BatchCreateFederatedBundle BUNDLE_API, BatchCreateFederatedBundleRequest, \
	BatchCreateFederatedBundleResponse, batch_create_federated_bundle_response
#define RPC_BatchUpdateFederatedBundle BUNDLE_API, BatchUpdateFederatedBundleRequest, \
	BatchUpdateFederatedBundleResponse, batch_update_federated_bundle_response
#define RPC_BatchSetFederatedBundle BUNDLE_API, BatchSetFederatedBundleRequest, \
	BatchSetFederatedBundleResponse, batch_set_federated_bundle_response
#define RPC_BatchDeleteFederatedBundle BUNDLE_API, BatchDeleteFederatedBundleRequest, \
	BatchDeleteFederatedBundleResponse, batch_delete_federated_bundle_response

#define RPC_CountEntries ENTRY_API, CountEntriesRequest, CountEntriesResponse, count_entries_response
#define RPC_ListEntries ENTRY_API, ListEntriesRequest, ListEntriesResponse, list_entries_response
#define RPC_GetEntry ENTRY_API, GetEntryRequest, Entry, entry
#define RPC_BatchCreateEntry ENTRY_API, BatchCreateEntryRequest, BatchCreateEntryResponse, batch_create_entry_response
#define RPC_BatchUpdateEntry ENTRY_API, BatchUpdateEntryRequest, BatchUpdateEntryResponse, batch_update_entry_response
#define RPC_BatchDeleteEntry ENTRY_API, BatchDeleteEntryRequest, BatchDeleteEntryResponse, batch_delete_entry_response

#define RPC_BatchNewX509SVID SVID_API, BatchNewX509SVIDRequest, BatchNewX509SVIDResponse, batch_new_x509_svidresponse
#define RPC_MintX509SVID SVID_API, MintX509SVIDRequest, MintX509SVIDResponse, mint_x509_svidresponse
#define RPC_MintJWTSVID SVID_API, MintJWTSVIDRequest, MintJWTSVIDResponse, mint_jwtsvidresponse

#define RPC_ListFederationRelationships TRUST_DOMAIN_API, ListFederationRelationshipsRequest, \
	ListFederationRelationshipsResponse, list_federation_relationships_response
#define RPC_GetFederationRelationship TRUST_DOMAIN_API, GetFederationRelationshipRequest, \
	FederationRelationship, federation_relationship
#define RPC_BatchCreateFederationRelationship TRUST_DOMAIN_API, BatchCreateFederationRelationshipRequest, \
	BatchCreateFederationRelationshipResponse, batch_create_federation_relationship_response
#define RPC_BatchUpdateFederationRelationship TRUST_DOMAIN_API, BatchUpdateFederationRelationshipRequest, \
	BatchUpdateFederationRelationshipResponse, batch_update_federation_relationship_response
#define RPC_BatchDeleteFederationRelationship TRUST_DOMAIN_API, BatchDeleteFederationRelationshipRequest, \
	BatchDeleteFederationRelationshipResponse, batch_delete_federation_relationship_response
#define RPC_RefreshBundle TRUST_DOMAIN_API, RefreshBundleRequest, Empty, empty

#define RPC_GetJWTAuthorityState AUTHORITY_API, GetJWTAuthorityStateRequest, \
	GetJWTAuthorityStateResponse, get_jwtauthority_state_response
#define RPC_PrepareJWTAuthority AUTHORITY_API, PrepareJWTAuthorityRequest, \
	PrepareJWTAuthorityResponse, prepare_jwtauthority_response
#define RPC_ActivateJWTAuthority AUTHORITY_API, ActivateJWTAuthorityRequest, \
	ActivateJWTAuthorityResponse, activate_jwtauthority_response
#define RPC_TaintJWTAuthority AUTHORITY_API, TaintJWTAuthorityRequest, \
	TaintJWTAuthorityResponse, taint_jwtauthority_response
#define RPC_RevokeJWTAuthority AUTHORITY_API, RevokeJWTAuthorityRequest, \
	RevokeJWTAuthorityResponse, revoke_jwtauthority_response
#define RPC_GetX509AuthorityState AUTHORITY_API, GetX509AuthorityStateRequest, \
	GetX509AuthorityStateResponse, get_x509_authority_state_response
#define RPC_PrepareX509Authority AUTHORITY_API, PrepareX509AuthorityRequest, \
	PrepareX509AuthorityResponse, prepare_x509_authority_response
#define RPC_ActivateX509Authority AUTHORITY_API, ActivateX509AuthorityRequest, \
	ActivateX509AuthorityResponse, activate_x509_authority_response
#define RPC_TaintX509Authority AUTHORITY_API, TaintX509AuthorityRequest, \
	TaintX509AuthorityResponse, taint_x509_authority_response
#define RPC_RevokeX509Authority AUTHORITY_API, RevokeX509AuthorityRequest, \
	RevokeX509AuthorityResponse, revoke_x509_authority_response
#define RPC_TaintX509UpstreamAuthority AUTHORITY_API, TaintX509UpstreamAuthorityRequest, \
	TaintX509UpstreamAuthorityResponse, taint_x509_upstream_authority_response
#define RPC_RevokeX509UpstreamAuthority AUTHORITY_API, RevokeX509UpstreamAuthorityRequest, \
	RevokeX509UpstreamAuthorityResponse, revoke_x509_upstream_authority_response

#define RPC_GetInfo DEBUG_API, GetInfoRequest, GetInfoResponse, get_info_response

#define RPC_GetLogger LOGGER_API, GetLoggerRequest, Logger, logger
#define RPC_SetLogLevel LOGGER_API, SetLogLevelRequest, Logger, logger
#define RPC_ResetLogLevel LOGGER_API, ResetLogLevelRequest, Logger, logger

#define RPC_Check HEALTH_API, HealthCheckRequest, HealthCheckResponse, health_check_response

#define RPC_Status CLUSTER_API, ClusterStatusRequest, ClusterStatus, cluster_status
#define RPC_ApiAddresses CLUSTER_API, ApiAddressesRequest, ApiAddresses, api_addresses
#define RPC_AgentContacts CLUSTER_API, AgentContactsRequest, AgentContacts, agent_contacts
#define RPC_Diagnostics CLUSTER_API, DiagnosticsRequest, Diagnostics, diagnostics
#define RPC_ChangeCounts CLUSTER_API, ChangeCountsRequest, ChangeCounts, change_counts
#define RPC_Holders CLUSTER_API, HoldersRequest, Holders, holders
#define RPC_Usage CLUSTER_API, UsageRequest, Usage, usage
#define RPC_CheckEntries CLUSTER_API, CheckEntriesRequest, EntryFindings, entry_findings
#define RPC_BrokenEntries CLUSTER_API, BrokenEntriesRequest, EntryProblems, entry_problems
#define RPC_Explain CLUSTER_API, ExplainRequest, Explanation, explanation
#define RPC_RefusedWorkloads CLUSTER_API, RefusedWorkloadsRequest, RefusedWorkloads, refused_workloads
#define RPC_ResolveName CLUSTER_API, ResolveNameRequest, NamedAgents, named_agents
#define RPC_FindEntries CLUSTER_API, FindEntriesRequest, ListEntriesResponse, list_entries_response
#define RPC_FindAgents CLUSTER_API, FindAgentsRequest, ListAgentsResponse, list_agents_response
#define RPC_CallerRoles CLUSTER_API, CallerRolesRequest, CallerRoles, caller_roles
#define RPC_ListAuthorities CLUSTER_API, ListAuthoritiesRequest, Authorities, authorities
#define RPC_BeginRotation CLUSTER_API, BeginRotationRequest, RotationBegun, rotation_begun
#define RPC_RetireAuthorities CLUSTER_API, RetireAuthoritiesRequest, AuthoritiesRetired, authorities_retired
#define RPC_Wait CLUSTER_API, ClusterWaitRequest, ClusterWaited, cluster_waited
#define RPC_Federation CLUSTER_API, ClusterFederationRequest, ClusterFederation, cluster_federation
#define RPC_CheckEndpoint CLUSTER_API, FederationRelationship, EndpointCheck, endpoint_check
#define RPC_Pods CLUSTER_API, ClusterPodsRequest, ClusterPods, cluster_pods
#define RPC_Token CLUSTER_API, ClusterTokenRequest, ClusterTokenAnswer, cluster_token_answer
#define RPC_Remove CLUSTER_API, ClusterRemoveRequest, ClusterRemoved, cluster_removed
#define RPC_Leave CLUSTER_API, ClusterLeaveRequest, ClusterRemoved, cluster_removed
#define RPC_Promote CLUSTER_API, ClusterPromoteRequest, ClusterMember, cluster_member
#define RPC_Demote CLUSTER_API, ClusterDemoteRequest, ClusterMember, cluster_member
#define RPC_Replace CLUSTER_API, ClusterReplaceRequest, ClusterReplaced, cluster_replaced
#define RPC_PauseAutopilot CLUSTER_API, ClusterPauseAutopilotRequest, ClusterAutopilotPaused, cluster_autopilot_paused
#define RPC_Isolate CLUSTER_API, IsolateRequest, Isolation, isolation
#define RPC_Transfer CLUSTER_API, ClusterTransferRequest, ClusterTransferred, cluster_transferred
#define RPC_SnapshotBackup CLUSTER_API, SnapshotBackupRequest, SnapshotBackedUp, snapshot_backed_up
#define RPC_RotateKey CLUSTER_API, ClusterRotateKeyRequest, ClusterKeyRotated, cluster_key_rotated
#define RPC_Tasks CLUSTER_API, ClusterTasksRequest, ClusterTasks, cluster_tasks
#define RPC_Settings CLUSTER_API, SettingsRequest, Settings, settings
#define RPC_SettingsChange CLUSTER_API, SettingsChangeRequest, SettingsChanged, settings_changed
#define RPC_RoleSet CLUSTER_API, RoleSetRequest, Role, role
#define RPC_RoleDelete CLUSTER_API, RoleDeleteRequest, Empty, empty
#define RPC_RoleList CLUSTER_API, RoleListRequest, RoleList, role_list
#define RPC_RoleCheck CLUSTER_API, RoleCheckRequest, RoleCheckResult, role_check_result
#define RPC_LoginCreate CLUSTER_API, LoginCreateRequest, LoginSummary, login_summary
#define RPC_LoginHello CLUSTER_API, LoginHelloRequest, LoginHello, login_hello
#define RPC_LoginRedeem CLUSTER_API, LoginRedeemRequest, LoginSummary, login_summary
#define RPC_LoginList CLUSTER_API, LoginListRequest, Logins, logins
#define RPC_LoginRevoke CLUSTER_API, LoginRevokeRequest, Logins, logins
#define RPC_CompareAndSet CLUSTER_API, CompareAndSetRequest, CompareAndSetResult, compare_and_set_result
#define RPC_HistoryChanges CLUSTER_API, HistoryChangesRequest, HistoryChanges, history_changes
#define RPC_HistoryRecords CLUSTER_API, HistoryRecordsRequest, HistoryRecords, history_records

#define RPC_FetchX509SVID WORKLOAD_API, WorkloadX509SVIDRequest, WorkloadX509SVIDResponse, workload_x509_svidresponse
#define RPC_FetchJWTSVID WORKLOAD_API, WorkloadJwtRequest, WorkloadJwtResponse, workload_jwt_response
#define RPC_FetchJWTBundles WORKLOAD_API, Empty, WorkloadJwtBundles, workload_jwt_bundles
#define RPC_ValidateJWTSVID WORKLOAD_API, WorkloadValidateRequest, WorkloadValidateResponse, workload_validate_response
#define RPC_ReportFiles "/" NAME ".agent.v1.Agent/", FilesReport, Empty, empty

/* The agent's own method has the same name as the cluster's. */
#define RPC_AGENT_STATUS(request, reply) \
	((struct rpc)RPC_INIT("Status", request, reply, "/" NAME ".agent.v1.Agent/", Empty, AgentReport, agent_report))
/* clang-format on */

#endif
