/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/attest/kubelet.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/text_file.h"
#include "net/http_client.h"
#include "net/roots.h"
#include "net/webcert.h"

#include <string.h>

enum { ANSWER_MS = 10 * 1000, WARN_MS = 10 * 1000, LIST_MAX = 128 << 20 };

struct kubelet {
	const struct kubelet_access *access;
	struct task_conn_tls tls;
	char *token;
	int64_t reload_at_ms, warned_ms;
};

/* --- credentials: one that cannot be read anew stays as it was --- */

static enum code load_roots(struct kubelet *kubelet, struct arena *arena, struct err *err)
{
	OWN_CERTS certs = { 0 };
	struct span text;

	TRY(text_file_read(kubelet->access->ca_path, TEXT_FILE_MAX, arena, &text, err));
	TRY(certs_read(text, kubelet->access->ca_path, &certs, err)); /* which says what is wrong */
	X509_STORE_free(kubelet->tls.roots);
	kubelet->tls.roots = roots_read(text);
	return CODE_OK;
}

static enum code load_token(struct kubelet *kubelet, struct arena *arena, struct err *err)
{
	const char *token;

	TRY(text_file_read_token(kubelet->access->token_path, arena, &token, err));
	free(kubelet->token);
	kubelet->token = xstrdup(token);
	return CODE_OK;
}

static enum code load_pair(struct kubelet *kubelet, struct err *err)
{
	struct identity *identity;

	TRY(webcert_read(kubelet->access->certificate_path, kubelet->access->key_path, &identity, err));
	identity_unref(kubelet->tls.identity);
	kubelet->tls.identity = identity;
	return CODE_OK;
}

static enum code load(struct kubelet *kubelet, struct err *err)
{
	const struct kubelet_access *access = kubelet->access;
	OWN_STRUCT(arena) arena = arena_new();

	if (access->token_path != NULL && load_token(kubelet, arena, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load token (token_path)");
	if (access->key_path != NULL && load_pair(kubelet, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load keypair (certificate_path, private_key_path)");
	if (access->ca_path != NULL && load_roots(kubelet, arena, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "unable to load kubelet CA (kubelet_ca_path)");
	kubelet->reload_at_ms = clock_mono_ms() + access->reload_ms;
	return CODE_OK;
}

void kubelet_close(struct kubelet *kubelet)
{
	X509_STORE_free(kubelet->tls.roots);
	identity_unref(kubelet->tls.identity);
	free(kubelet->token);
	free(kubelet);
}
OWNABLE_STRUCT(kubelet, kubelet_close)

enum code kubelet_open(const struct kubelet_access *access, struct kubelet **out, struct err *err)
{
	OWN_STRUCT(kubelet) kubelet = xmemdup(&(struct kubelet){ .access = access, .tls.name = access->node_name }, sizeof *kubelet);

	TRY(load(kubelet, err));
	*out = TAKE(kubelet);
	return CODE_OK;
}

/* --- its pods --- */

/* `status` is 0 if the kubelet has not responded. */
static const char *remedy_for(const struct kubelet_access *access, int status)
{
	if (status == 403)
		return " (the agent's service account needs the \"get\" permission on nodes/pods, or before "
		       "Kubernetes 1.33 on nodes/proxy)";
	if (status == 0 && access->node_name == NULL)
		return " (if the kubelet listens only on the node's address, put that address into MY_NODE_NAME)";
	return "";
}

enum code kubelet_list(struct kubelet *kubelet, struct conn_pool *pool, struct pod_list *list, struct err *err)
{
	const struct kubelet_access *access = kubelet->access;
	const char *host = access->node_name != NULL ? access->node_name : "127.0.0.1";
	struct http_client_request request = { .conn = { .pool = pool, .max = LIST_MAX }, .target = "/pods" };
	OWN_BUF address = { 0 };
	OWN_HTTP_CLIENT client = { 0 };
	struct io_reader body;

	if (clock_mono_ms() >= kubelet->reload_at_ms && load(kubelet, err) != CODE_OK &&
	    log_is_due(&kubelet->warned_ms, WARN_MS))
		log_warn("Unable to load kubelet client", KV("error", err->text));
	buf_printf(&address, strchr(host, ':') != NULL && host[0] != '[' ? "[%s]:%d" : "%s:%d", host, (int)access->port);
	request.host = request.conn.address = buf_text(&address);
	request.conn.deadline_ms = clock_mono_ms() + ANSWER_MS;
	request.tls = access->is_secure ? &kubelet->tls : NULL;
	request.token = kubelet->token;
	if (http_client_get(&client, &request, err) == CODE_OK && http_client_body(&client, &body, err) == CODE_OK &&
	    pod_list_read(list, body, err) == CODE_OK)
		return CODE_OK;
	kubelet->reload_at_ms = 0; /* newer files may be the remedy */
	return err_wrap(err, CODE_INTERNAL, "unable to list pods from the kubelet at %s%s", request.host,
			remedy_for(access, client.status));
}
