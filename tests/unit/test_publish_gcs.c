/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "gcp_cloudstorage": its keys. What it sends, and to whom: tests/e2e/publish/t_cloud.py. */
#include "publish/publish_gcs.c" /* first: what is in it has names that the tests have, too */

#include "lib/load_config.h"

#define GCS(more)                                                                                                      \
	MEMORY "BundlePublisher gcp_cloudstorage { plugin_data { bucket_name = \"b\" object_name = \"o\" " more " } }"
#define WRONG_DATA "failed to configure plugin \"gcp_cloudstorage\": rpc error: code = InvalidArgument desc = "

TEST(keys_are_read)
{
	const struct gcs *gcs;

	check_plugins(GCS("format = \"jwks\" refresh_hint = \"90s\" service_account_file = \"/f\""), NULL);
	gcs = config.places->at;
	CHECK_STR(config.places->plugin, "gcp_cloudstorage");
	CHECK_STR(gcs->bucket, "b");
	CHECK_STR(gcs->object, "o");
	CHECK_STR(gcs->service_account_file, "/f");
	CHECK_NUM(config.places->format, PUBLISH_JWKS);
	CHECK_NUM(config.places->refresh_hint_s, 90);
	CHECK(config.places->next == NULL);
}

TEST(mistakes_are_told)
{
	static const struct {
		const char *plugins, *error;
	} cases[] = {
		{ MEMORY "BundlePublisher gcp_cloudstorage {}", WRONG_DATA "configuration is missing the bucket name" },
		{ MEMORY "BundlePublisher gcp_cloudstorage { plugin_data { bucket_name = \"b\" } }",
		  WRONG_DATA "configuration is missing the object name" },
		{ GCS(""), WRONG_DATA "configuration is missing the bundle format" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_plugins(cases[i].plugins, cases[i].error);
}
