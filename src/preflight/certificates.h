/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PREFLIGHT_CERTIFICATES_H
#define PREFLIGHT_CERTIFICATES_H

#include "preflight/preflight.h"

/* Reads a certificate and its key as webcert_open does, unless one of the files is hidden. */
enum code preflight_key_pair(struct preflight *preflight, const char *purpose, const char *cert, const char *key,
			     struct err *err);

/* A step: reads the certificates and the key of telemetry.Prometheus.tls. */
enum code preflight_metrics_files(struct preflight *preflight, struct err *err);

#endif
