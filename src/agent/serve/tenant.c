/* SPDX-License-Identifier: Apache-2.0 */
#include "agent/serve/tenant.h"

#include "agent/attest/workload.h"

#include <fnmatch.h>
#include <unistd.h>

#define HEX4 "[0-9a-f][0-9a-f][0-9a-f][0-9a-f]"
#define HEX8 HEX4 HEX4

/* The names of cgroups that hold one tenant. */
static const char *const patterns[] = {
	"*.service",     "*.scope",       "user-[0-9]*.slice",
	"lxc.payload.*", "*pod" HEX8 "*", "*" HEX8 HEX8 HEX8 HEX8 "*", /* a container ID */
};

static bool holds_tenant(const char *name)
{
	for (size_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++)
		if (fnmatch(patterns[i], name, 0) == 0)
			return true;
	return false;
}

/* A cgroup that also holds the agent stands for the machine, such as a Kubernetes node that runs in a container. */
static bool holds_agent(const char *path)
{
	static char *own; /* read once: it is needed for each connection */
	size_t len = strlen(path);

	if (own == NULL) {
		OWN_BUF text = { 0 };

		workload_read(&(struct workload){ .pid = getpid() }, "cgroup", &text, NULL);
		own = xstrdup(buf_text(&text));
	}
	for (const char *line = own; (line = strchr(line, '/')) != NULL; line += strcspn(line, "\n"))
		if (strncmp(line, path, len) == 0 && strchr("/\n", line[len]) != NULL)
			return true;
	return false;
}

/* Cuts the path after its tenant. Returns false if it has none. */
static bool cut_after_tenant(char *path)
{
	for (char *slash = path; slash != NULL;) {
		const char *name = slash + 1;

		slash = strchr(name, '/');
		if (slash != NULL)
			*slash = '\0';
		if (holds_tenant(name) && !holds_agent(path))
			return true;
		if (slash != NULL)
			*slash = '/';
	}
	return false;
}

void tenant_of(pid_t pid, struct buf *out)
{
	const char *longest = "";
	OWN_BUF text = { 0 };

	if (workload_read(&(struct workload){ .pid = pid }, "cgroup", &text, NULL) != CODE_OK)
		return;
	/* With cgroups v1 there is one line for each hierarchy. */
	for (char *rest = (char *)buf_text(&text); rest != NULL;) {
		char *path = strchr(strsep(&rest, "\n"), '/');

		if (path != NULL && cut_after_tenant(path)) {
			buf_puts(out, path);
			return;
		}
		if (path != NULL && strlen(path) > strlen(longest))
			longest = path;
	}
	buf_puts(out, longest);
}
