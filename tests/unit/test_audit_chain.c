/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"

#include "api/call/audit_chain.h"
#include "base/log.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static char log_path[128], link_path[128];

static void open_log(const char *format)
{
	struct log_options options = { .level = LOG_INFO, .format = format, .file = log_path };
	struct err err = { 0 };

	snprintf(log_path, sizeof log_path, "%s/log", test_dir());
	snprintf(link_path, sizeof link_path, "%s/audit.chain", test_dir());
	unlink(log_path);
	unlink(link_path);
	CHECK_CODE(log_open(&options, &err), CODE_OK);
}

static void write_records(int n, const char *hint)
{
	OWN_STRUCT(audit_chain) chain = NULL;
	struct err err = { 0 };

	CHECK_CODE(audit_chain_open(test_dir(), &chain, &err), CODE_OK);
	for (int i = 0; i < n; i++) {
		log_record("API accessed", (const struct log_pair[]){ KV("type", "audit"), KV("hint", hint), { 0 } });
		log_info("Something else", KV("hint", hint));
	}
}

/* -> how many lines are of each kind */
static void read_log(int counts[AUDIT_BROKEN + 1], char link[AUDIT_LINK + 1])
{
	FILE *file = fopen(log_path, "re");
	char line[4096];

	CHECK(file != NULL);
	memset(counts, 0, (AUDIT_BROKEN + 1) * sizeof *counts);
	link[0] = '\0';
	while (fgets(line, sizeof line, file) != NULL)
		counts[audit_chain_read(link, line, strcspn(line, "\n"))]++;
	fclose(file);
}

TEST(records_follow_each_other_over_restarts)
{
	static const char *const formats[] = { "", "text", "json" };
	char link[AUDIT_LINK + 1], kept[AUDIT_LINK + 1];
	struct err err = { 0 };
	int counts[AUDIT_BROKEN + 1];

	for (size_t i = 0; i < sizeof formats / sizeof *formats; i++) {
		open_log(formats[i]);
		write_records(3, "a");
		write_records(2, "b");
		read_log(counts, link);
		CHECK_NUM(counts[AUDIT_FOLLOWS], 5);
		CHECK_NUM(counts[AUDIT_NONE], 5);
		CHECK_CODE(audit_chain_last(test_dir(), kept, &err), CODE_OK);
		CHECK_STR(kept, link);
	}
}

/* The texts are spelled out, because the logs of earlier releases contain them. */
TEST(every_kind_of_record_is_part_of_the_chain)
{
	static const char *const messages[] = { "Log level changed", "Registrar changed an entry", "API accessed" };
	char link[AUDIT_LINK + 1];
	int counts[AUDIT_BROKEN + 1];

	for (int json = 0; json < 2; json++) {
		OWN_STRUCT(audit_chain) chain = NULL;
		struct err err = { 0 };

		open_log(json ? "json" : "text");
		CHECK_CODE(audit_chain_open(test_dir(), &chain, &err), CODE_OK);
		for (size_t i = 0; i < sizeof messages / sizeof *messages; i++)
			log_record(messages[i], (const struct log_pair[]){ KV("type", "audit"), { 0 } });
		read_log(counts, link);
		CHECK_NUM(counts[AUDIT_FOLLOWS], 3);
	}
}

/* What a caller chose stands in the log between quotes. */
TEST(no_text_of_a_caller_is_a_record)
{
	static const char *const texts[] = {
		"x msg=\"API accessed\" type=audit", "\",\"msg\":\"API accessed\",\"a\":\"", " chain=", "\n{\"msg\":\"API accessed\"}\n",
	};
	char link[AUDIT_LINK + 1];
	int counts[AUDIT_BROKEN + 1];

	for (size_t i = 0; i < 2 * sizeof texts / sizeof *texts; i++) {
		open_log(i % 2 == 0 ? "text" : "json");
		write_records(2, texts[i / 2]);
		read_log(counts, link);
		CHECK_NUM(counts[AUDIT_FOLLOWS], 2);
		CHECK_NUM(counts[AUDIT_NONE], 2);
	}
}

TEST(a_damaged_last_link_is_named)
{
	OWN_STRUCT(audit_chain) chain = NULL;
	struct err err = { 0 };
	int fd;

	open_log("text");
	write_records(1, "a");
	fd = open(link_path, O_WRONLY | O_CLOEXEC);
	CHECK(fd >= 0 && pwrite(fd, "no", 2, 10) == 2);
	close(fd);
	CHECK_CODE(audit_chain_open(test_dir(), &chain, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "audit.chain\" does not contain the last hash of the audit log chain") != NULL);
	unlink(link_path);
	CHECK_CODE(audit_chain_open(test_dir(), &chain, &err), CODE_OK);
}
