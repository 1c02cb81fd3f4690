/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"

#include "api/call/audit_chain.h"
#include "api/call/audit_verify.h"
#include "base/file.h"
#include "base/log.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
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

	CHECK_CODE(audit_chain_open(test_dir(), true, &chain, &err), CODE_OK);
	for (int i = 0; i < n; i++) {
		log_record("API accessed", (const struct log_pair[]){ KV("type", "audit"), KV("hint", hint), { 0 } });
		log_info("Something else", KV("hint", hint));
	}
}

static void load(const char *path, struct buf *out)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);

	out->len = 0;
	CHECK(fd >= 0 && file_read_fd(fd, SIZE_MAX - 1, out));
	close(fd);
}

static void store(const char *path, const struct buf *text)
{
	int fd = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC);

	CHECK(fd >= 0 && file_pwrite(fd, text->data, text->len, 0));
	close(fd);
}

static char last_report[256];

static void note(void *ctx, struct audit_place place, bool is_break, const char *text)
{
	(void)ctx, (void)place, (void)is_break;
	snprintf(last_report, sizeof last_report, "%s", text);
}

static struct audit_verifier verify_text(const struct buf *log)
{
	struct audit_verifier verifier = { .report = note };
	const char *line = (const char *)log->data, *end;

	last_report[0] = '\0';
	for (size_t left = log->len; (end = memchr(line, '\n', left)) != NULL; line = end + 1) {
		audit_verify_line(&verifier, (struct audit_place){ "log", 0 }, line, (size_t)(end - line));
		left -= (size_t)(end - line) + 1;
	}
	audit_verify_end(&verifier);
	audit_verifier_done(&verifier);
	return verifier;
}

static struct audit_verifier verify(void)
{
	OWN_BUF log = { 0 };

	load(log_path, &log);
	return verify_text(&log);
}

#define CHECK_LOG(n_records, n_gaps, n_breaks)                                                                         \
	do {                                                                                                           \
		struct audit_verifier result = verify();                                                               \
		CHECK_NUM(result.records, n_records);                                                                  \
		CHECK_NUM(result.gaps, n_gaps);                                                                        \
		CHECK_NUM(result.breaks, n_breaks);                                                                    \
	} while (0)

TEST(records_follow_each_other_over_restarts)
{
	static const char *const formats[] = { "", "text", "json" };
	struct audit_verifier verifier;
	struct audit_record end;
	struct err err = { 0 };

	for (size_t i = 0; i < sizeof formats / sizeof *formats; i++) {
		open_log(formats[i]);
		write_records(3, "a");
		write_records(2, "b");
		CHECK_LOG(5, 0, 0);
		verifier = verify();
		CHECK_CODE(audit_chain_end(test_dir(), &end, &err), CODE_OK);
		CHECK_STR(end.previous, verifier.last.link);
		CHECK_NUM(verifier.last.file_record, 5);
	}
}

TEST(no_byte_of_a_record_can_be_changed_deleted_or_inserted)
{
	for (int json = 0; json < 2; json++) {
		OWN_STRUCT(audit_chain) chain = NULL;
		OWN_BUF log = { 0 }, edited = { 0 };
		struct err err = { 0 };

		open_log(json ? "json" : "text");
		CHECK_CODE(audit_chain_open(test_dir(), true, &chain, &err), CODE_OK);
		for (int i = 0; i < 3; i++)
			log_record("API accessed", (const struct log_pair[]){ KV("type", "audit"), { 0 } });
		load(log_path, &log);
		for (size_t at = 0; at < log.len - 1; at++) {
			for (int edit = 0; edit < 3; edit++) {
				edited.len = 0;
				buf_append(&edited, log.data, at);
				if (edit != 0)
					buf_put(&edited, log.data[at] == '1' ? '2' : '1');
				buf_append(&edited, log.data + at + (edit != 2), log.len - at - (edit != 2));
				CHECK(verify_text(&edited).breaks > 0);
			}
		}
	}
}

/* The state file of a server that still runs is the one that a crash leaves behind. */
static void write_and_crash(int n_before, struct buf *saved, int n_after)
{
	OWN_STRUCT(audit_chain) chain = NULL;
	struct err err = { 0 };

	CHECK_CODE(audit_chain_open(test_dir(), true, &chain, &err), CODE_OK);
	for (int i = 0; i < n_before + n_after; i++) {
		log_record("API accessed", (const struct log_pair[]){ KV_NUM("n", i), { 0 } });
		if (i + 1 == n_before)
			load(link_path, saved);
	}
}

static void restore_after_reboot(struct buf *saved)
{
	char *boot_id = strchr(buf_text(saved), '-');

	CHECK(boot_id != NULL);
	boot_id[1] = 'x';
	store(link_path, saved);
}

TEST(a_power_failure_leaves_the_state_file_behind_the_log)
{
	OWN_BUF saved = { 0 };

	open_log("text");
	write_and_crash(2, &saved, 3);
	restore_after_reboot(&saved);
	write_records(2, "a");
	CHECK_LOG(7, 1, 0);
}

TEST(a_power_failure_loses_the_end_of_the_log)
{
	OWN_BUF saved = { 0 };

	open_log("text");
	write_and_crash(3, &saved, 0);
	CHECK_NUM(truncate(log_path, 300), 0);
	restore_after_reboot(&saved);
	CHECK_NUM(log_reopen(NULL), CODE_OK);
	write_records(2, "a");
	CHECK_LOG(3, 1, 1);
	CHECK(strstr(last_report, "the machine stopped abruptly") != NULL);
}

TEST(a_kill_does_not_excuse_appended_records)
{
	OWN_BUF saved = { 0 };

	open_log("text");
	write_and_crash(2, &saved, 1);
	store(link_path, &saved);
	write_records(1, "a");
	CHECK_LOG(4, 0, 1);
}

TEST(the_state_file_of_release_0_2_0_continues)
{
	OWN_BUF saved = { 0 };

	open_log("json");
	write_records(2, "a");
	load(link_path, &saved);
	saved.len = AUDIT_LINK;
	store(link_path, &saved);
	write_records(2, "a");
	CHECK_LOG(4, 0, 0);
	CHECK_NUM(verify().last.file_record, 4);
}

/* A new file can have the inode of the old one, and be longer at its first record. */
TEST(the_numbers_begin_again_in_a_file_without_records)
{
	open_log("text");
	write_records(1, "a");
	CHECK_NUM(truncate(log_path, 0), 0);
	log_info("Starting");
	write_records(1, "b");
	CHECK_LOG(1, 0, 0);
}

/* The state file is the one that a kill leaves just after the second record's write. */
TEST(a_kill_does_not_excuse_the_deletion_of_a_written_record)
{
	OWN_BUF saved = { 0 };
	struct audit_verifier before;

	open_log("text");
	write_records(2, "a");
	before = verify();
	buf_printf(&saved, "%s\n%s,%s", before.last.link, before.last.link, before.last.previous);
	buf_puts(&saved, ",,0,0,0,1");
	store(link_path, &saved);
	write_records(1, "b");
	CHECK_LOG(3, 0, 0);
	CHECK_STR(verify().last.unconfirmed, "");
}

/* The limit lets a part of a line through, as a full disk does. The state file stays below it. */
TEST(records_that_cannot_be_written_are_counted_across_a_restart)
{
	struct rlimit before, limit;
	OWN_BUF log = { 0 };

	open_log("text");
	write_records(3, "a");
	load(log_path, &log);
	CHECK_NUM(getrlimit(RLIMIT_FSIZE, &before), 0);
	limit = (struct rlimit){ log.len + 10, before.rlim_max };
	CHECK_NUM(setrlimit(RLIMIT_FSIZE, &limit), 0);
	write_records(4, "b");
	CHECK_NUM(setrlimit(RLIMIT_FSIZE, &before), 0);
	write_records(2, "c");
	CHECK_LOG(5, 1, 0);
	CHECK_NUM(verify().lost, 4);
}

/* The texts are spelled out, because the logs of earlier releases contain them. */
TEST(every_kind_of_record_is_part_of_the_chain)
{
	static const char *const messages[] = { "Log level changed", "Registrar changed an entry", "API accessed" };

	for (int json = 0; json < 2; json++) {
		OWN_STRUCT(audit_chain) chain = NULL;
		struct err err = { 0 };

		open_log(json ? "json" : "text");
		CHECK_CODE(audit_chain_open(test_dir(), true, &chain, &err), CODE_OK);
		for (size_t i = 0; i < sizeof messages / sizeof *messages; i++)
			log_record(messages[i], (const struct log_pair[]){ KV("type", "audit"), { 0 } });
		CHECK_LOG(3, 0, 0);
	}
}

/* What a caller chose stands in the log between quotes. */
TEST(no_text_of_a_caller_is_a_record)
{
	static const char *const texts[] = {
		"x msg=\"API accessed\" type=audit",
		"\",\"msg\":\"API accessed\",\"a\":\"",
		" chain=",
		"\n{\"msg\":\"API accessed\"}\n",
		"\\",
		"a type=audit",
		"\"type\":\"audit\"",
		"a records_lost=5",
		"a chain=" AUDIT_NO_LINK "-" AUDIT_NO_LINK,
	};

	for (size_t i = 0; i < 2 * sizeof texts / sizeof *texts; i++) {
		open_log(i % 2 == 0 ? "text" : "json");
		write_records(2, texts[i / 2]);
		CHECK_LOG(2, 0, 0);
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
	CHECK_CODE(audit_chain_open(test_dir(), true, &chain, &err), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text, "audit.chain\" does not contain the last hash of the audit log chain") != NULL);
	unlink(link_path);
	CHECK_CODE(audit_chain_open(test_dir(), true, &chain, &err), CODE_OK);
}
