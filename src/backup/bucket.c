/* SPDX-License-Identifier: Apache-2.0 */
#include "backup/bucket.h"

#include "base/fault.h"
#include "base/gotext.h"
#include "base/rand.h"
#include "base/task.h"
#include "base/url.h"
#include "publish/s3.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
	ATTEMPTS = 3,
	RETRY_MS = 200,
	REQUEST_MS = 30 * 1000,
	TRANSFER_MS = 120 * 1000, /* for a full part, this needs 70 KiB/s */
	HURRY_MS = 5 * 1000,
	SMALL_BODY = 1 << 20,
	PAGES_MAX = 100 * 1000,
	TOKEN_MAX = 4096, /* for continuation tokens, upload IDs and ETags */
};

struct bucket {
	const struct config_backup_s3 *config;
	struct s3_client *client;
	bool hurry;
	uint64_t lost_requests;
};

struct bucket *bucket_new(const struct config_backup_s3 *config, struct fetcher *fetcher)
{
	const struct s3_bucket address = { config->region, config->bucket, config->endpoint, config->access_key_id,
					   config->secret_access_key };
	struct bucket *bucket = xcalloc(1, sizeof *bucket);

	bucket->config = config;
	bucket->client = s3_client_new(&address, fetcher);
	return bucket;
}

void bucket_free(struct bucket *bucket)
{
	if (bucket == NULL)
		return;
	s3_client_free(bucket->client);
	free(bucket);
}

const char *bucket_location(const struct config_backup_s3 *config, const char *key, struct arena *arena)
{
	return arena_printf(arena, "s3://%s/%s%s", config->bucket, config->prefix, key);
}

bool bucket_is_in_endpoint(const struct config_backup_s3 *config)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *subdomain = arena_printf(arena, "%s.s3", config->bucket);
	struct url url;

	if (config->endpoint == NULL || url_parse(config->endpoint, arena, &url, NULL) != CODE_OK)
		return false;
	return strstr(arena_printf(arena, "%s/", url.path), arena_printf(arena, "/%s/", config->bucket)) != NULL ||
	       strncmp(url.host, subdomain, strlen(subdomain)) == 0;
}

void bucket_set_hurry(struct bucket *bucket, bool hurry)
{
	bucket->hurry = hurry;
}

uint64_t bucket_lost_requests(const struct bucket *bucket)
{
	return bucket->lost_requests;
}

/* --- XML --- */

/* Decodes the entity at `text`, and returns its length. 0: it is no entity. */
static size_t put_entity(struct buf *out, const char *text)
{
	static const char *const named[][2] = {
		{ "&amp;", "&" }, { "&lt;", "<" }, { "&gt;", ">" }, { "&quot;", "\"" }, { "&apos;", "'" },
	};
	bool hex;
	const char *digits;
	char *end;
	unsigned long rune;

	for (size_t i = 0; i < sizeof named / sizeof named[0]; i++)
		if (strncmp(text, named[i][0], strlen(named[i][0])) == 0) {
			buf_puts(out, named[i][1]);
			return strlen(named[i][0]);
		}
	if (text[1] != '#')
		return 0;
	hex = text[2] == 'x';
	digits = text + (hex ? 3 : 2);
	if (hex_digit(digits[0]) < 0)
		return 0;
	rune = strtoul(digits, &end, hex ? 16 : 10);
	if (*end != ';' || rune == 0 || rune > 0x10ffff)
		return 0;
	go_put_rune(out, (uint32_t)rune);
	return (size_t)(end + 1 - text);
}

/* The unescaped text of the first element with that name, or NULL. */
static const char *xml_value(const char *xml, const char *name, struct arena *arena)
{
	const char *text = aws_xml_text(xml, name, arena);
	OWN_BUF value = { 0 };

	if (text == NULL)
		return NULL;
	while (*text != '\0') {
		size_t len = *text == '&' ? put_entity(&value, text) : 0;

		if (len == 0)
			buf_put(&value, (uint8_t)text[len++]);
		text += len;
	}
	return arena_strdup(arena, buf_text(&value));
}

/* The content of the next element with that name, or NULL. *xml then points past the element. */
static const char *xml_next(const char **xml, const char *name, struct arena *arena)
{
	const char *from = strstr(*xml, arena_printf(arena, "<%s>", name));
	const char *content = from == NULL ? NULL : aws_xml_text(from, name, arena);

	if (content != NULL)
		*xml = from + strlen("<></>") + 2 * strlen(name) + strlen(content);
	return content;
}

static bool is_token(const char *text)
{
	return text != NULL && text[0] != '\0' && strlen(text) <= TOKEN_MAX;
}

/* Reads a decimal number that is followed by `after`. */
static bool read_number(const char **text, char after, uint64_t *out)
{
	char *end;

	if (**text < '0' || **text > '9')
		return false;
	errno = 0;
	*out = strtoull(*text, &end, 10);
	*text = end + 1;
	return errno == 0 && *end == after;
}

/* --- requests --- */

struct operation {
	const char *verb, *key; /* for errors */
	const char *action;     /* the IAM action that it needs */
	bool on_bucket;         /* the request has no key in its path */
	bool is_long;           /* it may transfer a whole part */
	struct s3_request request;
};

static const char *escaped(const char *text, struct arena *arena)
{
	OWN_BUF out = { 0 };

	url_escape(&out, text, "");
	return arena_strdup(arena, buf_text(&out));
}

static enum code wrap_error(const struct bucket *bucket, const struct operation *op, enum code code, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();

	return err_wrap(err, code, "cannot %s %s", op->verb, bucket_location(bucket->config, op->key, arena));
}

static enum code bad_response(const struct bucket *bucket, const struct operation *op, const char *what,
			      struct err *err)
{
	err_set(err, CODE_UNAVAILABLE, "the response has no valid %s; check that s3.endpoint is an S3 service", what);
	return wrap_error(bucket, op, CODE_UNAVAILABLE, err);
}

static const char *remedy_for(const char *code, const char *action, struct arena *arena)
{
	static const char *const remedies[][2] = {
		{ "NoSuchBucket", " (create the bucket, or correct s3.bucket)" },
		{ "InvalidAccessKeyId", " (check the access key ID)" },
		{ "SignatureDoesNotMatch", " (check the secret access key and s3.region)" },
		{ "RequestTimeTooSkewed", " (correct this machine's clock)" },
		{ "NotImplemented", " (check that s3.endpoint is an S3 service)" },
		{ "MethodNotAllowed", " (check that s3.endpoint is an S3 service)" },
	};

	if (strcmp(code, "AccessDenied") == 0)
		return arena_printf(arena, " (the request needs the permission %s)", action);
	for (size_t i = 0; i < sizeof remedies / sizeof remedies[0]; i++)
		if (strcmp(code, remedies[i][0]) == 0)
			return remedies[i][1];
	return "";
}

/* UNAVAILABLE means that another attempt may succeed. */
static enum code check_response(const struct bucket *bucket, const struct operation *op, struct fetch_answer *answer,
				struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	int status = answer->status;
	/* CompleteMultipartUpload sends status 200 before it knows the result. */
	bool late_error = status == 200 && op->request.method != NULL && strstr(buf_text(&answer->body), "<Error");
	enum code rc = CODE_PERMISSION_DENIED;
	const char *code;
	char *text;

	if (status >= 200 && status <= 299 && !late_error)
		return CODE_OK;
	code = aws_xml_text(buf_text(&answer->body), "Code", arena);
	if (code == NULL)
		code = "";
	if (late_error || (status >= 500 && status != 501) || status == 429 || strcmp(code, "SlowDown") == 0 ||
	    strcmp(code, "RequestTimeout") == 0 || strcmp(code, "BadDigest") == 0 || strcmp(code, "ExpiredToken") == 0)
		rc = CODE_UNAVAILABLE;
	else if (strcmp(code, "NoSuchBucket") == 0)
		rc = CODE_FAILED_PRECONDITION;
	else if (status == 404)
		rc = CODE_NOT_FOUND;
	else if (status == 416)
		rc = CODE_OUT_OF_RANGE;
	text = arena_strdup(arena, s3_error_text(bucket->client, answer, arena));
	for (char *at = text; *at != '\0'; at++) /* the text may reach a terminal */
		if (*at < ' ' || *at > '~')
			*at = ' ';
	return err_set(err, rc, "%s%s", text, remedy_for(code, op->action, arena));
}

static enum code call(struct bucket *bucket, const struct operation *op, struct fetch_answer *answer, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct s3_request request = op->request;

	request.key = op->on_bucket ? "" : arena_printf(arena, "%s%s", bucket->config->prefix, op->key);
	request.max = BUCKET_PART_SIZE;
	request.timeout_ms = fault_number("backup.s3_timeout_ms", op->is_long ? TRANSFER_MS : REQUEST_MS);
	if (bucket->hurry && request.timeout_ms > HURRY_MS)
		request.timeout_ms = HURRY_MS;
	for (int attempt = 1;; attempt++) {
		enum code rc = s3_send(bucket->client, &request, answer, err);

		if (rc != CODE_OK || answer->status == 502 || answer->status == 504)
			bucket->lost_requests++;
		if (rc == CODE_OK)
			rc = check_response(bucket, op, answer, err);
		if (rc == CODE_OK)
			return CODE_OK;
		if (rc != CODE_UNAVAILABLE || attempt == ATTEMPTS || bucket->hurry ||
		    task_sleep((int64_t)(RETRY_MS * attempt * (1 + rand_unit()))) != CODE_OK)
			return wrap_error(bucket, op, rc, err);
	}
}

static struct operation put_operation(const char *key, struct span body)
{
	return (struct operation){ "write", key, "s3:PutObject", .is_long = body.len > SMALL_BODY,
				   .request = { .method = "PUT", .body = body } };
}

/* --- objects --- */

enum code bucket_put(struct bucket *bucket, const char *key, struct span body, struct err *err)
{
	const struct operation op = put_operation(key, body);
	OWN_FETCH_ANSWER answer = { 0 };

	return call(bucket, &op, &answer, err);
}

enum code bucket_delete(struct bucket *bucket, const char *key, struct err *err)
{
	const struct operation op = { "delete", key, "s3:DeleteObject", .request.method = "DELETE" };
	OWN_FETCH_ANSWER answer = { 0 };
	enum code rc = call(bucket, &op, &answer, err);

	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* Checks "bytes FIRST-LAST/SIZE" against the request and the body. */
static bool read_content_range(const char *text, uint64_t offset, size_t len, uint64_t *size)
{
	uint64_t first, last;

	if (text == NULL || strncmp(text, "bytes ", strlen("bytes ")) != 0)
		return false;
	text += strlen("bytes ");
	return read_number(&text, '-', &first) && read_number(&text, '/', &last) && read_number(&text, '\0', size) &&
	       first == offset && first <= last && last < *size && last - first + 1 == len;
}

enum code bucket_get(struct bucket *bucket, const char *key, uint64_t offset, size_t len, struct buf *out,
		     uint64_t *size, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct operation op = { "read", key, "s3:GetObject", .is_long = len > SMALL_BODY };
	OWN_FETCH_ANSWER answer = { 0 };
	enum code rc;

	buf_done(out);
	op.request.header = arena_printf(arena, "Range: bytes=%" PRIu64 "-%" PRIu64, offset, offset + len - 1);
	rc = call(bucket, &op, &answer, err);
	if (rc == CODE_OUT_OF_RANGE && offset == 0) { /* an empty object has no first byte */
		*size = 0;
		return CODE_OK;
	}
	TRY(rc);
	if (answer.status == 200 && offset == 0) /* a service may ignore the range and send the whole object */
		*size = answer.body.len;
	else if (!read_content_range(fetch_header(&answer, "Content-Range", arena), offset, answer.body.len, size))
		return bad_response(bucket, &op, "Content-Range", err);
	*out = answer.body;
	answer.body = (struct buf){ 0 };
	return CODE_OK;
}

/* --- listing --- */

enum code bucket_parse_page(const char *xml, const char *prefix, struct file_list *out, const char **token,
			    struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *truncated = aws_xml_text(xml, "IsTruncated", arena), *object;
	const char *next = xml_value(xml, "NextContinuationToken", arena);
	bool has_more = truncated != NULL && strcmp(truncated, "true") == 0;

	if (strstr(xml, "</ListBucketResult>") == NULL)
		return err_set(err, CODE_UNAVAILABLE,
			       "the response is not a list of objects; check that s3.endpoint is an S3 service");
	if (has_more && !is_token(next))
		return err_set(err, CODE_UNAVAILABLE,
			       "the list is incomplete and has no continuation token; the service must support "
			       "ListObjectsV2");
	while ((object = xml_next(&xml, "Contents", arena)) != NULL) {
		const char *key = xml_value(object, "Key", arena), *size = xml_value(object, "Size", arena);
		uint64_t len;

		if (key == NULL || size == NULL || !read_number(&size, '\0', &len))
			return err_set(err, CODE_UNAVAILABLE, "the list has an object without a valid key or size");
		if (strncmp(key, prefix, strlen(prefix)) == 0)
			TRY(file_list_add(out, key + strlen(prefix), len, err));
	}
	*token = has_more ? arena_strdup(out->arena, next) : NULL;
	return CODE_OK;
}

static const char *prefix_parameter(const struct bucket *bucket, const char *key, struct arena *arena)
{
	return arena_printf(arena, "prefix=%s",
			    escaped(arena_printf(arena, "%s%s", bucket->config->prefix, key), arena));
}

static enum code list_pages(struct bucket *bucket, const char *folder, struct file_list *out, struct err *err)
{
	struct operation op = { "list", folder, "s3:ListBucket", .on_bucket = true };
	const char *token = NULL;

	for (int page = 0; page < PAGES_MAX; page++) {
		OWN_STRUCT(arena) arena = arena_new();
		OWN_FETCH_ANSWER answer = { 0 };
		const char *previous = token;

		op.request.query = arena_printf(arena, "list-type=2&%s", prefix_parameter(bucket, folder, arena));
		if (token != NULL)
			op.request.query = arena_printf(arena, "continuation-token=%s&%s", escaped(token, arena),
							op.request.query);
		TRY(call(bucket, &op, &answer, err));
		if (bucket_parse_page(buf_text(&answer.body), bucket->config->prefix, out, &token, err) != CODE_OK)
			return wrap_error(bucket, &op, err->code, err);
		if (token == NULL)
			return CODE_OK;
		if (previous != NULL && strcmp(token, previous) == 0)
			break;
	}
	return bad_response(bucket, &op, "last page", err);
}

/* If the endpoint has the bucket's name, the service takes a listing for a request for an object, and does not find it.
 * All other requests succeed, with the bucket's name as a prefix. */
enum code bucket_list(struct bucket *bucket, const char *folder, struct file_list *out, struct err *err)
{
	enum code rc = list_pages(bucket, folder, out, err);

	if (rc == CODE_DEADLINE_EXCEEDED)
		return err_set(err, rc, "%s; check the service, and any proxy in front of it", err->text);
	if (rc == CODE_NOT_FOUND || (rc != CODE_OK && bucket_is_in_endpoint(bucket->config)))
		return err_set(err, rc, "%s; " BUCKET_ENDPOINT_ADVICE, err->text);
	return rc;
}

/* --- multipart uploads --- */

static enum code start_multipart(struct bucket *bucket, struct multipart *upload, struct err *err)
{
	const struct operation op = { "write", upload->key, "s3:PutObject",
				      .request = { .method = "POST", .query = "uploads=" } };
	OWN_FETCH_ANSWER answer = { 0 };
	const char *id;

	TRY(call(bucket, &op, &answer, err));
	id = xml_value(buf_text(&answer.body), "UploadId", upload->arena);
	if (!is_token(id))
		return bad_response(bucket, &op, "upload ID", err);
	upload->id = id;
	return CODE_OK;
}

static const char *id_parameter(const struct multipart *upload, struct arena *arena)
{
	return arena_printf(arena, "uploadId=%s", escaped(upload->id, arena));
}

enum code bucket_put_part(struct bucket *bucket, struct multipart *upload, struct span body, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct operation op = put_operation(upload->key, body);
	OWN_FETCH_ANSWER answer = { 0 };
	const char *etag;

	if (upload->n_parts == BUCKET_PARTS_MAX) {
		err_set(err, CODE_RESOURCE_EXHAUSTED, "S3 accepts at most %d parts", BUCKET_PARTS_MAX);
		return wrap_error(bucket, &op, CODE_RESOURCE_EXHAUSTED, err);
	}
	if (upload->id == NULL)
		TRY(start_multipart(bucket, upload, err));
	op.request.query = arena_printf(arena, "partNumber=%zu&%s", upload->n_parts + 1, id_parameter(upload, arena));
	TRY(call(bucket, &op, &answer, err));
	etag = fetch_header(&answer, "ETag", arena);
	if (!is_token(etag) || strpbrk(etag, "<>&") != NULL)
		return bad_response(bucket, &op, "ETag", err);
	ARENA_PUSH(upload->arena, upload->etags, upload->n_parts, arena_strdup(upload->arena, etag));
	return CODE_OK;
}

enum code bucket_complete(struct bucket *bucket, struct multipart *upload, struct err *err)
{
	struct operation op = { "write", upload->key, "s3:PutObject", .is_long = true,
				.request = { .method = "POST", .query = id_parameter(upload, upload->arena) } };
	OWN_FETCH_ANSWER answer = { 0 };
	OWN_BUF xml = { 0 };

	buf_puts(&xml, "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
	for (size_t i = 0; i < upload->n_parts; i++)
		buf_printf(&xml, "<Part><PartNumber>%zu</PartNumber><ETag>%s</ETag></Part>", i + 1, upload->etags[i]);
	buf_puts(&xml, "</CompleteMultipartUpload>");
	op.request.body = buf_span(&xml);
	TRY(call(bucket, &op, &answer, err));
	upload->id = NULL;
	return CODE_OK;
}

enum code bucket_abort(struct bucket *bucket, const struct multipart *upload, struct err *err)
{
	const struct operation op = { "abort the upload of", upload->key, "s3:AbortMultipartUpload",
				      .request = { .method = "DELETE", .query = id_parameter(upload, upload->arena) } };
	OWN_FETCH_ANSWER answer = { 0 };
	enum code rc = call(bucket, &op, &answer, err);

	return rc == CODE_NOT_FOUND ? CODE_OK : rc;
}

/* One page is enough, because a key has at most one upload for each attempt to start it. */
enum code bucket_abort_all(struct bucket *bucket, const char *key, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct operation op = { "list the unfinished uploads of", key, "s3:ListBucketMultipartUploads",
				.on_bucket = true };
	const char *full_key = arena_printf(arena, "%s%s", bucket->config->prefix, key), *xml, *element;
	OWN_FETCH_ANSWER answer = { 0 };

	op.request.query = arena_printf(arena, "%s&uploads=", prefix_parameter(bucket, key, arena));
	TRY(call(bucket, &op, &answer, err));
	xml = buf_text(&answer.body);
	while ((element = xml_next(&xml, "Upload", arena)) != NULL) {
		const struct multipart upload = { key, arena, xml_value(element, "UploadId", arena) };
		const char *its_key = xml_value(element, "Key", arena);

		if (is_token(upload.id) && its_key != NULL && strcmp(its_key, full_key) == 0)
			TRY(bucket_abort(bucket, &upload, err));
	}
	return CODE_OK;
}
