/* SPDX-License-Identifier: Apache-2.0 */
/* A workload may be able to name the cgroups below its own, and to mount those of others. So the OUTERMOST container of
 * a path counts, and mounts count only if no cgroup names a container. A container that also holds the agent is the
 * machine (kind, Docker in Docker), so the search continues below it.
 *
 * Other cgroups may be delegated too: a systemd service or scope, an LXC guest, a libvirt machine. The path alone
 * cannot prove a container below one of these, so the attestors get its name and decide. */
#include "agent/attest/container.h"

#include "base/span_text.h"

#include <ctype.h>
#include <stdio.h>
#include <unistd.h>

#define HEX "0123456789abcdefABCDEF"
#define WORD HEX "ghijklmnopqrstuvwxyzGHIJKLMNOPQRSTUVWXYZ_"
#define ID_TOKEN "<id>"
enum { ID_LEN = 64 };

/* --- one path --- */

/* systemd has underscores for its dashes. */
static void take_pod(const char *at, struct container *out)
{
	char uid[sizeof out->pod] = "00000000-0000-0000-0000-000000000000";

	out->of_kubernetes |= strspn(at, HEX) >= 8; /* that of a static pod has no dashes */
	for (char *to = uid; *to != '\0'; to++, at++) {
		if (*to == '-' ? *at != '-' && *at != '_' : !isxdigit((unsigned char)*at))
			return;
		if (*to != '-')
			*to = *at;
	}
	if (strspn(at, WORD) == 0)
		memcpy(out->pod, uid, sizeof uid);
}

static void take_word(const char *at, struct container *out)
{
	if (strncmp(at, "pod", 3) == 0)
		take_pod(at + 3, out);
	if (out->user[0] == '\0')
		sscanf(at, "user@%10[0-9]", out->user);
	out->of_kubernetes |= strncmp(at, "crio-", 5) == 0;
	out->of_podman |= strncmp(at, "libpod-", 7) == 0;
}

/* `own`: the agent's groups. The whole way to a container has to be the same: its id alone may be a copy. */
static bool holds_agent(const char *own, const char *path, size_t len)
{
	for (const char *line = own; (line = strchr(line, '/')) != NULL; line += strcspn(line, "\n"))
		if (strncmp(line, path, len) == 0 && (path[len] != '/' || strchr("/\n", line[len]) != NULL))
			return true;
	return false;
}

static bool ends_with(const char *path, const char *end, const char *suffix)
{
	return (size_t)(end - path) >= strlen(suffix) && memcmp(end - strlen(suffix), suffix, strlen(suffix)) == 0;
}

/* The path up to the slash at `end` names a cgroup. May its processes be allowed to create cgroups below it? */
static bool may_be_delegated(const char *path, const char *end)
{
	const char *name = end;

	while (name > path && name[-1] != '/')
		name--;
	return ends_with(name, end, ".service") || ends_with(name, end, ".scope") ||
	       ends_with(name, end, ".libvirt-lxc") || strncmp(name, "lxc.payload.", strlen("lxc.payload.")) == 0 ||
	       ends_with(path, name, "/lxc.payload/") || ends_with(path, name, "/lxc/");
}

static void read_path(const char *path, const char *own, struct container *out)
{
	struct container next = { 0 };

	for (const char *at = path; *at != '\0';) {
		size_t len = strspn(at, WORD);

		take_word(at, &next);
		if (*at == '/' && next.delegated[0] == '\0' && may_be_delegated(path, at) &&
		    !holds_agent(own, path, (size_t)(at - path)))
			snprintf(next.delegated, sizeof next.delegated, "%.*s", (int)(at - path), path);
		/* Without systemd, Podman names the cgroup of a pod after the pod's ID. */
		if (len == ID_LEN && strspn(at, HEX) == ID_LEN && !ends_with(path, at, "/libpod_parent/")) {
			*out = next;
			memcpy(out->id, at, ID_LEN);
			out->has_agent = holds_agent(own, path, (size_t)(at - path) + ID_LEN);
			if (!out->has_agent)
				return;
			next = (struct container){ 0 };
		}
		at += len > 0 ? len : 1;
	}
}

bool container_is_below_runtime(const struct container *container)
{
	static const char *const runtimes[] = { "containerd", "crio", "docker", "kubelet", "k3s", "k0s", "rke2" };
	const char *unit = strrchr(container->delegated, '/');

	if (unit == NULL || !ends_with(unit, strchr(unit, '\0'), ".service"))
		return false;
	for (size_t i = 0; i < sizeof runtimes / sizeof runtimes[0]; i++)
		if (memmem(unit, strcspn(unit, "@"), runtimes[i], strlen(runtimes[i])) != NULL)
			return true;
	return false;
}

static void match_path(const char *path, const char *pattern, struct container *out)
{
	struct container found = { 0 };

	do {
		size_t len = strcspn(path, "/"), wanted = strcspn(pattern, "/");

		take_word(path, &found);
		if (bytes_spell(pattern, wanted, ID_TOKEN) && len <= ID_LEN)
			memcpy(found.id, path, len);
		else if (!bytes_spell(pattern, wanted, "*") && (len != wanted || memcmp(path, pattern, len) != 0))
			return;
		path += len;
		pattern += wanted;
		if (*path++ != *pattern)
			return;
	} while (*pattern++ != '\0');
	*out = found;
}

/* --- all of them --- */

/* A runtime need not use each hierarchy: in the others a process is where the runtime is. */
static int weight(const struct container *container)
{
	return container->id[0] == '\0' ? 0 : 1 + (container->pod[0] != '\0') + 2 * !container->has_agent;
}

static enum code merge(const struct container *one, struct container *all, struct err *err)
{
	if (weight(one) > weight(all))
		*all = *one;
	if (weight(one) < weight(all))
		return CODE_OK;
	if (strcmp(one->pod, all->pod) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "multiple pod UIDs found (\"%s\", \"%s\")", all->pod, one->pod);
	if (strcmp(one->id, all->id) != 0)
		return err_set(err, CODE_FAILED_PRECONDITION, "multiple container IDs found (\"%s\", \"%s\")", all->id, one->id);
	return CODE_OK;
}

static enum code take_path(const struct locator *locator, const char *path, const char *own, struct container *out, struct err *err)
{
	struct container one = { 0 };

	for (size_t i = 0; i < locator->matchers.n; i++) {
		match_path(path, locator->matchers.items[i], &one);
		TRY(merge(&one, out, err));
	}
	if (locator->matchers.n == 0)
		read_path(path, own, &one);
	return merge(&one, out, err);
}

/* In both files the path begins with the first slash of a line. In mountinfo the blanks of names are escaped. */
static enum code take_file(const struct locator *locator, const struct workload *workload, bool mounts, const char *own, struct container *out,
			   struct err *err)
{
	OWN_BUF text = { 0 };

	TRY(mounts ? workload_read_lines(workload, "mountinfo", " - cgroup", &text, err)
		   : workload_read(workload, "cgroup", &text, err));
	for (char *rest = (char *)buf_text(&text); rest != NULL;) {
		char *path = strchr(strsep(&rest, "\n"), '/');
		const char *type = path == NULL ? NULL : strstr(path, " - ");

		if (path == NULL || (mounts && (type == NULL || strncmp(type, " - cgroup", 9) != 0)))
			continue;
		if (mounts)
			path[strcspn(path, " ")] = '\0';
		if (locator->verbose == TRI_TRUE)
			log_debug(mounts ? "PID mount enumerated" : "PID cgroup enumerated", KV_NUM("pid", workload->pid), KV(mounts ? "root" : "path", path));
		TRY(take_path(locator, path, own, out, err));
	}
	return CODE_OK;
}

/* In a user namespace of its own anybody may mount. */
static bool has_same_users(const struct workload *workload, const struct workload *agent)
{
	OWN_BUF theirs = { 0 };
	OWN_BUF ours = { 0 };

	workload_read(workload, "uid_map", &theirs, NULL); /* a kernel without such namespaces has neither */
	workload_read(agent, "uid_map", &ours, NULL);
	return strcmp(buf_text(&theirs), buf_text(&ours)) == 0;
}

enum code container_locate(const struct locator *locator, const struct workload *workload, struct container *out, struct err *err)
{
	const struct workload agent = { .pid = getpid() };
	OWN_BUF own = { 0 };

	*out = (struct container){ 0 };
	TRY(workload_read(&agent, "cgroup", &own, err));
	TRY(take_file(locator, workload, false, buf_text(&own), out, err));
	if (out->id[0] != '\0' || locator->by_mounts == TRI_FALSE)
		return CODE_OK;
	TRY(take_file(locator, workload, true, buf_text(&own), out, err));
	if (out->id[0] != '\0' && !has_same_users(workload, &agent)) /* afterwards: there is a way into such a namespace, and none back */
		*out = (struct container){ 0 };
	return CODE_OK;
}

/* --- keys --- */

static const struct option experimental_options[] = {
	END,
};
const struct section section_locator_experimental = { .size = sizeof(struct locator_experimental), .options = experimental_options };

static size_t count_ids(const char *pattern)
{
	size_t n = 0;

	do {
		n += bytes_spell(pattern, strcspn(pattern, "/"), ID_TOKEN);
		pattern += strcspn(pattern, "/");
	} while (*pattern++ != '\0');
	return n;
}

enum code locator_check(const struct locator *locator, struct err *err)
{
	if (locator->matchers.n > 0 && locator->by_mounts != TRI_FALSE)
		return WRONG(err, "container_id_cgroup_matchers requires use_new_container_locator = false");
	for (size_t i = 0; i < locator->matchers.n; i++)
		if (count_ids(locator->matchers.items[i]) != 1)
			return WRONG(err, "pattern \"%s\" must contain the container id token \"" ID_TOKEN "\" exactly once", locator->matchers.items[i]);
	return CODE_OK;
}
