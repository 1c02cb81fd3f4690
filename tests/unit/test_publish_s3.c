/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "aws_s3": its keys, and where an object is. What it sends, and to whom: t_publish.py. */
#include "publish/publish_s3.c" /* first: what is in it has names that the tests have, too */

#include "lib/load_config.h"

#define S3(more) MEMORY "BundlePublisher aws_s3 { plugin_data { region = \"r\" bucket = \"b\" " more " } }"
#define WRONG_DATA "failed to configure plugin \"aws_s3\": rpc error: code = InvalidArgument desc = "

TEST(defaults_are_told)
{
	const struct s3 *s3;

	check_plugins(S3("object_key = \"o\" format = \"PEM\" access_key_id = \"a\" secret_access_key = \"s\" "
			 "endpoint = \"http://h:1/\" refresh_hint = \"2m\""),
		      NULL);
	s3 = config.places->at;
	CHECK_STR(config.places->plugin, "aws_s3");
	CHECK_STR(s3->region, "r");
	CHECK_STR(s3->bucket, "b");
	CHECK_STR(s3->object_key, "o");
	CHECK_NUM(config.places->format, PUBLISH_PEM);
	CHECK_STR(s3->access_key_id, "a");
	CHECK_STR(s3->secret_access_key, "s");
	CHECK_STR(s3->endpoint, "http://h:1/");
	CHECK_NUM(config.places->refresh_hint_s, 120);
	CHECK(config.places->next == NULL);
	check_plugins(S3("object_key = \"\" endpoint = \"\" access_key_id = \"\" refresh_hint = \"\""), NULL);
	s3 = config.places->at;
	CHECK_STR(s3->object_key, config.trust_domain);
	CHECK_NUM(config.places->format, PUBLISH_SPIFFE);
	CHECK(s3->access_key_id == NULL && s3->endpoint == NULL);
	CHECK_NUM(config.places->refresh_hint_s, 0);
	CHECK_STR(pair_of(find_note("using the default"), "object_key"), config.trust_domain);
	CHECK_STR(pair_of(find_note("using the default"), "format"), "spiffe");
	check_plugins(MEMORY "BundlePublisher aws_s3 { enabled = false }", NULL);
	CHECK(config.places == NULL);
}

TEST(mistakes_are_told)
{
	static const struct {
		const char *plugins, *error;
	} cases[] = {
		{ MEMORY "BundlePublisher aws_s3 {}", WRONG_DATA "configuration is missing the region" },
		{ MEMORY "BundlePublisher aws_s3 { plugin_data { region = \"r\" bucket = \"\" } }",
		  WRONG_DATA "configuration is missing the bucket name" },
		{ S3("format = \"der\""),
		  WRONG_DATA "could not parse bundle format from configuration: unknown bundle format: \"der\"" },
		{ S3("access_key_id = \"a\""), WRONG_DATA "access_key_id and secret_access_key must be set together" },
		{ S3("endpoint = \"ftp://h\""), WRONG_DATA
		  "endpoint \"ftp://h\" must be an http or https URL with a host, and without credentials or a query" },
		{ S3("refresh_hint = \"x\""), WRONG_DATA "could not parse refresh_hint: time: invalid duration \"x\"" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_plugins(cases[i].plugins, cases[i].error);
}

TEST(a_bucket_has_a_host_or_a_path)
{
	static const struct {
		struct s3 s3;
		const char *url;
	} cases[] = {
		{ { .region = "us-east-1", .bucket = "b", .object_key = "example.org" },
		  "https://b.s3.us-east-1.amazonaws.com/example.org" },
		{ { .region = "cn-north-1", .bucket = "b", .object_key = "a/b c+\xc3\xa4" },
		  "https://b.s3.cn-north-1.amazonaws.com.cn/a/b%20c%2B%C3%A4" },
		{ { .region = "us-east-1", .bucket = "b", .object_key = "" }, "https://b.s3.us-east-1.amazonaws.com/" },
		{ { .region = "us-east-1", .bucket = "b.test", .object_key = "" },
		  "https://s3.us-east-1.amazonaws.com/b.test" },
		{ { .region = "us-east-1", .bucket = "b.test", .object_key = "o" },
		  "https://s3.us-east-1.amazonaws.com/b.test/o" },
		{ { .region = "us-east-1",
		    .bucket = "b.test",
		    .object_key = "o",
		    .endpoint = "http://127.0.0.1:9000//" },
		  "http://127.0.0.1:9000/b.test/o" },
	};
	OWN_STRUCT(arena) urls = arena_new();

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const struct s3 *s3 = &cases[i].s3;
		const struct s3_bucket bucket = { s3->region, s3->bucket, s3->endpoint };

		CHECK_STR(s3_url(&bucket, s3->object_key, urls), cases[i].url);
	}
}
