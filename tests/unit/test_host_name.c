/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"

#include "base/host_name.h"
#include "base/url.h"
#include "net/proxy.h"

#include <stdlib.h>

TEST(each_form_of_a_host_has_one_canonical_form)
{
	static const struct {
		const char *address, *canonical;
		bool is_ip, is_loopback;
	} rows[] = {
		{ "a.test", "a.test", false, false },
		{ "A.Test.", "a.test", false, false },
		{ "a.test.:443", "a.test", false, false },
		{ "a.test:", "a.test", false, false },
		{ "Web.Localhost.:80", "web.localhost", false, true },
		{ "127.0.0.9:80", "127.0.0.9", true, true },
		{ "127.example.test", "127.example.test", false, false },
		{ "10.0.0.1", "10.0.0.1", true, false },
		{ "::1", "::1", true, true },
		{ "[::1]", "::1", true, true },
		{ "[FE80::1%eth0]:443", "fe80::1", true, false },
		{ "[::ffff:127.0.0.1]:1", "::ffff:127.0.0.1", true, true },
		{ "localhost%.a.test", "localhost%.a.test", false, false },
		{ "127.0.0.1].a.test", "127.0.0.1].a.test", false, false },
		{ "127.0.0.1%a.test:80", "127.0.0.1%a.test", false, false },
		{ "[::1].a.test", "[::1].a.test", false, false },
		{ "[localhost", "[localhost", false, false },
		{ "[::1%.a.test]", "::1", true, false },
		{ "localhost:80@a.test", "localhost", false, false },
		{ "a.test/.localhost", "a.test/.localhost", false, false },
		{ "", "", false, false },
	};
	char host[HOST_NAME_MAX_BYTES];

	for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
		CHECK_STR(host_canonical(rows[i].address, host), rows[i].canonical);
		CHECK_NUM(host_is_ip(rows[i].address), rows[i].is_ip);
		CHECK_NUM(host_is_loopback(rows[i].address), rows[i].is_loopback);
	}
	CHECK(host_same_address("A.test.:8081", "a.test:8081"));
	CHECK(!host_same_address("a.test:8081", "a.test:8082") && !host_same_address("a.test", "a.test:443"));
	CHECK(!host_same_address("a.test:1", "b.test:1"));
}

TEST(no_proxy_ignores_case_and_a_trailing_dot)
{
	static const struct {
		const char *host, *no_proxy;
		bool is_direct;
	} rows[] = {
		{ "a.test.:443", "a.test", true },      { "a.test:443", "A.test.", true },
		{ "b.a.test.:443", ".a.test", true },   { "b.a.test:443", "*.a.test.:443", true },
		{ "a.test.:443", "a.test:444", false }, { "ba.test.:443", "a.test", false },
		{ "a.test.:443", ".", false },
	};
	OWN_STRUCT(arena) arena = arena_new();

	setenv("HTTPS_PROXY", "http://proxy.test", 1);
	for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
		setenv("NO_PROXY", rows[i].no_proxy, 1);
		CHECK_NUM(proxy_for(&(struct url){ .scheme = "https", .host = rows[i].host }, arena) == NULL,
			  rows[i].is_direct);
	}
}

TEST(a_base_url_may_end_with_slashes_or_an_empty_port)
{
	OWN_STRUCT(arena) arena = arena_new();

	CHECK_STR(url_join("https://a.test/prod//", "/keys", arena), "https://a.test/prod/keys");
	CHECK_STR(url_join("http://[fd00::1]/", "/latest", arena), "http://[fd00::1]/latest");
	CHECK_STR(url_join("/", "", arena), "");
	CHECK_STR(url_address(&(struct url){ .scheme = "https", .host = "a.test:" }, arena), "a.test:443");
	CHECK_STR(url_address(&(struct url){ .scheme = "http", .host = "[::1]" }, arena), "[::1]:80");
}
