/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the current context of a kubeconfig, by the rules of client-go (tools/clientcmd). Where client-go rejects a
 * contradiction that has an obvious meaning, such as a repeated name, this reader warns and continues. */
#include "kube/kubeconfig_fields.h"

#include "base/file.h"
#include "base/file_access.h"
#include "base/job.h"
#include "base/text_file.h"
#include "base/url.h"
#include "base/yaml.h"
#include "kube/kube_pem.h"

#include <string.h>

enum { KUBECONFIG_MAX = 16 << 20, HEADERS_MAX = 256 };

static const struct field file_fields[] = {
	{ "apiVersion", FIELD_ANY },  { "kind", FIELD_ANY },       { "current-context", FIELD_TEXT },
	{ "contexts", FIELD_LIST },   { "clusters", FIELD_LIST },  { "users", FIELD_LIST },
	{ "preferences", FIELD_ANY }, { "extensions", FIELD_ANY }, { 0 },
};

/* Each request names its namespace, so the default namespace of a context never applies. */
static const struct field context_fields[] = {
	{ "cluster", FIELD_TEXT },
	{ "user", FIELD_TEXT },
	{ "namespace", FIELD_ANY },
	{ "extensions", FIELD_ANY },
	{ 0 },
};

static const struct field cluster_fields[] = {
	{ "server", FIELD_TEXT },
	{ "tls-server-name", FIELD_TEXT },
	{ "insecure-skip-tls-verify", FIELD_BOOL },
	{ "certificate-authority", FIELD_TEXT },
	{ "certificate-authority-data", FIELD_TEXT },
	{ "proxy-url", FIELD_TEXT },
	{ "disable-compression", FIELD_BOOL },
	{ "extensions", FIELD_ANY },
	{ 0 },
};

static const struct field user_fields[] = {
	{ "client-certificate", FIELD_TEXT },
	{ "client-certificate-data", FIELD_TEXT },
	{ "client-key", FIELD_TEXT },
	{ "client-key-data", FIELD_TEXT },
	{ "token", FIELD_TEXT },
	{ "tokenFile", FIELD_TEXT },
	{ "username", FIELD_TEXT },
	{ "password", FIELD_TEXT },
	{ "as", FIELD_TEXT },
	{ "as-uid", FIELD_TEXT },
	{ "as-groups", FIELD_TEXTS },
	{ "as-user-extra", FIELD_MAPPING },
	{ "auth-provider", FIELD_MAPPING },
	{ "exec", FIELD_MAPPING },
	{ "extensions", FIELD_ANY },
	{ 0 },
};

/* --- shared by clusters and users --- */

/* Finds the `kind` ("user") in its list ("users") whose name is the member `key` of `from`. */
static enum code find_named(const struct section *file, const char *kind, const struct section *from, const char *key,
			    const struct field *fields, struct section *out)
{
	const struct json *list = section_get(file, arena_printf(file->arena, "%ss", kind)), *body = NULL;
	const char *name = section_text(from, key), *what = arena_printf(file->arena, "%s \"%s\"", kind, name);
	const struct json *named = NULL;
	const struct field item_fields[] = { { "name", FIELD_TEXT }, { kind, FIELD_MAPPING }, { 0 } };

	for (const struct json *at = list != NULL ? list->first : NULL; at != NULL; at = at->next) {
		const struct section item = section_within(file, at, what);
		const char *its_name = section_text(&item, "name");

		if (its_name == NULL || strcmp(its_name, name) != 0)
			continue;
		if (body != NULL) {
			section_warn(&item, "name", "%s is defined more than once; the first definition applies", what);
			break;
		}
		TRY(section_check(&item, item_fields));
		named = at;
		body = json_get(at, kind);
	}
	if (body == NULL && named != NULL) {
		*out = section_within(file, named, what);
		return section_fail(out, NULL, "%s lacks the key %s; check the indentation", what, kind);
	}
	if (body == NULL)
		return section_fail(from, key, "there is no %s", what);
	*out = section_within(file, body, what);
	return section_check(out, fields);
}

static enum code decode_data(const struct section *s, const char *key, struct span *out)
{
	const char *text = section_text(s, key);
	OWN_BUF packed = { 0 }, bytes = { 0 };

	if (strstr(text, "-----BEGIN ") != NULL) { /* the YAML tag !!binary has decoded it */
		*out = (struct span){ (const uint8_t *)text, strlen(text) };
		return CODE_OK;
	}
	if (strcmp(text, "DATA+OMITTED") == 0 || strcmp(text, "REDACTED") == 0)
		return section_fail(s, key,
				    "%s of %s is a placeholder; write the file with `kubectl config view --raw`", key,
				    s->what);
	for (const char *at = text; *at != '\0'; at++)
		if (strchr(" \t\r\n", *at) == NULL)
			buf_put(&packed, *at);
	if (buf_unbase64(&bytes, buf_text(&packed), packed.len, 0) == 0)
		return section_fail(s, key, "%s of %s is not valid base64", key, s->what);
	*out = (struct span){ arena_memdup(s->arena, buf_text(&bytes), bytes.len + 1), bytes.len };
	return CODE_OK;
}

/* Reads the member KEY-data, or else the file that KEY names. out->name is NULL if there is neither. */
static enum code read_data_or_file(const struct section *s, const char **key, struct kube_pem *out)
{
	const char *data_key = arena_printf(s->arena, "%s-data", *key), *file = section_text(s, *key);

	*out = (struct kube_pem){ 0 };
	if (section_text(s, data_key) != NULL) {
		if (file != NULL)
			section_warn(s, *key, "%s sets both %s and %s; %s applies", s->what, *key, data_key, data_key);
		out->name = *key = data_key;
		return decode_data(s, data_key, &out->text);
	}
	if (file == NULL)
		return CODE_OK;
	out->name = section_path(s, file);
	file_access_warn(out->name, strcmp(*key, "client-key") == 0 ? FILE_SECRET : FILE_TRUSTED);
	return file_read(out->name, s->arena, &out->text, s->err) == CODE_OK ? CODE_OK : section_wrap(s, *key);
}

static enum code add_header(const struct section *s, const char *key, const char *name, const char *value,
			    struct kube *out)
{
	if (!kube_fits_header(value))
		return section_fail(s, key, "%s of %s contains a control character", key, s->what);
	if (out->n_headers == HEADERS_MAX)
		return section_fail(s, key, "%s of %s has more than %d values", key, s->what, HEADERS_MAX);
	ARENA_PUSH(s->arena, out->headers, out->n_headers, arena_printf(s->arena, "%s: %s", name, value));
	return CODE_OK;
}

/* --- the cluster --- */

static bool has_port(const char *host)
{
	const char *colon = strrchr(host, ':');

	return colon != NULL && strchr(colon, ']') == NULL;
}

static enum code parse_url(const struct section *s, const char *key, const char *text, struct url *out)
{
	if (url_parse(text, s->arena, out, s->err) != CODE_OK) /* the error would quote a password */
		return strchr(text, '@') == NULL ? section_wrap(s, key)
						 : section_fail(s, key, "%s of %s is not a valid URL", key, s->what);
	return out->host[0] != '\0' ? CODE_OK : section_fail(s, key, "%s of %s is not a URL with a host", key, s->what);
}

static enum code read_server(const struct section *s, struct kube *out)
{
	const char *text = section_text(s, "server"), *name = section_text(s, "tls-server-name");
	struct url url;
	size_t len;

	if (text == NULL)
		return section_fail(s, NULL, "%s has no server", s->what);
	text = arena_printf(s->arena, "%s%.*s", strstr(text, "://") == NULL ? "https://" : "", (int)strcspn(text, "?#"),
			    text);
	TRY(parse_url(s, "server", text, &url));
	if (url.has_user || (strcmp(url.scheme, "https") != 0 && strcmp(url.scheme, "http") != 0))
		return section_fail(s, "server", "server of %s must be an https or http URL without user info",
				    s->what);
	if (name != NULL) { /* the URL gets the name that the certificate must have, and `dial` the real address */
		TRY(add_header(s, "server", "Host", url.host, out));
		out->tls.dial = url_address(&url, s->arena);
		url.host = arena_printf(s->arena, strchr(name, ':') != NULL && name[0] != '[' ? "[%s]%s" : "%s%s", name,
					has_port(url.host) ? strrchr(url.host, ':') : "");
		text = url_text(&url, s->arena);
		TRY(parse_url(s, "tls-server-name", text, &url));
	}
	for (len = strlen(text); text[len - 1] == '/'; len--)
		;
	out->server = arena_strndup(s->arena, text, len);
	return CODE_OK;
}

/* libcurl differs from Go in the default ports, and in which side of a SOCKS connection resolves the name. */
static enum code read_proxy(const struct section *s, struct kube *out)
{
	const char *text = section_text(s, "proxy-url"), *authority;
	struct url url;
	bool socks;

	if (text == NULL)
		return CODE_OK;
	if (strstr(text, "://") == NULL)
		return section_fail(s, "proxy-url", "proxy-url of %s must begin with http://, https:// or socks5://",
				    s->what);
	TRY(parse_url(s, "proxy-url", text, &url));
	socks = strcmp(url.scheme, "socks5") == 0;
	if (!socks && strcmp(url.scheme, "http") != 0 && strcmp(url.scheme, "https") != 0)
		return section_fail(s, "proxy-url", "proxy-url of %s must begin with http://, https:// or socks5://",
				    s->what);
	authority = strstr(text, "://") + strlen("://");
	out->proxy =
		arena_printf(s->arena, "%s://%.*s%s", socks ? "socks5h" : url.scheme, (int)strcspn(authority, "/?#"),
			     authority, has_port(url.host) || socks ? "" : strrchr(url_address(&url, s->arena), ':'));
	return CODE_OK;
}

/* Only a kubeconfig that is in use has a name in `kube`. */
static void watch_expiry(const struct section *s, const struct kube *kube, const char *owner, struct kube_pem *pem)
{
	pem->subject = kube->kubeconfig ? arena_printf(s->arena, "of the %s in %s", owner, kube->kubeconfig) : NULL;
	if (pem->subject != NULL && pem->name == NULL)
		job_forget(PROBLEM_CERTIFICATE, pem->subject);
}

static enum code read_cluster(const struct section *s, struct kube *out)
{
	const char *key = "certificate-authority";
	struct kube_pem roots;

	TRY(read_server(s, out));
	TRY(read_proxy(s, out));
	out->skips_verify = section_flag(s, "insecure-skip-tls-verify");
	out->skips_compression = section_flag(s, "disable-compression");
	TRY(read_data_or_file(s, &key, &roots));
	watch_expiry(s, out, "CA", &roots);
	if (roots.name == NULL)
		return CODE_OK;
	if (out->skips_verify) {
		section_warn(s, key, "%s sets insecure-skip-tls-verify, so the server is not verified against %s",
			     s->what, key);
		return CODE_OK;
	}
	return kube_pem_roots(&roots, s->arena, &out->tls, s->err) == CODE_OK ? CODE_OK : section_wrap(s, key);
}

/* --- the user --- */

/* As in client-go, tokenFile has precedence, and token applies while the file cannot be read. */
static enum code read_token(const struct section *s, struct kube *out)
{
	const char *file = section_text(s, "tokenFile"), *text = section_text(s, "token"), *token = NULL;

	if (file != NULL && text_file_read_token(section_path(s, file), s->arena, &token, s->err) != CODE_OK) {
		if (text == NULL)
			return section_wrap(s, "tokenFile");
		section_warn(s, "tokenFile", "tokenFile of %s: %s; token applies", s->what, s->err->text);
	}
	if (token == NULL && text != NULL) {
		text += strspn(text, " \t\r\n");
		token = arena_strndup(s->arena, text, strcspn(text, "\r\n")); /* YAML's "|" leaves a newline */
		if (strcmp(token, "REDACTED") == 0)
			return section_fail(
				s, "token",
				"token of %s is a placeholder; write the file with `kubectl config view --raw`",
				s->what);
	}
	if (token == NULL)
		return CODE_OK;
	if (!kube_fits_header(token))
		return section_fail(s, "token", "the token of %s contains a control character", s->what);
	out->authorization = arena_printf(s->arena, "Bearer %s", token);
	return CODE_OK;
}

static enum code read_password(const struct section *s, struct kube *out)
{
	const char *name = section_text(s, "username"), *password = section_text(s, "password"), *pair;
	OWN_BUF value = { 0 };

	if (name == NULL) {
		if (password != NULL)
			section_warn(s, "password", "%s has a password but no username", s->what);
		return CODE_OK;
	}
	if (out->authorization != NULL)
		return section_fail(s, "username", "%s has both a token and a username; remove one of them", s->what);
	pair = arena_printf(s->arena, "%s:%s", name, password != NULL ? password : "");
	buf_puts(&value, "Basic ");
	buf_base64(&value, pair, strlen(pair), 0);
	out->authorization = arena_strdup(s->arena, buf_text(&value));
	return CODE_OK;
}

static enum code read_certificate(const struct section *s, struct kube *out)
{
	const char *cert_key = "client-certificate", *key_key = "client-key";
	struct kube_pem cert, key;

	TRY(read_data_or_file(s, &cert_key, &cert));
	watch_expiry(s, out, "user", &cert);
	TRY(read_data_or_file(s, &key_key, &key));
	if ((cert.name == NULL) != (key.name == NULL))
		return section_fail(s, NULL, "%s must set client-certificate and client-key together", s->what);
	if (cert.name == NULL || kube_pem_pair(&cert, &key, s->arena, &out->tls, s->err) == CODE_OK)
		return CODE_OK;
	return section_fail(s, cert_key, "%s: %s", s->what, s->err->text);
}

static enum code read_extra(const struct section *user, struct kube *out)
{
	const struct section extra = section_within(user, section_get(user, "as-user-extra"),
						    arena_printf(user->arena, "as-user-extra of %s", user->what));

	if (extra.json->n > HEADERS_MAX)
		return section_fail(&extra, NULL, "%s has more than %d values", extra.what, HEADERS_MAX);
	for (const struct json *member = extra.json->first; member != NULL; member = member->next) {
		OWN_BUF name = { 0 };

		if (json_get(extra.json, member->name) != member || member->kind == JSON_NULL)
			continue;
		buf_puts(&name, "Impersonate-Extra-");
		url_escape(&name, member->name, "");
		if (member->kind != JSON_ARRAY)
			return section_fail(&extra, member->name, "each value in %s must be a list of strings",
					    extra.what);
		for (const struct json *item = member->first; item != NULL; item = item->next) {
			if (item->text == NULL)
				return section_fail(&extra, member->name, "each value in %s must be a list of strings",
						    extra.what);
			TRY(add_header(user, "as-user-extra", buf_text(&name), item->text, out));
		}
	}
	return CODE_OK;
}

static enum code read_impersonation(const struct section *s, struct kube *out)
{
	const char *name = section_text(s, "as"), *uid = section_text(s, "as-uid");
	const struct json *groups = section_get(s, "as-groups"), *extra = section_get(s, "as-user-extra");

	if (name == NULL && (uid != NULL || groups != NULL || extra != NULL))
		return section_fail(s, NULL, "%s sets as-uid, as-groups or as-user-extra without as", s->what);
	if (name != NULL)
		TRY(add_header(s, "as", "Impersonate-User", name, out));
	if (uid != NULL)
		TRY(add_header(s, "as-uid", "Impersonate-Uid", uid, out));
	for (const struct json *group = groups != NULL ? groups->first : NULL; group != NULL; group = group->next)
		TRY(add_header(s, "as-groups", "Impersonate-Group", group->text, out));
	return extra != NULL ? read_extra(s, out) : CODE_OK;
}

static enum code refuse_auth_provider(const struct section *s)
{
	const char *name = json_text_of(section_get(s, "auth-provider"), "name");
	const char *program = strcmp(name, "gcp") == 0 ? "gke-gcloud-auth-plugin" : "kubelogin";

	return section_fail(
		s, "auth-provider",
		"auth-provider \"%s\" of %s is not supported; use a token, a client certificate, or an exec "
		"plugin such as %s",
		name, s->what, program);
}

static enum code read_user(const struct section *s, const struct section *cluster, struct kube *out)
{
	if (section_get(s, "auth-provider") != NULL)
		return refuse_auth_provider(s);
	TRY(read_token(s, out));
	TRY(read_password(s, out));
	TRY(read_certificate(s, out));
	TRY(read_impersonation(s, out));
	if (section_get(s, "exec") == NULL)
		return CODE_OK;
	if (out->authorization == NULL && out->tls.cert.len == 0)
		return kubeconfig_read_exec(s, cluster, out->tls.roots, &out->exec);
	section_warn(s, "exec", "exec of %s does not run, because the user has other credentials", s->what);
	return CODE_OK;
}

/* --- the file --- */

static enum code read_file(struct section *file)
{
	struct span text;
	bool more;

	if (text_file_read_secret(file->path, KUBECONFIG_MAX, file->arena, &text, file->err) != CODE_OK)
		return err_wrap(file->err, CODE_INVALID_ARGUMENT, "kubeconfig");
	if (yaml_parse((const char *)text.data, text.len, file->arena, &file->json, &more, file->err) != CODE_OK)
		return err_wrap(file->err, CODE_INVALID_ARGUMENT, "kubeconfig %s", file->path);
	if (file->json->kind == JSON_STRING)
		return section_fail(file, NULL,
				    "the file has text instead of YAML keys; if it comes from a Secret, decode it with "
				    "`base64 -d`");
	if (more)
		section_warn(file, NULL,
			     "only the first YAML document applies; merge the documents with `kubectl config view "
			     "--flatten`");
	return section_check(file, file_fields);
}

enum code kubeconfig_load(const char *path, struct arena *arena, struct kube *out, struct err *err)
{
	struct section file = { .path = path, .arena = arena, .err = err, .what = "the file" }, context, cluster, user;

	TRY(read_file(&file));
	if (section_text(&file, "current-context") == NULL)
		return section_fail(&file, "current-context",
				    "current-context is not set; run `kubectl config use-context NAME`");
	TRY(find_named(&file, "context", &file, "current-context", context_fields, &context));
	if (section_text(&context, "cluster") == NULL)
		return section_fail(&context, NULL, "%s does not specify a cluster", context.what);
	TRY(find_named(&file, "cluster", &context, "cluster", cluster_fields, &cluster));
	TRY(read_cluster(&cluster, out));
	if (section_text(&context, "user") == NULL)
		return CODE_OK;
	TRY(find_named(&file, "user", &context, "user", user_fields, &user));
	return read_user(&user, &cluster, out);
}
