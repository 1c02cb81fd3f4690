/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestor "docker": labels, environment and image of a process's container, as Docker or Podman tells them. */
#include "agent/attest/container.h"

#include "agent/attest/caller_log.h"
#include "base/clock.h"
#include "base/gojson.h"
#include "base/task.h"
#include "net/http_client.h"

#define UNIX "unix://"
#define TCP "tcp://"
#define ROOTLESS_SOCKET UNIX "/run/user/%d/podman/podman.sock"
enum { ANSWER_MS = 10 * 1000, ANSWER_MAX = 8 << 20, FIRST_PAUSE_MS = 100, LAST_PAUSE_MS = 400 };

struct docker_keys {
	const char *docker, *podman, *podman_of_user, *version;
	enum tri rootless;
	struct locator locator;
};

static const struct option options[] = {
	OPT(STRING, docker_keys, docker, "docker_socket_path", NULL,
	    "Address of the Docker daemon, starting with `unix://` or `tcp://`. Default: "
	    "`unix:///var/run/docker.sock`"),
	OPT(STRING, docker_keys, podman, "podman_socket_path", NULL,
	    "Address of the Podman service, starting with `unix://` or `tcp://`. Default: `docker_socket_path` if "
	    "that is set, otherwise `unix:///run/podman/podman.sock`"),
	OPT(BOOL, docker_keys, rootless, "use_rootless_podman", NULL,
	    "Attest rootless Podman containers. The agent then trusts what each user's own service reports, so any "
	    "user can claim any `docker` selector. Default: false (SPIRE 1.16)"),
	OPT(STRING, docker_keys, podman_of_user, "podman_socket_path_template", NULL,
	    "Address of each user's rootless Podman service, where `%d` is the user ID. Also set "
	    "`use_rootless_podman`. Default: `" ROOTLESS_SOCKET "`"),
	OPT(STRING, docker_keys, version, "docker_version", NULL,
	    "Docker API version to request, such as `1.41`. Default: the daemon's version"),
	OPT(STRINGS, docker_keys, locator.matchers, "container_id_cgroup_matchers", NULL,
	    "Patterns of cgroup paths that contain the container ID. `<id>` matches the ID and must occur exactly "
	    "once; `*` matches any one path segment. Requires `use_new_container_locator = false`"),
	LOCATOR_OPTIONS(docker_keys),
	END,
};

static const char *after(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

static bool is_rootless_podman(const struct container *container)
{
	return container->of_podman && container->user[0] != '\0';
}

static const char *daemon_of(const struct docker_keys *keys, const struct container *container, struct arena *arena)
{
	const char *pattern = keys->podman_of_user, *mark = strstr(pattern, "%d");

	if (!is_rootless_podman(container))
		return container->of_podman ? keys->podman : keys->docker;
	return arena_printf(arena, "%.*s%s%s", (int)(mark - pattern), pattern, container->user, mark + strlen("%d"));
}

/* `kind` is "containers" or "images". */
static enum code inspect(const struct docker_keys *keys, struct task_conn_options to, const char *kind,
			 const char *name, struct arena *arena, const struct json **out, struct err *err)
{
	struct http_client_request request = { to, .host = to.address != NULL ? to.address : "localhost" };
	OWN_HTTP_CLIENT client = { 0 };
	OWN_BUF target = { 0 };
	struct io_reader body;

	if (keys->version != NULL)
		buf_printf(&target, "/v%s", keys->version + (keys->version[0] == 'v'));
	buf_printf(&target, "/%s/", kind);
	url_escape(&target, name, "/:@");
	buf_puts(&target, "/json");
	request.target = buf_text(&target);
	TRY(http_client_get(&client, &request, err));
	TRY(http_client_body(&client, &body, err));
	return json_walk(&body, NULL, arena, out, err);
}

/* The owner of a delegated cgroup can name a cgroup after any container. A container that really runs there has its
 * first process there too. */
static enum code check_owner(const struct locator *locator, const struct container *container, const struct json *about, struct err *err)
{
	const struct json *number = json_get(json_get(about, "State"), "Pid");
	struct container first = { 0 };
	int64_t pid;

	if (container->user[0] == '\0' && container->delegated[0] == '\0')
		return CODE_OK;
	if (number != NULL && json_int64(number, &pid) && pid > 0 && pid <= INT32_MAX)
		TRY(container_locate(locator, &(struct workload){ .pid = (pid_t)pid }, &first, err));
	if (strcmp(first.user, container->user) != 0)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the caller's cgroup is controlled by user %s, but the container does not run in that "
			       "user's cgroups",
			       container->user);
	if (strcmp(first.delegated, container->delegated) != 0)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the caller's cgroup is controlled by %s, but the container does not run there",
			       container->delegated);
	return CODE_OK;
}

static void add_selectors(const struct json *config, struct buf *selectors)
{
	for (const struct json *label = json_first(config, "Labels", JSON_OBJECT); label != NULL; label = label->next)
		if (label->kind == JSON_STRING)
			texts_add(selectors, "docker:label:%s:%s", label->name, label->text);
	for (const struct json *variable = json_first(config, "Env", JSON_ARRAY); variable != NULL; variable = variable->next)
		if (variable->kind == JSON_STRING)
			texts_add(selectors, "docker:env:%s", variable->text);
	if (json_text_of(config, "Image")[0] != '\0')
		texts_add(selectors, "docker:image_id:%s", json_text_of(config, "Image"));
}

/* The container records the ID of its image. That is safer than a lookup by name, because the tag may have moved to
 * another image since the container started. Only old versions of Podman report a name there. */
static void add_image_digest(const struct docker_keys *keys, struct task_conn_options to, const struct json *about,
			     struct arena *arena, struct buf *selectors)
{
	const char *id = json_text_of(about, "Image"), *name = json_text_of(json_get(about, "Config"), "Image");
	const struct json *image;
	struct err ignored; /* as in SPIRE, the other selectors still count */

	if (after(id, "sha256:") == NULL) {
		if (name[0] == '\0' || inspect(keys, to, "images", name, arena, &image, &ignored) != CODE_OK)
			return;
		id = json_text_of(image, "Id");
	}
	if (id[0] != '\0')
		texts_add(selectors, "docker:image_config_digest:%s", id);
}

static enum code ask(const struct docker_keys *keys, const struct container *container, struct task_conn_options to,
		     struct buf *selectors, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *daemon = daemon_of(keys, container, arena);
	const struct json *about;

	to.unix_path = after(daemon, UNIX);
	to.address = after(daemon, TCP);
	if (inspect(keys, to, "containers", container->id, arena, &about, err) != CODE_OK)
		return err_wrap(err, CODE_UNAVAILABLE, "unable to inspect container %s at %s", container->id, daemon);
	TRY(check_owner(&keys->locator, container, about, err));
	add_selectors(json_get(about, "Config"), selectors);
	add_image_digest(keys, to, about, arena, selectors);
	return CODE_OK;
}

static enum code attest(const struct workload_attestor *attestor, const struct workload *workload, struct buf *selectors, struct err *err)
{
	struct task_conn_options to = { .pool = workload->pool, .semaphore = attestor->self, .max = ANSWER_MAX };
	const struct docker_keys *keys = attestor->keys;
	struct container container;

	to.deadline_ms = clock_mono_ms() + ANSWER_MS;
	TRY(container_locate(&keys->locator, workload, &container, err));
	if (container.id[0] == '\0')
		return CODE_OK;
	if (is_rootless_podman(&container) && keys->rootless != TRI_TRUE) {
		log_for_caller(
			LOG_WARN, task_owner(),
			"A rootless Podman container gets no docker selectors, because use_rootless_podman is off",
			KV_NUM("pid", workload->pid), KV("container_id", container.id));
		return CODE_OK;
	}
	for (int64_t pause_ms = FIRST_PAUSE_MS;; pause_ms *= 2) {
		enum code rc = ask(keys, &container, to, selectors, err);

		if (rc == CODE_OK || pause_ms > LAST_PAUSE_MS || clock_mono_ms() + pause_ms >= to.deadline_ms)
			return rc;
		TRY(task_sleep(pause_ms));
	}
}

static enum code ping(const char *daemon, struct conn_pool *pool, struct err *err)
{
	struct http_client_request request = { .conn = { .pool = pool, .max = ANSWER_MAX }, .target = "/_ping" };
	OWN_HTTP_CLIENT client = { 0 };
	struct io_reader body;

	request.conn.unix_path = after(daemon, UNIX);
	request.conn.address = after(daemon, TCP);
	request.conn.deadline_ms = clock_mono_ms() + ANSWER_MS;
	request.host = request.conn.address != NULL ? request.conn.address : "localhost";
	if (http_client_get(&client, &request, err) == CODE_OK && http_client_body(&client, &body, err) == CODE_OK)
		return CODE_OK;
	return err_wrap(err, CODE_UNAVAILABLE, "unable to reach %s", daemon);
}

/* One daemon is enough. The services of rootless Podman come and go with their users. */
static enum code probe(const struct workload_attestor *attestor, const struct workload *agent,
		       struct buf *selectors __attribute__((unused)), struct err *err)
{
	const struct docker_keys *keys = attestor->keys;

	if (keys->rootless == TRI_TRUE ||
	    (keys->podman != keys->docker && ping(keys->podman, agent->pool, err) == CODE_OK))
		return CODE_OK;
	return ping(keys->docker, agent->pool, err);
}

static enum code check_daemon(const char *key, const char *daemon, struct err *err)
{
	if (daemon != NULL && after(daemon, UNIX) == NULL && after(daemon, TCP) == NULL)
		return WRONG(err, "%s \"%s\" must start with " UNIX " or " TCP, key, daemon);
	return CODE_OK;
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct docker_keys *keys = data;

	TRY(locator_check(&keys->locator, err));
	TRY(check_daemon("docker_socket_path", keys->docker, err));
	TRY(check_daemon("podman_socket_path", keys->podman, err));
	TRY(check_daemon("podman_socket_path_template", keys->podman_of_user, err));
	if (keys->podman_of_user != NULL && strstr(keys->podman_of_user, "%d") == NULL)
		return WRONG(err, "podman_socket_path_template must contain %%d, the placeholder for the user ID");
	/* Such a file turns rootless Podman on in SPIRE 1.15, and leaves it off in SPIRE 1.16. */
	if (keys->podman_of_user != NULL && keys->rootless == TRI_UNSET)
		return WRONG(
			err,
			"podman_socket_path_template needs use_rootless_podman = true or false; with true, the agent "
			"attests rootless containers, and any user can claim any docker selector");
	if (keys->podman_of_user == NULL)
		keys->podman_of_user = ROOTLESS_SOCKET;
	if (keys->podman == NULL)
		keys->podman = keys->docker != NULL ? keys->docker : UNIX "/run/podman/podman.sock";
	if (keys->docker == NULL)
		keys->docker = UNIX "/var/run/docker.sock";
	workload_attestor_add(c, &(struct workload_attestor){ .name = "docker",
							      .keys = keys,
							      .attest = attest,
							      .probe = probe,
							      .self = task_conn_semaphore(c->arena) });
	return CODE_OK;
}

PLUGIN(workload_docker) = { .type = "WorkloadAttestor", .name = "docker", .keys = { .size = sizeof(struct docker_keys), .options = options }, .check = check };
