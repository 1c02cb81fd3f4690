/* SPDX-License-Identifier: Apache-2.0 */
/* The certificate files of the bundle endpoint and the metrics endpoint. */
#include "preflight/certificates.h"

#include "ca/chain.h"
#include "net/webcert.h"

enum code preflight_key_pair(struct preflight *preflight, const char *purpose, const char *cert, const char *key,
			     struct err *err)
{
	struct webcert *webcert;
	enum code rc;

	if (preflight_is_hidden(preflight, cert) || preflight_is_hidden(preflight, key))
		return CODE_OK;
	rc = webcert_open(purpose, NULL, cert, key, &webcert, err);
	webcert_free(webcert);
	return rc;
}

enum code preflight_metrics_files(struct preflight *preflight, struct err *err)
{
	const struct config_metrics_tls *tls = &preflight->config->metrics_tls;
	OWN_CERTS cas = { 0 };

	if (!preflight->config->prometheus_enabled || !tls->enabled)
		return CODE_OK;
	if (tls->client_ca_file != NULL && !preflight_is_hidden(preflight, tls->client_ca_file))
		TRY(certs_load(tls->client_ca_file, &cas, err));
	if (tls->own_svid)
		return CODE_OK;
	return preflight_key_pair(preflight, "metrics exporter", tls->cert_file, tls->key_file, err);
}
