/* SPDX-License-Identifier: Apache-2.0 */
/* Nothing is kept between two calls; answers are small, and what they hold goes nowhere but to AWS. */
#include "publish/aws.h"

#include "base/clock.h"
#include "base/file.h"
#include "base/gojson.h"
#include "base/host_name.h"
#include "base/text_file.h"
#include "base/url.h"
#include "config/settings.h"
#include "preflight/service_environment.h"
#include "publish/aws_signature.h"

#include <stdlib.h>
#include <string.h>

enum {
	ANSWER_MAX = 64 << 10,
	SHOWN_MAX = 300,
	STS_MS = 10 * 1000,
	METADATA_MS = 2 * 1000, /* of this machine: it answers at once, or is not there */
};

#define SEARCH_ADVICE                                                                                                  \
	"AWS_PROFILE and ~/.aws are not read; to use a profile in a shell, run "                                       \
	"`eval \"$(aws configure export-credentials --format env)\"`; "                                                \
	"each line of " SETTINGS_ENVIRONMENT " must be NAME=VALUE, without `export`"

static const char *setting(const char *name) /* NULL: not set */
{
	const char *value = getenv(name);

	return value == NULL || value[0] == '\0' ? NULL : value;
}

static bool is_true(const char *value)
{
	return value != NULL && strcasecmp(value, "true") == 0;
}

/* A command in a shell lacks the service's environment, but must reach the same bucket as the server. */
static const char *service_setting(const char *name, struct arena *arena)
{
	return setting(name) ?: service_environment_get(name, arena);
}

enum code aws_endpoint(const char *variable, const char *configured, struct arena *arena, const char **out,
		       struct err *err)
{
	const char *const names[] = { variable, "AWS_ENDPOINT_URL" };

	*out = configured;
	if (configured != NULL)
		return CODE_OK;
	if (is_true(service_setting("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", arena)))
		return CODE_OK;
	for (size_t i = 0; i < sizeof names / sizeof *names && *out == NULL; i++) {
		*out = service_setting(names[i], arena);
		if (*out != NULL && !url_is_endpoint(*out)) /* the URL is not shown, because it can hold a password */
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"%s must be an http or https URL with a host, and without credentials or a query",
				names[i]);
	}
	return CODE_OK;
}

const char *aws_ignored_variables(struct arena *arena)
{
	static const char *const remedies[][2] = {
		{ "AWS_CA_BUNDLE", "use SSL_CERT_FILE, which replaces the system's root certificates" },
		{ "AWS_USE_FIPS_ENDPOINT", "put the FIPS URL into endpoint or AWS_ENDPOINT_URL_<SERVICE>" },
		{ "AWS_USE_DUALSTACK_ENDPOINT", "put the dual-stack URL into endpoint or AWS_ENDPOINT_URL_<SERVICE>" },
		{ "AWS_PROFILE", "use AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a role" },
	};
	const char *text = NULL;

	for (size_t i = 0; i < sizeof remedies / sizeof *remedies; i++) {
		const char *value = setting(remedies[i][0]);

		if (value != NULL && strcasecmp(value, "false") != 0)
			text = arena_printf(arena, "%s%s%s (%s)", text ?: "", text != NULL ? ", " : "", remedies[i][0],
					    remedies[i][1]);
	}
	return text;
}

const char *aws_domain(const char *region)
{
	static const char *const partitions[][2] = {
		{ "cn-", "amazonaws.com.cn" },   { "eusc-", "amazonaws.eu" },      { "us-iso-", "c2s.ic.gov" },
		{ "us-isob-", "sc2s.sgov.gov" }, { "us-isof-", "csp.hci.ic.gov" }, { "eu-isoe-", "cloud.adc-e.uk" },
	};

	for (size_t i = 0; i < sizeof partitions / sizeof partitions[0]; i++)
		if (strncmp(region, partitions[i][0], strlen(partitions[i][0])) == 0)
			return partitions[i][1];
	return "amazonaws.com";
}

const char *aws_xml_text(const char *xml, const char *name, struct arena *arena)
{
	const char *from = strstr(xml, arena_printf(arena, "<%s>", name)), *to;

	if (from == NULL)
		return NULL;
	from += strlen(name) + 2;
	to = strstr(from, arena_printf(arena, "</%s>", name));
	return to == NULL ? NULL : arena_strndup(arena, from, (size_t)(to - from));
}

/* STS says why in XML, the others in a line or two of their own. */
static enum code refused(const char *whom, int status, const char *text, struct arena *arena, struct err *err)
{
	const char *code = aws_xml_text(text, "Code", arena), *message = aws_xml_text(text, "Message", arena);

	if (code != NULL)
		return err_set(err, CODE_UNAVAILABLE, "%s returned status %d: %.64s: %.*s", whom, status, code,
			       SHOWN_MAX, message == NULL ? "" : message);
	return err_set(err, CODE_UNAVAILABLE, "%s returned status %d%s%.*s", whom, status,
		       text[0] == '\0' ? "" : ": ", SHOWN_MAX, text);
}

/* OK: status 200; its text lives in the arena. */
static enum code ask(struct fetcher *fetcher, const struct fetch_request *request, const char *whom,
		     struct arena *arena, const char **text, struct err *err)
{
	OWN_FETCH_ANSWER answer = { 0 };

	if (fetch(fetcher, request, &answer, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "%s", whom);
	if (answer.status != 200)
		return refused(whom, answer.status, buf_text(&answer.body), arena, err);
	*text = arena_strndup(arena, buf_text(&answer.body), answer.body.len);
	return CODE_OK;
}

/* --- a role by a web identity --- */

static enum code by_web_identity(struct fetcher *fetcher, const char *region, struct arena *arena,
				 struct aws_credentials *out, struct err *err)
{
	static const char *const headers[] = { "Content-Type: application/x-www-form-urlencoded" };
	const char *role = setting("AWS_ROLE_ARN"), *session = setting("AWS_ROLE_SESSION_NAME");
	const char *endpoint, *token, *text;
	struct fetch_request request = {
		.method = "POST", .headers = headers, .n_headers = 1, .max = ANSWER_MAX, .timeout_ms = STS_MS
	};
	OWN_BUF form = { 0 };

	if (role == NULL)
		return err_set(err, CODE_UNAVAILABLE, "AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not");
	TRY(aws_endpoint("AWS_ENDPOINT_URL_STS", NULL, arena, &endpoint, err));
	TRY(text_file_read_token(setting("AWS_WEB_IDENTITY_TOKEN_FILE"), arena, &token, err));
	buf_puts(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
	url_escape(&form, role, "");
	buf_puts(&form, "&RoleSessionName=");
	url_escape(&form, session != NULL ? session : NAME, "");
	buf_puts(&form, "&WebIdentityToken=");
	url_escape(&form, token, "");
	request.body = (struct span){ form.data, form.len };
	request.plain = endpoint != NULL;
	request.url =
		endpoint != NULL ? endpoint : arena_printf(arena, "https://sts.%s.%s/", region, aws_domain(region));
	TRY(ask(fetcher, &request, "STS (AWS_WEB_IDENTITY_TOKEN_FILE)", arena, &text, err));
	out->access_key_id = aws_xml_text(text, "AccessKeyId", arena);
	out->secret_access_key = aws_xml_text(text, "SecretAccessKey", arena);
	out->session_token = aws_xml_text(text, "SessionToken", arena);
	if (out->access_key_id == NULL || out->secret_access_key == NULL || out->session_token == NULL)
		return err_set(err, CODE_UNAVAILABLE, "the response from STS contains no credentials");
	return CODE_OK;
}

/* --- the container and the instance: both answer with the same document --- */

static const char *member(const struct json *doc, const char *name, struct arena *arena)
{
	const struct json *value = json_get(doc, name);

	return value == NULL || value->kind != JSON_STRING || value->len == 0 ? NULL : arena_strdup(arena, value->text);
}

static enum code read_document(const char *text, const char *whom, struct arena *arena, struct aws_credentials *out,
			       struct err *err)
{
	const struct json *doc;

	if (json_parse(text, strlen(text), arena, &doc, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "cannot parse the response from %s", whom);
	out->access_key_id = member(doc, "AccessKeyId", arena);
	out->secret_access_key = member(doc, "SecretAccessKey", arena);
	out->session_token = member(doc, "Token", arena);
	if (out->access_key_id == NULL || out->secret_access_key == NULL)
		return err_set(err, CODE_UNAVAILABLE, "the response from %s contains no credentials", whom);
	return CODE_OK;
}

/* Without TLS only to this machine and to the addresses that ECS and EKS answer at. */
static bool may_be_plain(const char *url)
{
	static const char *const hosts[] = { "169.254.170.2", "169.254.170.23", "fd00:ec2::23" };
	char host[HOST_NAME_MAX_BYTES];
	struct url parts;
	OWN_STRUCT(arena) arena = arena_new();

	if (url_parse(url, arena, &parts, NULL) != CODE_OK)
		return false;
	for (size_t i = 0; i < sizeof hosts / sizeof hosts[0]; i++)
		if (strcmp(host_canonical(parts.host, host), hosts[i]) == 0)
			return true;
	return host_is_loopback(parts.host);
}

static enum code by_container(struct fetcher *fetcher, struct arena *arena, struct aws_credentials *out,
			      struct err *err)
{
	const char *relative = setting("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
	const char *url = relative != NULL ? arena_printf(arena, "http://169.254.170.2%s", relative)
					   : setting("AWS_CONTAINER_CREDENTIALS_FULL_URI");
	const char *token = setting("AWS_CONTAINER_AUTHORIZATION_TOKEN"), *text, *header;
	const char *file = setting("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
	struct fetch_request request = {
		.url = url, .max = ANSWER_MAX, .timeout_ms = METADATA_MS, .direct = true, .plain = may_be_plain(url)
	};

	if (file != NULL)
		TRY(text_file_read_token(file, arena, &token, err));
	if (token != NULL) {
		header = arena_printf(arena, "Authorization: %s", token);
		request.headers = &header;
		request.n_headers = 1;
	}
	TRY(ask(fetcher, &request, "the container credentials endpoint", arena, &text, err));
	return read_document(text, "the container credentials endpoint", arena, out, err);
}

static enum code by_instance(struct fetcher *fetcher, struct arena *arena, struct aws_credentials *out, struct err *err)
{
	static const char whom[] = "the instance metadata service";
	static const char *const lifetime[] = { "X-aws-ec2-metadata-token-ttl-seconds: 60" };
	const char *base = setting("AWS_EC2_METADATA_SERVICE_ENDPOINT"), *text, *token;
	struct fetch_request request = { .method = "PUT",
					 .headers = lifetime,
					 .n_headers = 1,
					 .max = ANSWER_MAX,
					 .timeout_ms = METADATA_MS,
					 .direct = true,
					 .plain = true };

	if (base == NULL)
		base = "http://169.254.169.254";
	base = url_join(base, "", arena);
	request.url = arena_printf(arena, "%s/latest/api/token", base);
	/* The token gets no further than the instance's hop limit says. SDKs then go on with version 1 of the service,
	 * which gives credentials to whoever can make a server fetch a URL: not done here. */
	if (ask(fetcher, &request, whom, arena, &text, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE,
				"cannot get an IMDSv2 token (in a container on EC2, set the instance's "
				"HttpPutResponseHopLimit to 2)");
	token = arena_printf(arena, "X-aws-ec2-metadata-token: %s", text);
	request.method = NULL;
	request.headers = &token;
	request.url = arena_printf(arena, "%s/latest/meta-data/iam/security-credentials/", base);
	TRY(ask(fetcher, &request, whom, arena, &text, err));
	request.url = arena_printf(arena, "%s%.*s", request.url, (int)strcspn(text, "\r\n"), text);
	TRY(ask(fetcher, &request, whom, arena, &text, err));
	return read_document(text, whom, arena, out, err);
}

/* systemd reads this file only when the service starts, and only for the service. */
static bool by_service_file(struct arena *arena, struct aws_credentials *out)
{
	*out = (struct aws_credentials){ service_environment_get("AWS_ACCESS_KEY_ID", arena),
					 service_environment_get("AWS_SECRET_ACCESS_KEY", arena),
					 service_environment_get("AWS_SESSION_TOKEN", arena) };
	return out->access_key_id != NULL && out->secret_access_key != NULL;
}

enum code aws_credentials(struct fetcher *fetcher, const struct aws_credentials *fixed, const char *region,
			  struct arena *arena, struct aws_credentials *out, struct err *err)
{
	if (fixed != NULL) {
		*out = *fixed;
		return CODE_OK;
	}
	*out = (struct aws_credentials){ setting("AWS_ACCESS_KEY_ID"), setting("AWS_SECRET_ACCESS_KEY"),
					 setting("AWS_SESSION_TOKEN") };
	if (out->access_key_id != NULL && out->secret_access_key != NULL)
		return CODE_OK;
	if (setting("AWS_WEB_IDENTITY_TOKEN_FILE") != NULL)
		return by_web_identity(fetcher, region, arena, out, err);
	if (setting("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != NULL ||
	    setting("AWS_CONTAINER_CREDENTIALS_FULL_URI") != NULL)
		return by_container(fetcher, arena, out, err);
	if (by_service_file(arena, out))
		return CODE_OK;
	if (is_true(setting("AWS_EC2_METADATA_DISABLED")))
		return err_set(err, CODE_UNAVAILABLE,
			       "no AWS credentials found in the configuration or the environment (" SEARCH_ADVICE ")");
	if (by_instance(fetcher, arena, out, err) != CODE_OK)
		return err_wrap(
			err, CODE_UNAVAILABLE,
			"no AWS credentials found in the configuration, the environment or the instance metadata "
			"(" SEARCH_ADVICE ")");
	return CODE_OK;
}

enum code aws_fetch(struct fetcher *fetcher, const struct aws_credentials *fixed, const char *region,
		    const char *service, const struct fetch_request *request, struct fetch_answer *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct fetch_request signed_one = *request;
	struct aws_credentials who;

	TRY(aws_credentials(fetcher, fixed, region, arena, &who, err));
	TRY(aws_sign(&signed_one, &who, region, service, clock_wall_s(), arena, err));
	return fetch(fetcher, &signed_one, out, err);
}
