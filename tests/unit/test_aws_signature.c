/* SPDX-License-Identifier: Apache-2.0 */
/* The expected signatures were computed with botocore, the library of AWS's own CLI. */
#include "lib/test.h"
#include "publish/aws_signature.h"

#include <string.h>

#define EMPTY_BODY "x-amz-content-sha256: e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

enum { NOW = 1798444800 /* 2026-12-28T08:00:00Z */ };

static void check_signed(struct fetch_request request, const char *service, const char *token, const char *names,
			 const char *signature)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct aws_credentials credentials = { "KEY", "secret/+", token };
	struct err err;

	CHECK_NUM(aws_sign(&request, &credentials, "eu-west-1", service, NOW, arena, &err), CODE_OK);
	CHECK_STR(request.headers[request.n_headers - 1],
		  arena_printf(arena,
			       "Authorization: AWS4-HMAC-SHA256 Credential=KEY/20261228/eu-west-1/%s/aws4_request, "
			       "SignedHeaders=%s, Signature=%s",
			       service, names, signature));
}

TEST(a_query_with_an_escaped_plus_and_the_default_port)
{
	const char *url = "https://b.s3.amazonaws.com:443/?continuation-token=a%2Bb%2F%3D&list-type=2";

	check_signed((struct fetch_request){ .url = url, .headers = (const char *[]){ EMPTY_BODY }, .n_headers = 1 },
		     "s3", NULL, "host;x-amz-content-sha256;x-amz-date",
		     "515b3ed8c87b2eb20bd5a1b05aad1b3a931d7e27ff9d07953261196041d474aa");
}

TEST(a_path_for_s3_stays_as_it_is_and_headers_are_sorted_and_trimmed)
{
	const char *headers[] = { "X-Amz-Meta-A-B: 1", "X-Amz-Meta-A:   x   y ", EMPTY_BODY };
	struct fetch_request request = {
		.url = "http://[::1]:9000/b/a%20b/../c", .method = "PUT", .headers = headers, .n_headers = 3
	};

	check_signed(request, "s3", NULL, "host;x-amz-content-sha256;x-amz-date;x-amz-meta-a;x-amz-meta-a-b",
		     "f1dc74e64e2a99579e56e0ca4b7f19fee3c9a325c77f08914a6b63e7698e4f29");
}

TEST(another_service_with_a_body_and_a_session_token)
{
	struct fetch_request request = { .url = "https://r.example.org/trustanchor/a%3Ab",
					 .method = "PATCH",
					 .body = { (const uint8_t *)"{}", 2 },
					 .headers = (const char *[]){ "Content-Type: application/json" },
					 .n_headers = 1 };

	check_signed(request, "rolesanywhere", "to+ken", "content-type;host;x-amz-date;x-amz-security-token",
		     "ad141ca554f2a6550cab54ff1a6e3399594be399bdde24d6d6211b2958aa6643");
}

TEST(credentials_cannot_add_a_header)
{
	OWN_STRUCT(arena) arena = arena_new();
	const struct aws_credentials cases[] = { { "KEY\n", "secret", NULL }, { "KEY", "secret", "a\r\nb: c" } };
	struct fetch_request request = { .url = "https://r.example.org/" };
	struct err err;

	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		CHECK_NUM(aws_sign(&request, &cases[i], "eu-west-1", "s3", NOW, arena, &err), CODE_INVALID_ARGUMENT);
		CHECK(strstr(err.text, "line break") != NULL);
	}
}
