/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "net/proxy.h"

#include <stdlib.h>

static const char *const variables[] = { "HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy",
					 "NO_PROXY",    "no_proxy",    "ALL_PROXY",  "all_proxy" };

static const char *of(struct arena *arena, const char *text)
{
	struct err err;
	struct url url;

	CHECK_CODE(url_parse(text, arena, &url, &err), CODE_OK);
	return proxy_for(&url, arena);
}

static void clear(void)
{
	for (size_t i = 0; i < sizeof variables / sizeof variables[0]; i++)
		unsetenv(variables[i]);
}

TEST(without_a_variable_there_is_no_proxy)
{
	OWN_STRUCT(arena) arena = arena_new();

	clear();
	CHECK(of(arena, "https://a.test:443/") == NULL);
	setenv("ALL_PROXY", "http://p.test:1", 1); /* Go does not know it */
	CHECK(of(arena, "https://a.test:443/") == NULL);
}

TEST(each_scheme_has_its_variable)
{
	OWN_STRUCT(arena) arena = arena_new();

	clear();
	setenv("https_proxy", "http://lower.test:1", 1);
	CHECK_STR(of(arena, "https://a.test:443/"), "http://lower.test:1");
	CHECK(of(arena, "http://a.test:80/") == NULL);
	setenv("HTTPS_PROXY", "socks5://upper.test:1", 1);
	setenv("HTTP_PROXY", "plain.test:1", 1);
	CHECK_STR(of(arena, "https://a.test:443/"), "socks5h://upper.test:1");
	CHECK_STR(of(arena, "http://a.test:80/"), "plain.test:1");
}

/* What x/net/http/httpproxy answers to the same questions. */
TEST(no_proxy_means_what_it_means_to_go)
{
	static const struct {
		const char *list, *url;
		bool direct;
	} cases[] = {
		{ "", "https://localhost:8443/", true },
		{ "", "https://127.0.0.1:443/", true },
		{ "", "https://127.8.9.1:443/", true },
		{ "", "https://[::1]:443/", true },
		{ "", "https://10.0.0.1:443/", false },
		{ "10.0.0.0/+8", "https://10.0.0.1:443/", false },
		{ "*", "https://a.test:443/", true },
		{ "b.test, *", "https://a.test:443/", true },
		{ "corp.test", "https://corp.test:443/", true },
		{ "corp.test", "https://A.Corp.test:443/", true },
		{ "corp.test", "https://notcorp.test:443/", false },
		{ ".corp.test", "https://corp.test:443/", false },
		{ ".corp.test", "https://a.corp.test:443/", true },
		{ "*.corp.test", "https://a.corp.test:443/", true },
		{ "*.corp.test", "https://corp.test:443/", false },
		{ "a.test:8443", "https://a.test:8443/", true },
		{ "a.test:8443", "https://a.test:443/", false },
		{ "a.test:8443", "https://b.a.test:8443/", true },
		{ "10.0.0.1", "https://10.0.0.1:443/", true },
		{ "10.0.0.1:443", "https://10.0.0.1:443/", true },
		{ "10.0.0.1:444", "https://10.0.0.1:443/", false },
		{ "10.0.0.0/8", "https://10.200.3.4:443/", true },
		{ "10.0.0.0/9", "https://10.200.3.4:443/", false },
		{ "10.128.0.0/9", "https://10.200.3.4:443/", true },
		{ "10.0.0.0/33", "https://10.0.0.0:443/", false },
		{ "0.0.0.0/0", "https://10.200.3.4:443/", true },
		{ "0.0.0.0/0", "https://a.test:443/", false },
		{ "2001:db8::/32", "https://[2001:db8:1::2]:443/", true },
		{ "2001:db8::/32", "https://[2001:db9::1]:443/", false },
		{ "2001:db8::1", "https://[2001:db8:0::1]:443/", true },
		{ "[2001:db8::1]:443", "https://[2001:db8::1]:443/", true },
		{ "[2001:db8::1]:444", "https://[2001:db8::1]:443/", false },
		{ " a.test , b.test ", "https://b.test:443/", true },
		{ ",,:80,/8,[,]", "https://b.test:443/", false },
	};
	OWN_STRUCT(arena) arena = arena_new();

	clear();
	setenv("HTTPS_PROXY", "http://p.test:1", 1);
	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		setenv("NO_PROXY", cases[i].list, 1);
		if ((of(arena, cases[i].url) == NULL) != cases[i].direct)
			print_error("NO_PROXY=%s, %s\n", cases[i].list, cases[i].url);
		CHECK((of(arena, cases[i].url) == NULL) == cases[i].direct);
	}
}
