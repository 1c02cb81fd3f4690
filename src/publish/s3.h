/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_S3_H
#define PUBLISH_S3_H

#include "publish/aws.h"

/* Signed requests to an S3 bucket, for BundlePublisher "aws_s3" and for backups. */

struct s3_bucket {
	const char *region, *name;
	const char *endpoint;                          /* an http or https URL; NULL: see aws_endpoint */
	const char *access_key_id, *secret_access_key; /* both NULL: see publish/aws.h */
};

/* The URL of an object, or of the bucket if `key` is "". */
const char *s3_url(const struct s3_bucket *bucket, const char *key, struct arena *arena);

/* A client reuses the credentials that it has found for a few minutes, or until S3 rejects a request. Only one task at
 * a time may use it. The bucket's strings and the fetcher must outlive it. */
struct s3_client;
struct s3_client *s3_client_new(const struct s3_bucket *bucket, struct fetcher *fetcher);
void s3_client_free(struct s3_client *client);
OWNABLE_STRUCT(s3_client, s3_client_free)

struct s3_request {
	const char *method; /* NULL: GET */
	const char *key;
	/* NULL, or the canonical form: escaped, sorted by name, and with "=" after each name. */
	const char *query;
	const char *header; /* NULL, or one more "Name: value" */
	const char *precondition; /* NULL, or an If-Match or If-None-Match header */
	struct span body;
	size_t max; /* bytes of the response */
	int64_t timeout_ms;
};

/* Sends the request once, like `fetch`: OK means that a response arrived, whatever its status. The signature covers the
 * SHA-256 of the body, so S3 rejects a body that changed on the way. A PUT also gets a Content-MD5 header. */
enum code s3_send(struct s3_client *client, const struct s3_request *request, struct fetch_answer *out,
		  struct err *err);

/* Describes an error response as "status 403: CODE: MESSAGE", and names the bucket's region if the configured one is
 * wrong. */
const char *s3_error_text(const struct s3_client *client, struct fetch_answer *answer, struct arena *arena);

#endif
