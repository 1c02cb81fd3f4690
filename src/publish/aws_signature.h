/* SPDX-License-Identifier: Apache-2.0 */
/* AWS Signature Version 4 (IAM User Guide, "Create a signed AWS API request").
 *
 * libcurl can also sign, but differently in each version. Version 8.14 signs an escaped "+" in a query as a space, so
 * S3 rejects requests with many of its own upload IDs and continuation tokens. */
#ifndef PUBLISH_AWS_SIGNATURE_H
#define PUBLISH_AWS_SIGNATURE_H

#include "publish/aws.h"

/* Replaces the request's headers by a list in the arena that also has the host, the time, the session token and the
 * signature. The URL's query must be in canonical form: escaped, sorted by name, and with "=" after each name. If the
 * header x-amz-content-sha256 is present, its value is taken as the digest of the body. */
enum code aws_sign(struct fetch_request *request, const struct aws_credentials *credentials, const char *region,
		   const char *service, int64_t now_s, struct arena *arena, struct err *err);

#endif
