/* SPDX-License-Identifier: Apache-2.0 */
/* Finding a workload's container. The input has up to four parts (see input_part): the workload's cgroup file, its
 * mountinfo, the agent's cgroup file, and a pattern for container_id_cgroup_matchers.
 *
 * The IDs are well formed and come from the files. A workload cannot change its container by creating a cgroup below
 * its own, or by mounting one. */
#include "agent/attest/container.h"
#include "fuzz/input.h"

#define HEX "0123456789abcdefABCDEF"
#define OTHER_ID "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"
#define OTHER_CGROUP "/kubepods/pod99999999-9999-9999-9999-999999999999/" OTHER_ID
#define SAME_USERS "0 0 4294967295\n"
#define WORKLOAD "0" /* no real process, and so not the agent, has this ID */

static enum code locate(const struct locator *locator, struct container *out)
{
	struct err err = { 0 };
	enum code rc = container_locate(locator, &(struct workload){ .pid = 0 }, out, &err);

	assert(rc == CODE_OK || (rc == CODE_FAILED_PRECONDITION && err.text[0] != '\0'));
	return rc;
}

static void check_fields(const struct container *found, bool has_pattern, const uint8_t *data, size_t size)
{
	size_t id_len = strnlen(found->id, sizeof found->id);

	assert(id_len <= 64 && memmem(data, size, found->id, id_len) != NULL);
	assert(has_pattern || id_len == 0 || strspn(found->id, HEX) == 64);
	assert(found->pod[0] == '\0' || (strlen(found->pod) == 36 && strspn(found->pod, HEX "-") == 36));
	assert(found->user[strspn(found->user, "0123456789")] == '\0');
}

static void check_unchanged(const struct locator *locator, const struct container *before)
{
	struct container after;

	assert(locate(locator, &after) == CODE_OK);
	assert(strcmp(after.id, before->id) == 0 && strcmp(after.pod, before->pod) == 0);
	assert(strcmp(after.user, before->user) == 0);
}

/* Mounts do not count if a cgroup names the container, or if the workload has its own user namespace. */
static void check_mounts(const struct locator *locator)
{
	struct locator without_mounts = *locator;
	struct container found;

	without_mounts.by_mounts = TRI_FALSE;
	if (locate(&without_mounts, &found) != CODE_OK)
		return;
	input_write(WORKLOAD, "mountinfo", input_text("1 1 0:1 " OTHER_CGROUP " /mnt rw - cgroup2 none rw\n"));
	if (found.id[0] == '\0') {
		input_write(WORKLOAD, "uid_map", input_text("0 1000 1\n"));
		found = (struct container){ 0 };
	}
	check_unchanged(locator, &found);
}

static void check_child_cgroup(struct span cgroups)
{
	const struct locator locator = { .by_mounts = TRI_FALSE };
	struct container found;
	OWN_BUF line = { 0 };

	buf_append(&line, cgroups.data, cgroups.len);
	line.len = strcspn(buf_text(&line), "\n");
	input_write(WORKLOAD, "cgroup", buf_span(&line));
	assert(locate(&locator, &found) == CODE_OK);
	if (found.id[0] == '\0' || found.has_agent)
		return;
	buf_puts(&line, OTHER_CGROUP);
	input_write(WORKLOAD, "cgroup", buf_span(&line));
	check_unchanged(&locator, &found);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	struct span rest = { data, size }, cgroups = input_part(&rest);
	struct locator locator = { .by_mounts = TRI_TRUE };
	OWN_BUF agent = { 0 }, pattern = { 0 };
	struct container found;
	const char *patterns[1];

	setenv("HOST_PROC", test_dir(), 1);
	buf_printf(&agent, "%d", (int)getpid());
	input_write(WORKLOAD, "cgroup", cgroups);
	input_write(WORKLOAD, "mountinfo", input_part(&rest));
	input_write(WORKLOAD, "uid_map", input_text(SAME_USERS));
	input_write(buf_text(&agent), "cgroup", input_part(&rest));
	input_write(buf_text(&agent), "uid_map", input_text(SAME_USERS));
	if (rest.len > 0) {
		buf_append(&pattern, rest.data, rest.len);
		patterns[0] = buf_text(&pattern);
		locator = (struct locator){ .by_mounts = TRI_FALSE, .matchers = { .items = patterns, .n = 1 } };
	}
	if (locator_check(&locator, NULL) != CODE_OK)
		return 0;
	if (locate(&locator, &found) == CODE_OK)
		check_fields(&found, rest.len > 0, data, size);
	check_mounts(&locator);
	check_child_cgroup(cgroups);
	return 0;
}
