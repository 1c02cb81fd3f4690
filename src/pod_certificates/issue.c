/* SPDX-License-Identifier: Apache-2.0 */
/* The conditions Denied and Failed are permanent for the pod, even during a renewal. So a request is denied only if no
 * later change could allow it. Every other failure leaves it pending. */
#include "pod_certificates/inside.h"

#include "api/attest/account_identity.h"
#include "api/attest/node_bans.h"
#include "api/auth/auth.h"
#include "api/auth/may_sign.h"
#include "authority/sign.h"
#include "availability/availability.h"
#include "base/clock.h"
#include "base/gotime.h"
#include "base/json_writer.h"
#include "base/log_queue.h"
#include "base/pem_text.h"
#include "base/url.h"
#include "ca/csr.h"
#include "server/holder_table.h"
#include "store/object.h"

#include <string.h>
#include <sys/param.h>

struct issuance {
	struct call *call;
	const struct signer_cluster *cluster;
	const struct pod_request *request;
	char *const *field; /* of the request */
	struct kube_asking asking;
	struct spiffe_id id;
	const Pb__Entry *entry; /* may be NULL */
	const char *version;    /* of the API that shows the request's key */
	const char *public_key; /* in base64, if the request has no CSR */
};

static const char *request_path(const struct issuance *is, const char *prefix, const char *suffix)
{
	OWN_BUF name = { 0 };

	url_escape(&name, is->field[PCR_NAME], "");
	return arena_printf(is->call->arena,
			    "/apis/" CERTIFICATES_GROUP "/%s/namespaces/%s/podcertificaterequests%s%s%s", is->version,
			    is->field[PCR_NAMESPACE], prefix, buf_text(&name), suffix);
}

static enum code prepare_client(struct issuance *is)
{
	struct kube *kube;

	is->asking.deadline_ms = clock_mono_ms() + KUBE_TIMEOUT_MS;
	if (is->asking.kube != NULL)
		return CODE_OK;
	TRY(kube_find(is->cluster->config->kube_config_file, is->call->arena, &kube, is->call->err));
	is->asking.kube = kube;
	return CODE_OK;
}

/* --- the checks --- */

struct entry_search {
	struct arena *arena;
	const Pb__Entry **out;
	int64_t now_s;
};

static enum code take_entry(const struct entry_row *row, void *ctx, struct err *err)
{
	struct entry_search *search = ctx;
	const Pb__Entry *entry;

	if (*search->out != NULL)
		return CODE_OK;
	TRY(pb_parse(&pb__entry__descriptor, row->blob, search->arena, (void **)&entry, err));
	if (!entry_has_expired(entry, search->now_s))
		*search->out = entry;
	return CODE_OK;
}

enum code pod_identity_check(struct call *call, const struct signer_cluster *cluster, const char *id,
			     const Pb__Entry **entry)
{
	const char *parent = arena_printf(call->arena, POD_CERTIFICATES_PARENT "%s", cluster->config->name);
	struct entry_filter filter = { .spiffe_id = id, .parent_id = id_join(call->server->td, parent, call->arena) };
	OWN_STRUCT(view) view = NULL;

	*entry = NULL;
	TRY(call_view(call, &view));
	TRY(account_identity_check(call, view, id, NULL));
	TRY(view_entries(view, &filter, 0, 0, take_entry,
			 &(struct entry_search){ call->arena, entry, call_now_s(call) }, call->err));
	if (*entry != NULL && (*entry)->x509_svid_ttl > 0 && (*entry)->x509_svid_ttl < POD_CERTIFICATE_MIN_S)
		return err_set(call->err, CODE_UNAUTHENTICATED,
			       "entry %s has a TTL of %d s, but Kubernetes requires an hour; raise its -x509SVIDTTL",
			       (*entry)->id, (*entry)->x509_svid_ttl);
	return CODE_OK;
}

static enum code check_state(struct issuance *is)
{
	const struct token_origin origin = { .node_name = is->field[PCR_NODE], .node_uid = is->field[PCR_NODE_UID] };
	struct call *call = is->call;
	OWN_STRUCT(view) view = NULL;
	const struct node_ban *bans;

	if (availability_now(call->server->availability) == NODE_OUT)
		return availability_refuse(call->server, call->err);
	TRY(call_may_sign(call));
	if (call_check_fail_closed(call, is->id.text, is->id.path, call->err) != CODE_OK)
		return CODE_UNAUTHENTICATED;
	TRY(pod_identity_check(call, is->cluster, is->id.text, &is->entry));
	TRY(call_view(call, &view));
	TRY(node_bans_read(view, call->arena, &bans, call->err));
	view_close(TAKE(view));
	call->authorized_ms = clock_mono_ms();
	if (node_bans_need_lookup(bans, &origin))
		TRY(prepare_client(is));
	return node_bans_check(bans, &origin, &is->asking, call->err);
}

/* A kubelet of 1.35 sends a bare key through v1beta1. The API v1 lacks that field, and shows no key. */
static enum code find_public_key(struct issuance *is)
{
	const struct json *object;

	is->public_key = is->field[PCR_PUBLIC_KEY];
	if (is->field[PCR_CSR][0] != '\0' || is->public_key[0] != '\0')
		return CODE_OK;
	TRY(prepare_client(is));
	is->version = "v1beta1";
	/* The role allows lists, but not `get`. */
	if (kube_get(&is->asking, request_path(is, "?fieldSelector=metadata.name%3D", ""), &object, is->call->err) !=
	    CODE_OK)
		return err_wrap(is->call->err, CODE_UNAVAILABLE, "cannot read an older kubelet's key through v1beta1");
	object = json_first(object, "items", JSON_ARRAY);
	is->public_key = json_text_of(json_get(object, "spec"), "pkixPublicKey");
	if (is->public_key[0] == '\0' ||
	    strcmp(json_text_of(json_get(object, "metadata"), "uid"), is->field[PCR_UID]) != 0)
		return err_set(is->call->err, CODE_UNAVAILABLE, "no version of the API shows the request's key");
	return CODE_OK;
}

/* The API server has verified that the requester holds the private key. */
static bool read_public_key(const struct issuance *is, struct span *out)
{
	bool has_csr = is->field[PCR_CSR][0] != '\0';
	const char *text = has_csr ? is->field[PCR_CSR] : is->public_key;
	struct call *call = is->call;
	struct span der;
	struct csr csr;
	enum code rc;

	if (!pem_decode_base64((struct span){ (const uint8_t *)text, strlen(text) }, call->arena, &der))
		return false;
	rc = has_csr ? csr_parse(der.data, der.len, call->arena, &csr, call->err)
		     : pubkey_parse(der, call->arena, &csr.key, call->err);
	if (rc != CODE_OK || pubkey_check_size(&csr.key, call->err) != CODE_OK)
		return false;
	*out = csr.key.der;
	return true;
}

/* The API server makes this comparison only for requests from nodes. */
static bool matches_pod(const struct issuance *is, const struct kube_pod *pod)
{
	return strcmp(pod->uid, is->field[PCR_POD_UID]) == 0 && strcmp(pod->node_name, is->field[PCR_NODE]) == 0 &&
	       strcmp(json_text_of(json_get(pod->object, "spec"), "serviceAccountName"), is->field[PCR_ACCOUNT]) == 0;
}

/* --- the answer --- */

static const char *time_text(const struct issuance *is, int64_t unix_s)
{
	return go_time_rfc3339(unix_s, arena_alloc(is->call->arena, GO_TIME_MAX));
}

/* The record precedes the write, because even a failed write discloses the certificate. */
static void audit(const struct issuance *is, const struct x509_svid *svid, const char *denial)
{
	if (!call_audits(is->call))
		return;
	CALL_AUDIT_ITEM(is->call, svid != NULL ? CODE_OK : CODE_PERMISSION_DENIED, denial,
			KV("method", "SignPodCertificate"), KV("cluster", is->cluster->config->name),
			KV("pod", is->field[PCR_POD]), KV("node_name", is->field[PCR_NODE]),
			KV("spiffe_id", is->id.text), KV("serial_num", svid != NULL ? svid->serial : NULL),
			KV("expires_at", svid != NULL ? time_text(is, svid->not_after_s) : NULL));
	log_await_records(is->call->deadline_ms);
}

/* `more` has further members of the status. The resource version makes the patch conditional. */
static enum code write_status(struct issuance *is, const char *type, const char *reason, const char *message,
			      struct buf *more)
{
	struct kube_request request = {
		.method = "PATCH", .type = "application/merge-patch+json", .keep = true, .timeout_ms = KUBE_TIMEOUT_MS
	};
	OWN_BUF body = { 0 };
	struct call *call = is->call;
	enum code rc;
	int status;

	TRY(prepare_client(is));
	json_write(more, J_ARRAY("conditions", J_OBJECT(NULL, J_STR("type", type), J_STR("status", "True"),
							J_STR("reason", reason), J_STR("message", message),
							J_STR("lastTransitionTime", time_text(is, call_now_s(call))))));
	json_write_object(&body,
			  J_OBJECT("metadata", J_STR("uid", is->field[PCR_UID]),
				   J_STR("resourceVersion", is->field[PCR_VERSION])),
			  J_OBJECT("status", J_FROM(more)));
	request.path = request_path(is, "/", "/status");
	request.body = buf_span(&body);
	rc = kube_ask(is->asking.fetcher, is->asking.kube, &request, call->arena, NULL, &status, call->err);
	if (rc == CODE_OK)
		return CODE_OK;
	return err_wrap(call->err, status == STATUS_CONFLICT ? CODE_ABORTED : rc, "cannot write the request's status");
}

static enum code deny(struct issuance *is, const char *reason, const char *message)
{
	OWN_BUF status = { 0 };

	audit(is, NULL, message);
	return write_status(is, "Denied", reason, message, &status);
}

static enum code deliver(struct issuance *is, const struct signed_x509 *chain)
{
	const struct x509_svid *svid = &chain->svid;
	int64_t lifetime_s = svid->not_after_s - svid->not_before_s;
	int64_t refresh_at_s = svid->not_before_s + MIN(lifetime_s / 2, is->cluster->block->refresh_s);
	const char *pod = arena_printf(is->call->arena, "%s/%s/%s", is->cluster->config->name, is->field[PCR_NAMESPACE],
				       is->field[PCR_POD]);
	OWN_BUF pem = { 0 }, status = { 0 };

	if (lifetime_s < POD_CERTIFICATE_MIN_S)
		return err_set(is->call->err, CODE_UNAVAILABLE,
			       "the CA expires at %s, but Kubernetes requires certificates to last an hour; check the "
			       "CA and its upstream CA with `" NAME " ca list`",
			       time_text(is, svid->not_after_s));
	pem_write(&pem, "CERTIFICATE", svid->cert);
	for (size_t i = 0; i < chain->n_above; i++)
		pem_write(&pem, "CERTIFICATE", chain->above[i]);
	json_write(&status, J_STR("certificateChain", buf_text(&pem)),
		   J_STR("notBefore", time_text(is, svid->not_before_s)),
		   J_STR("beginRefreshAt", time_text(is, refresh_at_s)),
		   J_STR("notAfter", time_text(is, svid->not_after_s)));
	audit(is, svid, NULL);
	holders_note_signed(&(struct issuance_note){ "pod", pod, is->id.text, is->entry != NULL ? is->entry->id : NULL,
						     svid->cert, svid->not_after_s });
	return write_status(is, "Issued", "Issued", is->id.text, &status);
}

static enum code issue(struct issuance *is, struct span public_key)
{
	struct call *call = is->call;
	struct x509_request request = { .spiffe_id = is->id.text,
					.spki = public_key,
					.ttl_s = is->cluster->block->ttl_s,
					.unique_id = call->server->config->unique_id };
	OWN_STRUCT(keyring) keyring = NULL;
	struct signed_x509 chain;

	if (is->entry != NULL) {
		request.dns_names = is->entry->dns_names;
		request.n_dns_names = is->entry->n_dns_names;
		request.ttl_s = is->entry->x509_svid_ttl > 0 ? is->entry->x509_svid_ttl : request.ttl_s;
	}
	/* Kubernetes counts the backdating as lifetime. */
	request.ttl_s = MIN(request.ttl_s, MAX(is->request->max_lifetime_s, POD_CERTIFICATE_MIN_S) - X509_BACKDATE_S);
	TRY(call_keyring(call, &keyring));
	request.now_s = call_now_s(call);
	TRY(sign_x509(call->server, keyring, &request, call_sign_until_ms(call), call->arena, &chain, call->err));
	if (clock_mono_ms() - call->authorized_ms >= AUTH_AGAIN_MS) /* the node may have been banned meanwhile */
		TRY(check_state(is));
	return deliver(is, &chain);
}

enum code pod_request_answer(struct call *call, const struct signer_cluster *cluster, const struct pod_request *request)
{
	const struct kube_account account = { request->field[PCR_NAMESPACE], request->field[PCR_ACCOUNT] };
	struct issuance is = { call, cluster, request, request->field,
			       .asking = { .fetcher = call->api->fetcher, .arena = call->arena } };
	struct span public_key;
	struct kube_pod pod;

	if (!strings_have(&cluster->config->namespaces, account.namespace))
		return err_set(call->err, CODE_UNAUTHENTICATED,
			       "namespace %s is not listed in pod_certificates (Helm: podCertificates.namespaces)",
			       account.namespace);
	TRY(account_identity(call, &account, &is.id));
	is.version = cluster->apis[API_REQUESTS].version;
	TRY(find_public_key(&is));
	if (request->has_annotations)
		return deny(&is, "InvalidUnverifiedUserAnnotations",
			    "this signer accepts no annotations; remove userAnnotations from the volume");
	if (!read_public_key(&is, &public_key))
		return deny(&is, "UnsupportedKeyType", "this signer does not support the key; use keyType ECDSAP256");
	TRY(check_state(&is));
	TRY(prepare_client(&is));
	TRY(kube_get_pod(&is.asking, account.namespace, request->field[PCR_POD], &pod, call->err));
	if (pod.uid[0] == '\0')
		return err_set(call->err, CODE_UNAVAILABLE, "the API server's response is not a pod");
	if (!matches_pod(&is, &pod))
		return deny(&is, "PodMismatch", "the pod has another UID, service account or node than the request");
	return issue(&is, public_key);
}
