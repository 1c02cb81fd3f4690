/* SPDX-License-Identifier: Apache-2.0 */
/* The token exchange, from the request's bytes to the SVID. After the first byte, the parts (see input_part) are a
 * token's header, its claims, and the request. "$N" stands for the current time, and "$T" for the token. Every
 * signature is valid. The first byte gives the form of the request:
 *
 *   "1", "2"     a line with the path, a line with the Authorization header's value, and the body, for HTTP/1.1 or 2
 *   "R", others  all bytes of a connection with HTTP/2, or with HTTP/1.1
 *
 * A token without the required claim must get no SVID. */
#include "api/attest/oidc.h"
#include "api/attest/oidc_keys.h"
#include "api/call/limit.h"
#include "api/exchange/http.h"
#include "federation/endpoint.h"
#include "fuzz/call.h"
#include "lib/harness.h"

#include "lib/load_config.h"

enum { TEXT_MAX = 40 << 10, FRAME_MAX = 16 << 10 };

static struct harness *h;
static struct endpoint *endpoint;

REPLACE(oidc_keys_verify);
enum code __wrap_oidc_keys_verify(struct oidc_keys *keys, const struct jws *jws, bool *awaits_keys, struct err *why)
{
	(void)keys, (void)jws, (void)awaits_keys, (void)why;
	return CODE_OK;
}

static void close_server(void)
{
	endpoint_free(endpoint);
	oidc_close(h->server->exchange);
	harness_close(h);
}

static void add_rule(char *path, char *claim)
{
	Pb__BatchCreateEntryRequest request = PB__BATCH_CREATE_ENTRY_REQUEST__INIT;
	Pb__SPIFFEID id = PB__SPIFFEID__INIT, parent = PB__SPIFFEID__INIT;
	Pb__Selector selector = PB__SELECTOR__INIT;
	Pb__Entry entry = PB__ENTRY__INIT;

	id.trust_domain = parent.trust_domain = "example.org";
	id.path = path;
	parent.path = EXCHANGE_PARENT "ci";
	selector.type = OIDC_SELECTOR;
	selector.value = claim;
	entry.spiffe_id = &id;
	entry.parent_id = &parent;
	entry.selectors = (Pb__Selector *[]){ &selector };
	request.entries = (Pb__Entry *[]){ &entry };
	entry.n_selectors = request.n_entries = 1;
	CHECK_CODE(harness_call(h, harness_local(), "Entry.BatchCreateEntry", &request, NULL, &err), CODE_OK);
}

static void open_server(void)
{
	port_open_log();
	h = harness_open();
	harness_authorities(h);
	CHECK_CODE(load("server { " HEAD "federation { bundle_endpoint { profile https_web { serving_cert_file { "
			"cert_file_path = \"c\" key_file_path = \"k\" } } } } }" PLUGINS
			"exchange { issuer ci { url = \"https://ci.invalid\" audience = \"a\" path = \"/ci/{pod}\" "
			"customer_claim = \"owner\" "
			"require = { owner = [\"4711\"] } claims = { pod = [\"k8s\", \"pod\"] } } }"),
		   CODE_OK);
	h->config->exchange = config.exchange;
	h->config->audit_log_enabled = true;
	limiters_free(h->server->limiters);
	h->server->limiters = limiters_new(false, false);
	add_rule("/main", "ref:main");
	add_rule("/ci/protected", "protected:true");
	h->server->exchange = oidc_new(&config.exchange->issuers, "exchange");
	for (size_t i = 0; i < config.exchange->issuers.n; i++)
		CHECK_CODE(oidc_read_files(h->server->exchange, i, &err), CODE_OK);
	CHECK_CODE(endpoint_bind(h->server, ENDPOINT_HTTPS_SPIFFE, &endpoint, &err), CODE_OK);
	CHECK_CODE(endpoint_start(endpoint, NULL, &exchange_service, &err), CODE_OK);
	atexit(close_server);
}

static void replace_all(struct span text, const char *name, const char *value, struct buf *out)
{
	while (text.len > 0 && out->len < TEXT_MAX) {
		struct span part = input_until(&text, name);

		input_expand(part.data, part.len, TEXT_MAX, out);
		if (part.data + part.len != text.data)
			buf_puts(out, value);
	}
	buf_text(out);
}

static void put_http1(struct buf *out, struct span path, struct span authorization, struct span body)
{
	buf_printf(out, "POST %.*s HTTP/1.1\r\nConnection: close\r\nContent-Length: %zu\r\nAuthorization: %.*s\r\n\r\n",
		   (int)path.len, path.data, body.len, (int)authorization.len, authorization.data);
	buf_append(out, body.data, body.len);
}

static void put_http2(struct buf *out, struct span path, struct span authorization, struct span body)
{
	struct input_stream stream = input_stream(body, 0);
	OWN_BUF block = { 0 };

	buf_puts(&block, "\x83\x87\x04"); /* POST, https, and the name :path */
	call_put_string(&block, path);
	buf_puts(&block, "\x0f\x08"); /* the name authorization */
	call_put_string(&block, authorization);
	block.len = block.len < FRAME_MAX ? block.len : FRAME_MAX;
	buf_puts(out, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
	call_put_frame(out, SETTINGS, 0, input_text(""));
	call_put_frame(out, HEADERS, END_HEADERS, buf_span(&block));
	while (stream.rest.len > 0)
		call_put_frame(out, DATA, 0, input_piece(&stream, FRAME_MAX));
	call_put_frame(out, DATA, END_STREAM, input_text(""));
}

/* Waits for the response, because closing the connection would cancel the request. */
static void post(struct span request, struct buf *response)
{
	struct span path = input_until(&request, "\n"), authorization = input_until(&request, "\n");
	int fd = port_connect("port");
	OWN_BUF out = { 0 };

	(port_alpn_agreed ? put_http2 : put_http1)(&out, path, authorization, request);
	send(fd, out.data, out.len, MSG_NOSIGNAL);
	(port_alpn_agreed ? call_await : port_receive)(fd, response);
	port_close(fd, response);
}

static bool contains(const struct buf *text, const char *word)
{
	return text->len > 0 && memmem(text->data, text->len, word, strlen(word)) != NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_BUF now = { 0 }, claims = { 0 }, token = { 0 }, request = { 0 }, response = { 0 };
	struct span rest, header;

	if (size == 0)
		return 0;
	if (h == NULL)
		open_server();
	rest = (struct span){ data + 1, size - 1 };
	header = input_part(&rest);
	buf_printf(&now, "%lld", (long long)time(NULL));
	replace_all(input_part(&rest), "$N", buf_text(&now), &claims);
	buf_base64(&token, header.data, header.len, true);
	buf_put(&token, '.');
	buf_base64(&token, claims.data, claims.len, true);
	buf_puts(&token, ".AAAA");
	replace_all(rest, "$T", buf_text(&token), &request);
	port_alpn_agreed = data[0] == '2' || data[0] == 'R';
	if (data[0] == '1' || data[0] == '2')
		post(buf_span(&request), &response);
	else
		port_exchange("port", buf_span(&request), &response);
	if (contains(&response, "{\"access_token\"") || contains(&response, "pem-certificate-chain"))
		assert(contains(&claims, "4711") || contains(&claims, "\\u"));
	return 0;
}
