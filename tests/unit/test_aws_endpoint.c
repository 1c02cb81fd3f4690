/* SPDX-License-Identifier: Apache-2.0 */
/* Which URL replaces that of an AWS service. Requests to such a URL: tests/e2e/publish/t_publish.py. */
#include "config/settings.h"

static char service_file_path[] = "/tmp/server.env.XXXXXX";
#undef SETTINGS_ENVIRONMENT
#define SETTINGS_ENVIRONMENT service_file_path
#include "preflight/service_environment.c"
#include "publish/aws.h"

#include "lib/test.h"

#include <unistd.h>

/* Returns the URL, "AWS", or the error. */
static const char *endpoint_of_s3(const char *configured, struct arena *arena)
{
	struct err err = { 0 };
	const char *url;

	if (aws_endpoint("AWS_ENDPOINT_URL_S3", configured, arena, &url, &err) != CODE_OK)
		return arena_strdup(arena, err.text);
	return url ?: "AWS";
}

TEST(the_most_specific_endpoint_wins)
{
	static const char line[] = "AWS_ENDPOINT_URL=\"http://file.test\"\n";
	OWN_STRUCT(arena) arena = arena_new();
	int fd = mkstemp(service_file_path);

	setenv("AWS_ENDPOINT_URL", "", 1);
	unsetenv("AWS_ENDPOINT_URL_S3");
	unsetenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
	CHECK_STR(endpoint_of_s3(NULL, arena), "AWS");
	CHECK(write(fd, line, strlen(line)) > 0 && close(fd) == 0);
	CHECK_STR(endpoint_of_s3(NULL, arena), "http://file.test");
	unlink(service_file_path);

	setenv("AWS_ENDPOINT_URL", "http://all.test", 1);
	CHECK_STR(endpoint_of_s3(NULL, arena), "http://all.test");
	setenv("AWS_ENDPOINT_URL_S3", "https://s3.test/path", 1);
	CHECK_STR(endpoint_of_s3(NULL, arena), "https://s3.test/path");
	setenv("AWS_ENDPOINT_URL_S3", "s3.test:9000", 1);
	CHECK(strstr(endpoint_of_s3(NULL, arena), "AWS_ENDPOINT_URL_S3 must be an http or https URL") != NULL);
	CHECK_STR(endpoint_of_s3("http://own.test", arena), "http://own.test");

	setenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "TRUE", 1);
	CHECK_STR(endpoint_of_s3(NULL, arena), "AWS");
	CHECK_STR(endpoint_of_s3("http://own.test", arena), "http://own.test");
}
