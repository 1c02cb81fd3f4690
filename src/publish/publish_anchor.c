/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "aws_rolesanywhere_trustanchor": the X.509 authorities as the source of a trust anchor of IAM Roles
 * Anywhere. */
#include "base/gojson.h"
#include "base/json_writer.h"
#include "base/url.h"
#include "config/plugin.h"
#include "publish/aws.h"
#include "publish/publish.h"

#include <string.h>

enum { PUT_MS = 30 * 1000, ANSWER_MAX = 64 << 10, SHOWN_MAX = 256, PEM_MAX = 8000 /* SPIRE's limit */ };

struct anchor {
	const char *region, *id;
	const char *access_key_id, *secret_access_key; /* NULL: both are looked for elsewhere (publish/aws.h) */
};

static const struct option options[] = {
	OPT(STRING, anchor, region, "region", NULL, "AWS region of the trust anchor. Required"),
	OPT(STRING, anchor, id, "trust_anchor_id", NULL, "ID or ARN of an existing trust anchor. Required"),
	OPT(STRING, anchor, access_key_id, "access_key_id", NULL,
	    "AWS access key ID. Default: the credentials from the environment or the instance metadata"),
	OPT(STRING, anchor, secret_access_key, "secret_access_key", NULL, "AWS secret access key for `access_key_id`"),
	END,
};

static const char *message_of(const char *text, struct arena *arena)
{
	const struct json *doc, *message = NULL;

	if (json_parse(text, strlen(text), arena, &doc, NULL) == CODE_OK)
		message = json_find(doc, "message");
	return message != NULL && message->kind == JSON_STRING ? message->text : text;
}

static enum code put(struct publish_attempt *attempt, const void *at, struct err *err)
{
	static const char *const headers[] = { "Content-Type: application/json" };
	struct arena *arena = attempt->arena;
	const struct span document = attempt->document;
	const struct anchor *anchor = at;
	const struct aws_credentials fixed = { anchor->access_key_id, anchor->secret_access_key, NULL };
	const char *pem = arena_strndup(arena, (const char *)document.data, document.len);
	const char *slash = strrchr(anchor->id, '/'); /* of an ARN, whose last part is the id */
	const char *endpoint;
	struct fetch_request request = {
		.method = "PATCH", .headers = headers, .n_headers = 1, .max = ANSWER_MAX, .timeout_ms = PUT_MS
	};
	OWN_FETCH_ANSWER answer = { 0 };
	OWN_BUF body = { 0 };

	if (document.len > PEM_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "bundle too large: %zu characters; a trust anchor accepts at most %d characters and two "
			       "CAs; use an UpstreamAuthority so that all servers share one root CA",
			       document.len, PEM_MAX);
	TRY(aws_endpoint("AWS_ENDPOINT_URL_ROLESANYWHERE", NULL, arena, &endpoint, err));
	TRY(publish_confirm(attempt, err));
	json_write_object(&body, J_OBJECT("source", J_STR("sourceType", "CERTIFICATE_BUNDLE"),
					  J_OBJECT("sourceData", J_STR("x509CertificateData", pem))));
	request.body = (struct span){ body.data, body.len };
	request.plain = endpoint != NULL;
	if (endpoint == NULL)
		endpoint =
			arena_printf(arena, "https://rolesanywhere.%s.%s", anchor->region, aws_domain(anchor->region));
	request.url = url_join(endpoint, arena_printf(arena, "/trustanchor/%s", slash == NULL ? anchor->id : slash + 1),
			       arena);
	if (aws_fetch(attempt->fetcher, anchor->access_key_id == NULL ? NULL : &fixed, anchor->region, "rolesanywhere",
		      &request, &answer, err) != CODE_OK)
		return err_wrap(err, err->code, "failed to update trust anchor");
	if (answer.status < 200 || answer.status > 299)
		return err_set(err, CODE_INTERNAL, "failed to update trust anchor: status %d: %.*s", answer.status,
			       SHOWN_MAX, message_of(buf_text(&answer.body), arena));
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	const struct anchor *anchor = data;

	if (anchor->region == NULL)
		return publish_lacks("region", err);
	if (anchor->id == NULL)
		return publish_lacks("trust anchor id", err);
	if ((anchor->access_key_id == NULL) != (anchor->secret_access_key == NULL))
		return WRONG(err, "access_key_id and secret_access_key must be set together");
	publish_add(c, &(struct publish_place){ .plugin = "aws_rolesanywhere_trustanchor",
						.put = put,
						.at = anchor,
						.uses_aws = true,
						.format = PUBLISH_PEM });
	return CODE_OK;
}

PLUGIN(publish_anchor) = {
	.type = "BundlePublisher",
	.name = "aws_rolesanywhere_trustanchor",
	.keys = { .size = sizeof(struct anchor), .options = options },
	.check = check,
};
