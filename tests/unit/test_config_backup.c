/* SPDX-License-Identifier: Apache-2.0 */
/* The backup blocks of the configuration. */
#include "config/backup.h"
#include "lib/load_config.h"

#define BLOCK(name, body) " backup \"" name "\" { " body " }"
#define BACKUP(body) SERVER("") BLOCK("b", body)
#define KEY "recipients = [\"age1x\"] "
#define LOCAL KEY "directory = \"/b\" "
#define S3(body) KEY "s3 { region = \"eu-west-1\" bucket = \"b\" " body " }"

TEST(defaults)
{
	const struct config_backup *b;

	CHECK_CODE(load(BACKUP(LOCAL)), CODE_OK);
	CHECK_CODE(config_backup_find(&config, "", &b, &err), CODE_OK);
	CHECK_STR(b->name, "b");
	CHECK_NUM(b->interval_s, 3600);
	CHECK_NUM(b->keep, 24);
	CHECK_NUM(b->keep_daily, 14);
	CHECK(b->include_keys && b->s3 == NULL);
	CHECK_NUM(notes.n, 0);
}

TEST(explicit_values)
{
	CHECK_CODE(load(BACKUP("encrypt = false directory = \"/b/\" keep = 0 keep_daily = 0 interval = \"1m\"")),
		   CODE_OK);
	CHECK(!config.backups->include_keys && config.backups->keep == INT64_MAX);
	CHECK_NUM(config.backups->keep_daily, 0);
	CHECK_STR(config.backups->directory, "/b");
	CHECK_CODE(load(BACKUP(S3("prefix = \"/prod//eu\" endpoint = \"\""))), CODE_OK);
	CHECK_STR(config.backups->s3->prefix, "prod/eu/");
	CHECK(config.backups->s3->endpoint == NULL);
	CHECK_CODE(load("{\"server\": {\"trust_domain\": \"example.org\", \"data_dir\": \"/d\"}, \"plugins\": {},"
			"\"backup\": {\"j\": {\"recipients\": [\"age1x\"],"
			"\"s3\": {\"region\": \"r\", \"bucket\": \"b\"}}}}"),
		   CODE_OK);
	CHECK_STR(config.backups->s3->prefix, "");
}

TEST(several_blocks)
{
	const struct config_backup *b;

	CHECK_CODE(load(BACKUP(LOCAL) BLOCK("offsite", S3(""))), CODE_OK);
	CHECK_CODE(config_backup_find(&config, "offsite", &b, &err), CODE_OK);
	CHECK(b->s3 != NULL);
	CHECK_CODE(config_backup_find(&config, "", &b, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "-name: b, offsite") != NULL);
	CHECK_CODE(config_backup_find(&config, "other", &b, &err), CODE_NOT_FOUND);
}

TEST(mistakes)
{
	static const char *const rows[][2] = {
		{ SERVER("") " backup { " LOCAL " }", "the block needs a name, as in backup \"NAME\"" },
		{ SERVER("") BLOCK("../x", LOCAL), "the name must have" },
		{ BACKUP(LOCAL) BLOCK("b", S3("")), "is configured twice" },
		{ SERVER("") BLOCK("a-b", LOCAL) BLOCK("a_b", S3("")), "would share their metrics" },
		{ BACKUP(LOCAL) BLOCK("c", KEY "directory = \"/b/\""), "the same destination" },
		{ BACKUP(S3("prefix = \"p\"")) BLOCK("c", S3("prefix = \"p/\"")), "the same destination" },
		{ BACKUP(LOCAL "interval = \"30s\""), "backup \"b\": interval must be at least 1m" },
		{ BACKUP(LOCAL "interval = \"0\""), "interval must be at least 1m" },
		{ BACKUP(LOCAL "interval = \"1d\""), "unknown unit" },
		{ BACKUP(LOCAL "interval = \"0 * * * *\""), "backup \"b\": interval" },
		{ BACKUP(LOCAL "keep = -1"), "must not be negative" },
		{ BACKUP(LOCAL "retain = 3"), "unknown configuration" },
		{ BACKUP("directory = \"/b\""), "snapshot keygen" },
		{ BACKUP(LOCAL "encrypt = false"), "recipients cannot be combined" },
		{ BACKUP("directory = \"/b\" encrypt = false include_keys = true"), "include_keys cannot be combined" },
		{ BACKUP(KEY), "set either directory or s3" },
		{ BACKUP(S3("") " directory = \"/b\""), "use two backup blocks" },
		{ BACKUP(KEY "directory = \"s3://bucket/x\""), "use the block s3" },
		{ BACKUP(KEY "s3 { bucket = \"b\" }"), "s3.region" },
		{ BACKUP(KEY "s3 { region = \"r\" bucket = \"s3://b\" }"), "s3.bucket" },
		{ BACKUP(KEY "s3 { region = \"r\" bucket = \"b/prod\" }"), "put the folder into s3.prefix" },
		{ BACKUP(S3("prefix = \"a/../b\"")), "s3.prefix" },
		{ BACKUP(S3("endpoint = \"minio:9000\"")), "s3.endpoint" },
		{ BACKUP(S3("access_key_id = \"id\"")), "must be set together" },
	};

	for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
		check_refused(rows[i][0], rows[i][1]);
}
