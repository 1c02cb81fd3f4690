/* SPDX-License-Identifier: Apache-2.0 */
#include "client/workload.h"

enum code workload_ask(struct client *client, struct err *err)
{
	const Pb__WorkloadX509SVIDRequest request = PB__WORKLOAD_X509_SVIDREQUEST__INIT;

	client_metadata(client, "workload.spiffe.io", "true");
	TRY(client_stream(client, "/SpiffeWorkloadAPI/FetchX509SVID", err));
	TRY(client_send(client, &request, err));
	return client_send_end(client, err);
}

static enum code first_answer(struct client *client, struct arena *arena, Pb__WorkloadX509SVIDResponse **out,
			      struct err *err)
{
	void *answer = NULL;
	enum code rc = workload_ask(client, err);

	if (rc == CODE_OK)
		rc = client_recv(client, &pb__workload_x509_svidresponse__descriptor, arena, &answer, err);
	client_stream_end(client);
	TRY(rc);
	*out = answer;
	if (answer == NULL || (*out)->n_svids == 0)
		return err_set(err, CODE_UNAVAILABLE, "the agent returned no X509-SVID for this process");
	return CODE_OK;
}

enum code workload_fetch(const char *socket, int64_t timeout_ms, struct own_svid **out, struct err *err)
{
	const struct client_options options = { .unix_path = socket, .connect_timeout_ms = timeout_ms };
	OWN_STRUCT(arena) arena = arena_new();
	OWN_STRUCT(client) client = NULL;
	Pb__WorkloadX509SVIDResponse *answer;
	enum code rc = client_open(&options, &client, err);

	if (rc == CODE_OK) {
		client_timeout(client, timeout_ms);
		rc = first_answer(client, arena, &answer, err);
	}
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot fetch an X509-SVID from the Workload API at \"%s\"", socket);
	rc = workload_svid(answer->svids[0], NULL, out, err);
	workload_wipe(answer);
	if (rc != CODE_OK)
		return err_wrap(err, rc, "cannot use the X509-SVID '%s' from the Workload API at \"%s\"",
				answer->svids[0]->spiffe_id, socket);
	return CODE_OK;
}
