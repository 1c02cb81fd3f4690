/* SPDX-License-Identifier: Apache-2.0 */
/* Docker's or Podman's description of a container. The input is the JSON document.
 *
 * A user's container is accepted only if its first process runs in that user's cgroups. Labels and variables, which the
 * container's owner chooses, cannot add a selector of another kind. */
#include "agent/attest/workload_docker.c"

#include "fuzz/input.h"

#define ID "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

static void write_processes(void)
{
	OWN_BUF agent = { 0 };

	setenv("HOST_PROC", test_dir(), 1);
	input_write("2000000001", "cgroup", input_text("0::/user.slice/user@1000.service/libpod-" ID ".scope\n"));
	input_write("2000000002", "cgroup", input_text("0::/user.slice/user@1001.service/libpod-" ID ".scope\n"));
	buf_printf(&agent, "%d", (int)getpid());
	input_write(buf_text(&agent), "cgroup", input_text("0::/\n"));
}

static void check_selectors(const struct json *config, size_t size)
{
	OWN_BUF selectors = { 0 };
	size_t images = 0;

	add_selectors(config, &selectors);
	assert(selectors.len <= 5 * size);
	TEXTS_FOR (selector, buf_text(&selectors)) {
		if (after(selector, "docker:label:") != NULL || after(selector, "docker:env:") != NULL)
			continue;
		images++;
		assert(after(selector, "docker:image_id:") != NULL && images == 1);
		assert(strcmp(after(selector, "docker:image_id:"), json_text_of(config, "Image")) == 0);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct locator locator = { .by_mounts = TRI_FALSE };
	static struct container container;
	struct input_stream stream = input_stream((struct span){ data, size }, 64);
	OWN_STRUCT(arena) arena = arena_new();
	const struct json *about, *pid;
	struct err err = { 0 };
	bool is_owner;

	if (container.id[0] == '\0') {
		write_processes();
		assert(container_locate(&locator, &(struct workload){ .pid = 2000000001 }, &container, &err) ==
		       CODE_OK);
		assert(strcmp(container.id, ID) == 0 && strcmp(container.user, "1000") == 0);
	}
	if (json_walk(&(struct io_reader){ input_stream_read, &stream }, NULL, arena, &about, &err) != CODE_OK)
		return 0;
	pid = json_get(json_get(about, "State"), "Pid");
	is_owner = pid != NULL && pid->kind == JSON_NUMBER && strcmp(pid->text, "2000000001") == 0;
	assert((check_owner(&locator, &container, about, &err) == CODE_OK) == is_owner);
	check_selectors(json_get(about, "Config"), size);
	return 0;
}
