/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublisher "aws_rolesanywhere_trustanchor": its keys. What it sends, and to whom: t_cloud.py. */
#include "publish/publish_anchor.c" /* first: what is in it has names that the tests have, too */

#include "lib/load_config.h"

#define ANCHOR(more) MEMORY "BundlePublisher aws_rolesanywhere_trustanchor { plugin_data { " more " } }"
#define WRONG_DATA "failed to configure plugin \"aws_rolesanywhere_trustanchor\": rpc error: code = InvalidArgument desc = "

TEST(keys_are_read)
{
	const struct anchor *anchor;

	check_plugins(ANCHOR("region = \"r\" trust_anchor_id = \"t\""), NULL);
	anchor = config.places->at;
	CHECK_STR(config.places->plugin, "aws_rolesanywhere_trustanchor");
	CHECK_STR(anchor->region, "r");
	CHECK_STR(anchor->id, "t");
	CHECK(anchor->access_key_id == NULL);
	CHECK_NUM(config.places->format, PUBLISH_PEM);
	CHECK(config.places->next == NULL);
}

TEST(mistakes_are_told)
{
	static const struct {
		const char *plugins, *error;
	} cases[] = {
		{ ANCHOR(""), WRONG_DATA "configuration is missing the region" },
		{ ANCHOR("region = \"r\""), WRONG_DATA "configuration is missing the trust anchor id" },
		{ ANCHOR("region = \"r\" trust_anchor_id = \"t\" access_key_id = \"a\""),
		  WRONG_DATA "access_key_id and secret_access_key must be set together" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
		check_plugins(cases[i].plugins, cases[i].error);
}
