/* SPDX-License-Identifier: Apache-2.0 */
/* libcurl's multi interface on a loop: it says which sockets it waits for and when it wants to be called, we call it,
 * on the loop's own stack. A task that fetches adds a transfer, waits, and takes it out again, whether it has ended or
 * not: nothing of it is left when `fetch` returns. Streams: fetch_stream.c. */
#include "net/fetch_inside.h"

#include "base/arena.h"
#include "base/clock.h"
#include "base/host_name.h"
#include "base/offload.h"
#include "base/task.h"
#include "base/url.h"
#include "ca/leaf.h"
#include "net/dialing.h"
#include "net/http_body.h"
#include "net/libcurl.h"
#include "net/lookup.h"
#include "net/proxy.h"
#include "net/roots.h"
#include "net/tls_policy.h"

#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

enum { CONNECT_MS = 30 * 1000, KEPT_MAX = 64, LOOKUP_POLL_MS = 10 };

struct sock { /* of libcurl's, that it waits for */
	struct link link; /* in the fetcher's socks, until libuv is asked to close `poll` */
	uv_poll_t poll;
	curl_socket_t fd;
	int events; /* what libcurl waits for */
	struct fetcher *fetcher;
};

/* --- the loop --- */

void transfer_wake(struct transfer *t)
{
	if (!t->wait.done)
		wait_done(&t->wait);
}

static void finish_transfers(struct fetcher *f)
{
	CURLMsg *message;
	int left;

	while ((message = curl_multi_info_read(f->multi, &left)) != NULL) {
		struct transfer *t;

		if (message->msg != CURLMSG_DONE)
			continue;
		curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, (char **)&t);
		t->result = message->data.result;
		t->ended = true;
		transfer_wake(t);
	}
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
	struct sock *sock = poll->data;
	struct fetcher *f = sock->fetcher;
	int flags = 0, running;

	if (status < 0) {
		/* libcurl must meet the error in its own read or write. Only then does it deliver the data that arrived
		 * first, report the cause, and repeat a request whose kept connection was reset. */
		events = sock->events;
		uv_poll_start(poll, events, on_poll); /* libuv stops polling after an error */
	}
	if (events & UV_READABLE)
		flags |= CURL_CSELECT_IN;
	if (events & UV_WRITABLE)
		flags |= CURL_CSELECT_OUT;
	curl_multi_socket_action(f->multi, sock->fd, flags, &running); /* sock may be closing now */
	finish_transfers(f);
}

static void on_timer(uv_timer_t *timer)
{
	struct fetcher *f = timer->data;
	int running;

	curl_multi_socket_action(f->multi, CURL_SOCKET_TIMEOUT, 0, &running);
	finish_transfers(f);
}

static int want_timer(CURLM *multi __attribute__((unused)), long ms, void *arg)
{
	struct fetcher *f = arg;

	if (ms < 0)
		uv_timer_stop(&f->timer);
	else
		uv_timer_start(&f->timer, on_timer, (uint64_t)ms, 0);
	return 0;
}

static void sock_closed(uv_handle_t *handle)
{
	free(handle->data);
}

static int want_socket(CURL *easy __attribute__((unused)), curl_socket_t fd, int what, void *arg, void *known)
{
	struct fetcher *f = arg;
	struct sock *sock = known;
	int events = 0;

	if (what == CURL_POLL_REMOVE) {
		if (sock != NULL) {
			list_remove(&sock->link);
			uv_poll_stop(&sock->poll);
			uv_close((uv_handle_t *)&sock->poll, sock_closed);
			curl_multi_assign(f->multi, fd, NULL);
		}
		return 0;
	}
	if (sock == NULL) {
		sock = xcalloc(1, sizeof *sock);
		sock->fd = fd;
		sock->fetcher = f;
		if (uv_poll_init_socket(loop_uv(f->loop), &sock->poll, fd) != 0) {
			free(sock);
			return -1;
		}
		sock->poll.data = sock;
		list_push(&f->socks, &sock->link);
		curl_multi_assign(f->multi, fd, sock);
	}
	if (what & CURL_POLL_IN)
		events |= UV_READABLE;
	if (what & CURL_POLL_OUT)
		events |= UV_WRITABLE;
	sock->events = events;
	uv_poll_start(&sock->poll, events, on_poll);
	return 0;
}

struct fetcher *fetcher_new(struct loop *loop)
{
	struct fetcher *f = xcalloc(1, sizeof *f);

	f->loop = loop;
	f->roots = roots_new();
	list_init(&f->socks);
	uv_timer_init(loop_uv(loop), &f->timer);
	f->timer.data = f;
	return f;
}

static void load_libcurl(void *err)
{
	libcurl_load(err);
}

static bool has_own_roots(const struct fetch_request *request)
{
	return request->tls != NULL && request->tls->roots.len > 0;
}

enum code fetcher_ready(struct fetcher *f, const struct fetch_request *request, const struct url *url, struct err *err)
{
	struct err why = { 0 };

	if (strcmp(url->scheme, "https") == 0 && request->verify == NULL && !has_own_roots(request))
		roots_refresh(f->roots);
	if (f->multi == NULL)
		offload_wait(load_libcurl, &why);
	if (why.code != CODE_OK)
		return err_set(err, why.code, "%s", why.text);
	if (f->multi != NULL) /* another task may have made it meanwhile */
		return CODE_OK;
	f->multi = curl_multi_init();
	if (f->multi == NULL)
		out_of_memory(0);
	curl_multi_setopt(f->multi, CURLMOPT_SOCKETFUNCTION, want_socket);
	curl_multi_setopt(f->multi, CURLMOPT_SOCKETDATA, f);
	curl_multi_setopt(f->multi, CURLMOPT_TIMERFUNCTION, want_timer);
	curl_multi_setopt(f->multi, CURLMOPT_TIMERDATA, f);
	curl_multi_setopt(f->multi, CURLMOPT_MAXCONNECTS, (long)KEPT_MAX); /* else it goes by how many are under way */
	return CODE_OK;
}

void fetcher_free(struct fetcher *f)
{
	if (f == NULL)
		return;
	if (f->multi != NULL) {
		curl_multi_setopt(f->multi, CURLMOPT_SOCKETFUNCTION, NULL); /* the loop is gone */
		curl_multi_setopt(f->multi, CURLMOPT_TIMERFUNCTION, NULL);
		curl_multi_cleanup(f->multi);
	}
	LIST_FOR_SAFE (item, &f->socks) /* of connections that libcurl was closing in the background */
		free(LIST_ITEM(item, struct sock, link));
	roots_free(f->roots);
	free(f);
}

void fetch_answer_done(struct fetch_answer *answer)
{
	buf_done(&answer->body);
	buf_done(&answer->headers);
	free(answer->leaf_uri);
	answer->leaf_uri = NULL;
}

const char *fetch_header(const struct fetch_answer *answer, const char *name, struct arena *arena)
{
	struct http_head head;

	if (http_head_parse(buf_span(&answer->headers), arena, &head, NULL) != CODE_OK)
		return NULL;
	return http_head_field(&head, name);
}

int64_t fetch_retry_after_ms(const char *value, int64_t now_s)
{
	enum { YEAR_S = 365 * 24 * 3600 };
	struct tm tm = { 0 };
	char *end;
	int64_t wait_s;

	if (value == NULL)
		return -1;
	wait_s = strtoll(value, &end, 10);
	if (end == value) {
		if (strptime(value, "%a, %d %b %Y %H:%M:%S GMT", &tm) == NULL)
			return -1;
		wait_s = (int64_t)timegm(&tm) - now_s;
	}
	return wait_s <= 0 ? 0 : (wait_s < YEAR_S ? wait_s : YEAR_S) * 1000;
}

/* --- what libcurl asks of a transfer --- */

int transfer_status(const struct transfer *t)
{
	long status = 0;

	curl_easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
	return (int)status;
}

static size_t take_header(char *data, size_t size, size_t n, void *arg)
{
	struct transfer *t = arg;
	size_t len = size * n;

	if (len >= 5 && memcmp(data, "HTTP/", 5) == 0)
		t->answer->headers.len = 0; /* the one before was no last answer: 100 Continue, a proxy's */
	if (len > HTTP_RESPONSE_HEAD_MAX - t->answer->headers.len)
		return 0;
	buf_append(&t->answer->headers, data, len);
	if (t->stream != NULL && (data[0] == '\r' || data[0] == '\n') && transfer_status(t) >= 200) {
		t->begun = true;
		transfer_wake(t);
	}
	return len;
}

static size_t take_body(char *data, size_t size, size_t n, void *arg)
{
	struct transfer *t = arg;
	size_t len = size * n;

	if (len > t->request->max - t->answer->body.len)
		return 0;
	buf_append(&t->answer->body, data, len);
	return len;
}

static enum code check_chain(struct transfer *t, X509 *leaf, STACK_OF(X509) * chain)
{
	const struct fetch_tls *tls = t->request->tls;
	X509_STORE *own;
	enum code rc;

	if (!has_own_roots(t->request))
		return roots_verify(roots_current(t->fetcher->roots), leaf, chain, &t->refused);
	own = roots_read(tls->roots);
	rc = roots_verify(own, leaf, chain, &t->refused);
	X509_STORE_free(own);
	return rc;
}

/* The name in SNI is that of the peer, which can be a proxy. An IP address is not in SNI, and libcurl compares it. */
static const char *peer_name(X509_STORE_CTX *store)
{
	const SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());

	return SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
}

static int on_verify(X509_STORE_CTX *store, void *arg)
{
	struct transfer *t = arg;
	X509 *leaf = X509_STORE_CTX_get0_cert(store);
	OWN_STRUCT(arena) arena = arena_new();
	struct spiffe_id id;
	enum code rc;

	if (t->answer->leaf_uri == NULL && leaf_id(leaf, arena, &id, NULL) == CODE_OK)
		t->answer->leaf_uri = xstrdup(id.text);
	rc = t->request->verify != NULL
		     ? t->request->verify(t->request->ctx, leaf, X509_STORE_CTX_get0_untrusted(store), &t->refused)
		     : check_chain(t, leaf, X509_STORE_CTX_get0_untrusted(store));
	if (rc == CODE_OK && t->request->verify == NULL)
		rc = roots_verify_host(leaf, peer_name(store), &t->refused);
	ERR_clear_error();
	X509_STORE_CTX_set_error(store, rc == CODE_OK ? X509_V_OK : X509_V_ERR_CERT_REJECTED);
	return rc == CODE_OK;
}

/* libcurl makes a context for each connection, and another one for an HTTPS proxy. */
static CURLcode on_ssl_ctx(CURL *easy __attribute__((unused)), void *context, void *arg)
{
	struct transfer *t = arg;

	tls_harden(context);
	SSL_CTX_set_cert_verify_callback(context, on_verify, t);
	SSL_CTX_up_ref(context);
	t->contexts = xrealloc(t->contexts, (t->n_contexts + 1) * sizeof(SSL_CTX *));
	t->contexts[t->n_contexts++] = context;
	return CURLE_OK;
}

static int reject_certificate(X509_STORE_CTX *store, void *arg __attribute__((unused)))
{
	X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED);
	return 0;
}

/* A connection can outlive its transfer: it is kept for reuse, or libcurl 8.9 and later close it in the background and
 * still read from it. So its context must forget the transfer. All other callbacks end with the easy handle. */
static void detach_contexts(struct transfer *t)
{
	while (t->n_contexts > 0) {
		SSL_CTX *context = t->contexts[--t->n_contexts];

		SSL_CTX_set_cert_verify_callback(context, reject_certificate, NULL);
		SSL_CTX_free(context);
	}
	free(TAKE(t->contexts));
}

static void set_blob(struct transfer *t, CURLoption option, struct span bytes)
{
	struct curl_blob blob = { .data = (void *)(uintptr_t)bytes.data, .len = bytes.len, .flags = CURL_BLOB_COPY };

	if (bytes.len > 0)
		curl_easy_setopt(t->easy, option, &blob);
}

static void add_line(struct curl_slist **lines, const char *line)
{
	struct curl_slist *list = curl_slist_append(*lines, line);

	if (list == NULL)
		out_of_memory(0);
	*lines = list;
}

/* The connection that is there already; libcurl asks only where it has none of its own that would do. */
static curl_socket_t give_socket(void *arg, curlsocktype purpose __attribute__((unused)),
				 struct curl_sockaddr *address __attribute__((unused)))
{
	struct transfer *t = arg;
	int fd = t->fd;

	t->none_open = fd < 0;
	t->fd = -1;
	return fd;
}

static int say_connected(void *arg __attribute__((unused)), curl_socket_t fd __attribute__((unused)),
			 curlsocktype purpose __attribute__((unused)))
{
	return CURL_SOCKOPT_ALREADY_CONNECTED;
}

/* Where it connects to: by a proxy, or over our connection. For that libcurl wants an address that needs no look-up; it
 * does not use it. */
static void set_way(struct transfer *t)
{
	const struct fetch_tls *tls = t->request->tls;
	OWN_BUF place = { 0 };

	if (t->proxy != NULL) {
		curl_easy_setopt(t->easy, CURLOPT_PROXY, t->proxy);
		curl_easy_setopt(t->easy, CURLOPT_NOPROXY, "");
		if (tls == NULL || tls->dial == NULL)
			return;
		buf_printf(&place, "::%s", tls->dial);
	} else {
		curl_easy_setopt(t->easy, CURLOPT_NOPROXY, "*");
		curl_easy_setopt(t->easy, CURLOPT_OPENSOCKETFUNCTION, give_socket);
		curl_easy_setopt(t->easy, CURLOPT_OPENSOCKETDATA, t);
		curl_easy_setopt(t->easy, CURLOPT_SOCKOPTFUNCTION, say_connected);
		buf_puts(&place, "::127.0.0.1:");
	}
	add_line(&t->dial, buf_text(&place));
	curl_easy_setopt(t->easy, CURLOPT_CONNECT_TO, t->dial);
}

/* Method, body, headers and signature. */
static void set_request(struct transfer *t)
{
	const struct fetch_request *request = t->request;
	bool typed = false;

	for (size_t i = 0; i < request->n_headers; i++) {
		typed = typed || strncasecmp(request->headers[i], "Content-Type:", 13) == 0;
		add_line(&t->headers, request->headers[i]);
	}
	if (request->method != NULL && strcmp(request->method, "HEAD") == 0) {
		curl_easy_setopt(t->easy, CURLOPT_NOBODY, 1L);
	} else if (request->method != NULL) {
		curl_easy_setopt(t->easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.len);
		curl_easy_setopt(t->easy, CURLOPT_POSTFIELDS,
				 request->body.len > 0 ? (const char *)request->body.data : "");
		curl_easy_setopt(t->easy, CURLOPT_CUSTOMREQUEST, request->method);
		if (!typed)
			add_line(&t->headers, "Content-Type:"); /* libcurl would call it a form */
	}
	if (t->headers != NULL)
		curl_easy_setopt(t->easy, CURLOPT_HTTPHEADER, t->headers);
}

static int64_t connect_limit_ms(const struct fetch_request *request)
{
	return MIN(request->timeout_ms, request->connect_ms ?: CONNECT_MS);
}

static void set_options(struct transfer *t, const char *url)
{
	CURL *easy = t->easy;

	curl_easy_setopt(easy, CURLOPT_URL, url);
	curl_easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
	curl_easy_setopt(easy, CURLOPT_PRIVATE, t);
	curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, t->request->plain ? "https,http" : "https");
	curl_easy_setopt(easy, CURLOPT_DISALLOW_USERNAME_IN_URL, 1L);
	curl_easy_setopt(easy, CURLOPT_FOLLOWLOCATION, 0L);
	curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(easy, CURLOPT_QUICK_EXIT,
			 1L); /* a proxy's name that is being looked up does not hold the loop */
	curl_easy_setopt(easy, CURLOPT_USERAGENT, NAME "/" VERSION);
	curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, t->error);
	if (t->stream != NULL)
		curl_easy_setopt(easy, CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L); /* a proxy's yes is not the head of the answer */
	if (t->stream != NULL) /* asks for no compression, and makes libcurl undo one that comes anyway */
		curl_easy_setopt(easy, CURLOPT_ACCEPT_ENCODING, "identity");
	curl_easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS, (long)(t->request->connect_ms ?: CONNECT_MS));
	curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, t->stream == NULL ? take_body : fetch_take_lines);
	curl_easy_setopt(easy, CURLOPT_WRITEDATA, t);
	curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, take_header);
	curl_easy_setopt(easy, CURLOPT_HEADERDATA, t);
	/* Who answered once may not be who may answer now, unless the request says so. */
	curl_easy_setopt(easy, CURLOPT_FRESH_CONNECT, t->keeps && t->fd < 0 ? 0L : 1L);
	curl_easy_setopt(easy, CURLOPT_FORBID_REUSE, t->keeps ? 0L : 1L);
	if (t->keeps) /* one request at a time: one that hangs holds up no other */
		curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(easy, CURLOPT_SSL_SESSIONID_CACHE, 0L);
	curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
	curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, on_ssl_ctx);
	curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, t);
	curl_easy_setopt(easy, CURLOPT_SSL_VERIFYPEER, 1L);
	curl_easy_setopt(easy, CURLOPT_SSL_VERIFYHOST, t->request->verify == NULL ? 2L : 0L);
	curl_easy_setopt(easy, CURLOPT_CAINFO, NULL); /* on_verify knows the roots */
	curl_easy_setopt(easy, CURLOPT_CAPATH, NULL);
	curl_easy_setopt(easy, CURLOPT_PROXY_CAINFO, NULL); /* on_verify also checks an HTTPS proxy */
	curl_easy_setopt(easy, CURLOPT_PROXY_CAPATH, NULL);
	if (t->request->tls != NULL) {
		set_blob(t, CURLOPT_SSLCERT_BLOB, t->request->tls->cert);
		set_blob(t, CURLOPT_SSLKEY_BLOB, t->request->tls->key);
		if (t->keeps) /* not to be used, but to be compared: an open connection was made by the same roots */
			set_blob(t, CURLOPT_CAINFO_BLOB, t->request->tls->roots);
	}
	set_way(t);
	set_request(t);
}

/* --- how it went --- */

static enum code too_late(int64_t limit_ms, struct err *err)
{
	return err_set(err, CODE_DEADLINE_EXCEEDED, "the request timed out after %lld s", (long long)limit_ms / 1000);
}

enum code transfer_failed(struct transfer *t, struct err *err)
{
	const char *text = t->error[0] != '\0' ? t->error : curl_easy_strerror(t->result);
	struct fetch_answer *answer = t->answer;
	long number = 0;

	switch (t->result) {
	case CURLE_OPERATION_TIMEDOUT:
		return too_late(connect_limit_ms(t->request), err);
	case CURLE_COULDNT_CONNECT: /* to a proxy */
		curl_easy_getinfo(t->easy, CURLINFO_OS_ERRNO, &number);
		if (number == 0)
			break;
		return err_errno(err, CODE_UNAVAILABLE, (int)number, "proxyconnect tcp: connect", NULL);
	case CURLE_WRITE_ERROR:
	case CURLE_FILESIZE_EXCEEDED:
		return err_set(err, CODE_RESOURCE_EXHAUSTED, "the response is larger than %zu bytes", t->request->max);
	case CURLE_PEER_FAILED_VERIFICATION:
	case CURLE_SSL_CONNECT_ERROR:
		answer->unauthentic = t->result == CURLE_PEER_FAILED_VERIFICATION || t->refused.code != CODE_OK;
		if (t->refused.code != CODE_OK)
			return err_set(err, CODE_PERMISSION_DENIED, "%s", t->refused.text);
		return err_set(err, CODE_UNAVAILABLE, "tls: %s", text);
	default:
		break;
	}
	return err_set(err, CODE_UNAVAILABLE, "%s", text);
}

static void end_easy(struct fetcher *f, struct transfer *t)
{
	if (t->easy != NULL) {
		curl_multi_remove_handle(f->multi, t->easy);
		curl_easy_cleanup(t->easy);
	}
	detach_contexts(t);
	curl_slist_free_all(t->headers);
	curl_slist_free_all(t->dial);
	t->easy = NULL;
	t->headers = t->dial = NULL;
}

void transfer_end(struct fetcher *f, struct transfer *t)
{
	end_easy(f, t);
	if (t->fd >= 0)
		close(t->fd);
	free(t);
}

static enum code carry_out(struct fetcher *f, struct transfer *t, const char *text, struct err *err)
{
	enum code rc;

	end_easy(f, t);
	t->wait = (struct wait){ 0 };
	t->ended = false;
	t->result = CURLE_OK; /* there may have been a first try, with no connection open */
	t->easy = curl_easy_init();
	if (t->easy == NULL)
		out_of_memory(0);
	set_options(t, text);
	curl_multi_add_handle(f->multi, t->easy);
	/* Not CURLOPT_TIMEOUT_MS: libcurl 7.88 drops a timer that is due within 1 ms after another one. */
	rc = task_wait(&t->wait, t->end_ms);
	if (rc == CODE_DEADLINE_EXCEEDED)
		return too_late(t->request->timeout_ms, err);
	if (rc != CODE_OK)
		return err_set(err, rc, GIVEN_UP);
	return t->result == CURLE_OK || t->begun ? CODE_OK : transfer_failed(t, err); /* what has begun may be over: its lines come first */
}

enum code transfer_run(struct fetcher *f, struct transfer *t, const struct url *place, const char *text, struct err *err)
{
	struct ip_port peer;
	enum code rc;

	if (t->keeps || t->proxy != NULL) {
		rc = carry_out(f, t, text, err);
		if (!t->none_open)
			return rc;
	}
	rc = dialing_connect(place->host, connect_limit_ms(t->request), &t->fd, err);
	if (rc == CODE_DEADLINE_EXCEEDED)
		return too_late(connect_limit_ms(t->request), err);
	TRY(rc);
	ip_port_there(t->fd, &peer);
	if (t->answer->peer[0] == '\0')
		ip_port_text(&peer, t->answer->peer);
	return carry_out(f, t, text, err);
}

struct transfer *transfer_new(struct fetcher *f, const struct fetch_request *request, struct url *place, struct arena *arena,
				     struct fetch_answer *out)
{
	struct transfer *t = xcalloc(1, sizeof *t);

	if (request->tls != NULL && request->tls->dial != NULL)
		place->host = request->tls->dial;
	t->fetcher = f;
	t->request = request;
	t->answer = out;
	t->fd = -1;
	t->end_ms = clock_mono_ms() + request->timeout_ms;
	t->proxy = request->direct || request->proxy != NULL ? request->proxy : proxy_for(place, arena);
	t->keeps = request->keep && (request->tls == NULL || request->tls->dial == NULL);
	return t;
}

/* One request. *to is where a redirect leads, in the arena; NULL: nowhere. */
static enum code make(struct fetcher *f, const struct fetch_request *request, const char *text, const struct url *url,
		      struct arena *arena, struct fetch_answer *out, const char **to, struct err *err)
{
	struct url place = *url;
	struct transfer *t = transfer_new(f, request, &place, arena, out);
	char *location = NULL;
	struct http_head head;
	enum code rc;

	rc = transfer_run(f, t, &place, text, err);
	if (t->easy != NULL)
		curl_easy_getinfo(t->easy, CURLINFO_REDIRECT_URL, &location);
	out->status = t->easy == NULL ? 0 : transfer_status(t);
	*to = location == NULL ? NULL : arena_strdup(arena, location);
	transfer_end(f, t);
	TRY(rc);
	TRY(http_head_parse(buf_span(&out->headers), arena, &head, err));
	return http_body_decode(&head, &out->body, request->max, err);
}

enum code fetch_read_url(const char *text, bool plain, struct arena *arena, struct url *out, struct err *err)
{
	bool known;

	TRY(url_parse(text, arena, out, err));
	known = strcmp(out->scheme, "https") == 0 || (plain && strcmp(out->scheme, "http") == 0);
	if (!known || out->host[0] == '\0' || out->has_user)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "\"%s\" must be an %s URL with a host and without user info", text,
			       plain ? "http or https" : "https");
	out->host = url_address(out, arena);
	return CODE_OK;
}

/* What another place gets of a request: neither who we are nor where the first one is dialled. Who may answer stays. */
static struct fetch_request for_another(const struct fetch_request *request, struct fetch_tls *tls)
{
	struct fetch_request other = *request;

	other.headers = NULL;
	other.n_headers = 0;
	if (request->tls != NULL) {
		*tls = (struct fetch_tls){ .roots = request->tls->roots };
		other.tls = tls;
	}
	return other;
}

enum code fetch(struct fetcher *f, const struct fetch_request *request, struct fetch_answer *out, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct fetch_request now = *request;
	struct fetch_tls tls;
	const char *text = request->url, *to;
	struct url at, next;

	TRY(fetch_read_url(text, request->plain, arena, &at, err));
	for (int n = 0;; n++) {
		bool moves;

		fetch_answer_done(out);
		TRY(fetcher_ready(f, &now, &at, err));
		TRY(make(f, &now, text, &at, arena, out, &to, err));
		if (out->status < 300 || out->status > 399 || to == NULL || request->method != NULL)
			return CODE_OK;
		if (n == HTTP_REDIRECTS_MAX)
			return err_set(err, CODE_PERMISSION_DENIED, "stopped after %d redirects", HTTP_REDIRECTS_MAX);
		if (fetch_read_url(to, request->plain, arena, &next, err) != CODE_OK)
			return err_wrap(err, CODE_PERMISSION_DENIED, "refusing to follow a redirect");
		moves = !host_same_address(next.host, at.host);
		if (strcmp(next.scheme, at.scheme) != 0 || (moves && !request->anywhere))
			return err_set(err, CODE_PERMISSION_DENIED,
				       "refusing to follow a redirect to \"%s\": it changes the scheme or leaves the "
				       "host \"%s\"",
				       to, at.host);
		if (moves)
			now = for_another(&now, &tls);
		at = next;
		text = to;
	}
}

size_t fetch_addresses(const char *url, int64_t timeout_ms, struct arena *arena, const char ***out)
{
	char host[DIALING_HOST_MAX], port[DIALING_PORT_MAX];
	int64_t end_ms = clock_mono_ms() + timeout_ms;
	OWN_STRUCT(addresses) found = NULL;
	OWN_STRUCT(lookup) lookup = NULL;
	const char **list = NULL;
	struct url place;
	int status = 0;
	size_t n = 0;

	if (fetch_read_url(url, false, arena, &place, &(struct err){ 0 }) != CODE_OK ||
	    proxy_for(&place, arena) != NULL || !dialing_split(place.host, host, port))
		return 0;
	if (!resolve_at_once(host, port, &found, &status))
		lookup = lookup_start(host);
	while (lookup != NULL && !lookup_answer(lookup, &status, &found))
		if (clock_mono_ms() >= end_ms || task_sleep(LOOKUP_POLL_MS) != CODE_OK)
			return 0;
	for (size_t i = 0; status == 0 && found != NULL && i < found->n; i++) {
		const struct address *at = &found->list[i];

		if (getnameinfo((const struct sockaddr *)&at->at, at->len, host, sizeof host, NULL, 0,
				NI_NUMERICHOST) == 0)
			ARENA_PUSH(arena, list, n,
				   arena_printf(arena, at->at.ss_family == AF_INET6 ? "[%s]:%s" : "%s:%s", host, port));
	}
	*out = list;
	return n;
}
