/* SPDX-License-Identifier: Apache-2.0 */
/* Workload attestation with a fake /proc (HOST_PROC), a fake Docker daemon and a fake kubelet. */
#include "agent/attest/container.h"

#include "lib/fake_http.h"

#define ID_A "aaaaaaaaaaaaaaaa0123456789abcdef0123456789abcdef0123456789abcdef"
#define ID_B "bbbbbbbbbbbbbbbb0123456789abcdef0123456789abcdef0123456789abcdef"
#define ID_C "cccccccccccccccc0123456789abcdef0123456789abcdef0123456789abcdef"
#define POD "2c48913c-b29f-11e7-9350-020968147796"
#define POD_SLICE "kubepods-burstable-pod2c48913c_b29f_11e7_9350_020968147796.slice"
#define OTHER_POD "00000000-1111-2222-3333-444444444444"
#define USER_SLICE "/user.slice/user-1000.slice/user@1000.service"
#define HOST_UID_MAP "0 0 4294967295\n"

enum { CALLER = 10000001, CONTAINER_INIT = 10000002 }; /* above any real process ID */

static void write_proc(pid_t pid, const char *name, const char *text)
{
	write_text(FORMAT("proc/%d/%s", (int)pid, name), text);
}

static void set_cgroup(pid_t pid, const char *path)
{
	write_proc(pid, "cgroup", FORMAT("0::%s\n", path));
}

static void setup(void)
{
	agent_fixture_open();
	setenv("HOST_PROC", path_of("proc"), 1);
	set_cgroup(getpid(), "/system.slice/trefoil-agent.service");
	write_proc(getpid(), "uid_map", HOST_UID_MAP);
	set_cgroup(CALLER, "/");
	write_proc(CALLER, "uid_map", HOST_UID_MAP);
	write_proc(CALLER, "mountinfo", "");
}

#define ATTEST_TEST(name) TEST_WITH(setup, agent_fixture_close, name)

/* --- finding the container --- */

static struct container container;

static enum code locate(struct locator locator)
{
	return container_locate(&locator, &(struct workload){ .pid = CALLER }, &container, &err);
}

static const char *container_id(void)
{
	CHECK_CODE(locate((struct locator){ .by_mounts = TRI_TRUE }), CODE_OK);
	return container.id;
}

ATTEST_TEST(the_cgroup_layouts_of_common_runtimes_are_understood)
{
	static const struct {
		const char *path, *id, *pod, *user;
	} cases[] = {
		{ "/docker/" ID_A, ID_A, "", "" },
		{ "/system.slice/docker-" ID_A ".scope", ID_A, "", "" },
		{ "/kubepods/burstable/pod" POD "/" ID_A, ID_A, POD, "" },
		{ "/kubepods.slice/" POD_SLICE "/cri-containerd-" ID_A ".scope", ID_A, POD, "" },
		{ "/system.slice/containerd.service/" POD_SLICE ":cri-containerd:" ID_A, ID_A, POD, "" },
		{ "/../crio-" ID_A ".scope", ID_A, "", "" },
		{ USER_SLICE "/user.slice/libpod-" ID_A ".scope/container", ID_A, "", "1000" },
		{ "/libpod_parent/libpod-" ID_A, ID_A, "", "" },
		{ "/libpod_parent/" ID_B "/libpod-" ID_A, ID_A, "", "" },
		{ "/libpod_parent/" ID_B "/conmon", "", "", "" },
		{ "/machine.slice/machine-libpod_pod_" ID_B ".slice/libpod-" ID_A ".scope/container", ID_A, "", "" },
		{ "/docker/" ID_A "/libpod_parent/" ID_B "/libpod-" ID_C, ID_A, "", "" },
		{ "/system.slice/sshd.service", "", "", "" },
		{ "/docker/" ID_A "0", "", "", "" },
		{ "/docker/x" ID_A, "", "", "" },
		{ "/kubepods/pod" POD "0/" ID_A, ID_A, "", "" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		set_cgroup(CALLER, cases[i].path);
		CHECK_STR(container_id(), cases[i].id);
		CHECK_STR(container.pod, cases[i].pod);
		CHECK_STR(container.user, cases[i].user);
	}
}

ATTEST_TEST(cgroups_that_a_container_creates_do_not_change_its_identity)
{
	set_cgroup(CALLER, "/docker/" ID_A "/kubepods/pod" POD "/" ID_B);
	CHECK_STR(container_id(), ID_A);
	CHECK_STR(container.pod, "");
}

ATTEST_TEST(the_container_that_holds_the_agent_counts_as_the_host)
{
	set_cgroup(getpid(), "/docker/" ID_A "/system.slice/trefoil-agent.service");
	set_cgroup(CALLER, "/docker/" ID_A "/kubepods/pod" POD "/" ID_B);
	CHECK_STR(container_id(), ID_B);
	CHECK_STR(container.pod, POD);
	set_cgroup(CALLER, "/elsewhere/" ID_A "/" ID_B); /* only the ID is the same */
	CHECK_STR(container_id(), ID_A);
}

ATTEST_TEST(cgroup_v1_hierarchies_must_not_contradict_each_other)
{
	write_proc(CALLER, "cgroup", "3:rdma:/\n2:cpu:/docker/" ID_A "\n1:name=systemd:/docker/" ID_A "\n0::/init\n");
	CHECK_STR(container_id(), ID_A);
	write_proc(CALLER, "cgroup", "2:cpu:/docker/" ID_A "\n1:memory:/docker/" ID_B "\n");
	CHECK_ERROR(locate((struct locator){ 0 }), CODE_FAILED_PRECONDITION, "multiple container IDs found");
	write_proc(CALLER, "cgroup", "2:cpu:/pod" POD "/" ID_A "\n1:memory:/pod" OTHER_POD "/" ID_A "\n");
	CHECK_ERROR(locate((struct locator){ 0 }), CODE_FAILED_PRECONDITION, "multiple pod UIDs found");
}

ATTEST_TEST(cgroup_mounts_are_a_fallback_within_the_agents_user_namespace)
{
	write_proc(CALLER, "mountinfo",
		   "30 20 8:1 /var/lib/docker/containers/" ID_B "/hosts /etc/hosts rw - ext4 /dev/sda1 rw\n"
		   "31 20 0:26 / /mnt/" ID_B " ro - cgroup2 cgroup rw\n"
		   "32 20 0:26 /docker/" ID_A " /sys/fs/cgroup ro master:9 - cgroup2 cgroup rw\n");
	CHECK_STR(container_id(), ID_A);
	CHECK_CODE(locate((struct locator){ .by_mounts = TRI_FALSE }), CODE_OK);
	CHECK_STR(container.id, "");

	set_cgroup(CALLER, "/docker/" ID_C);
	CHECK_STR(container_id(), ID_C);

	set_cgroup(CALLER, "/");
	write_proc(CALLER, "uid_map", "0 1000 1\n");
	CHECK_STR(container_id(), "");
}

ATTEST_TEST(a_cgroup_matcher_must_match_the_whole_path)
{
	static const char *const cases[][2] = {
		{ "/my.slice/x/short-id", "short-id" },
		{ "/my.slice/x/id/below", "" },
		{ "/my.slice/x", "" },
		{ "/my.slices/x/id", "" },
		{ "/docker/" ID_A, "" },
		{ "/my.slice/x/" ID_A "0", "" },
	};
	const char *patterns[] = { "/my.slice/*/<id>" };

	for (size_t i = 0; i < LENGTH(cases); i++) {
		set_cgroup(CALLER, cases[i][0]);
		CHECK_CODE(locate((struct locator){ .by_mounts = TRI_FALSE, .matchers = { patterns, 1 } }), CODE_OK);
		CHECK_STR(container.id, cases[i][1]);
	}
}

/* --- attestors --- */

static uint64_t failed;

static enum code attest_task(void *selectors)
{
	return workload_attest(&config, &(struct workload){ .pid = CALLER, .pool = pool }, selectors, &failed, &err);
}

/* Returns the caller's selectors, separated by spaces. */
static const char *attest_with(const char *attestors)
{
	OWN_BUF selectors = { 0 };

	CHECK_CODE(load_config(INSECURE, FORMAT(KEYS_MEMORY JOIN_TOKEN "%s", attestors)), CODE_OK);
	CHECK_CODE(workload_attestors_open(&config, &err), CODE_OK);
	run_task(attest_task, &selectors);
	close_agent();
	workload_attestors_close(&config);
	return words_of(buf_text(&selectors));
}

static const char *attest(const char *name, const char *data)
{
	return attest_with(FORMAT("WorkloadAttestor \"%s\" { plugin_data { %s } }", name, data));
}

/* --- unix --- */

/* The IDs are too large to have names on this machine. */
#define STATUS "Name:\tapp\nUid:\t1\t2000000001\t3\t4\nGid:\t5\t2000000002\t7\t8\n"
#define UNIX_IDS "unix:uid:2000000001 unix:gid:2000000002"

ATTEST_TEST(unix_reports_the_effective_ids_and_the_supplementary_groups)
{
	write_proc(CALLER, "status", STATUS "Groups:\t2000000003 2000000004 \nNStgid:\t9\n");
	CHECK_STR(attest("unix", ""), UNIX_IDS " unix:supplementary_gid:2000000003 unix:supplementary_gid:2000000004");
	write_proc(CALLER, "status", STATUS "Groups:\t \n9\n");
	CHECK_STR(attest("unix", ""), UNIX_IDS);
	write_proc(CALLER, "status", "Name:\tapp\nUid:\t1\t0\t1\t1\nGid:\t5\t2000000002\t7\t8\n");
	CHECK_STR(attest("unix", ""), "unix:uid:0 unix:user:root unix:gid:2000000002");
}

ATTEST_TEST(unix_is_not_misled_by_the_process_name)
{
	write_proc(CALLER, "status", "Name:\t\\nUid:\t0\t0\nUid:\t1\t2000000001\t3\t4\nGid:\t5\t2000000002\t7\t8\n");
	CHECK_STR(attest("unix", ""), UNIX_IDS);
}

ATTEST_TEST(unix_hashes_the_executable_up_to_the_size_limit)
{
	const char *path = write_text("program", "abc");

	write_proc(CALLER, "status", STATUS);
	CHECK_NUM(symlink(path, path_of(FORMAT("proc/%d/exe", CALLER))), 0);
	CHECK_STR(attest("unix", "discover_workload_path = true workload_size_limit = 3"),
		  FORMAT(UNIX_IDS " unix:path:%s unix:sha256:%s", path,
			 "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"));
	CHECK_STR(attest("unix", "discover_workload_path = true workload_size_limit = -1"),
		  FORMAT(UNIX_IDS " unix:path:%s", path));
	CHECK_STR(attest("unix", "discover_workload_path = true workload_size_limit = 2"), "");
	CHECK(logged("exceeds size limit"));
}

/* --- docker --- */

/* Returns the plugin's configuration. */
static const char *start_docker(void)
{
	const char *data = FORMAT("docker_socket_path = \"unix://%s\"", fake_http_start_unix("1000.sock"));

	fake_http_respond(200, FORMAT("{\"State\":{\"Pid\":%d},\"Config\":{\"Image\":\"web:1\",\"Env\":[\"A=b\"],"
				      "\"Labels\":{\"app\":\"web\"}}}",
				      CONTAINER_INIT));
	return data;
}

#define DOCKER_SELECTORS "docker:label:app:web docker:env:A=b docker:image_id:web:1"

ATTEST_TEST(docker_reports_labels_environment_and_image)
{
	const char *data = FORMAT("%s docker_version = \"1.41\"", start_docker());

	CHECK_STR(attest("docker", data), "");
	CHECK_STR(http.requests, "");
	set_cgroup(CALLER, "/docker/" ID_A);
	CHECK_STR(attest("docker", data), DOCKER_SELECTORS);
	CHECK_STR(http.requests,
		  "GET /v1.41/containers/" ID_A "/json HTTP/1.1\nGET /v1.41/images/web:1/json HTTP/1.1\n");
}

ATTEST_TEST(a_failing_attestor_does_not_affect_the_others)
{
	const char *docker = FORMAT("WorkloadAttestor \"docker\" { plugin_data { %s } } ", start_docker());

	fake_http_respond(404, "no such container");
	set_cgroup(CALLER, "/docker/" ID_A);
	write_proc(CALLER, "status", STATUS);
	CHECK_STR(attest_with(FORMAT("%s" UNIX_ATTESTOR, docker)), UNIX_IDS);
	CHECK(logged("no such container"));
}

ATTEST_TEST(a_user_cannot_claim_a_container_by_naming_a_cgroup_after_it)
{
	const char *data = start_docker();

	set_cgroup(CALLER, USER_SLICE "/docker-" ID_A ".scope");
	set_cgroup(CONTAINER_INIT, "/system.slice/docker-" ID_A ".scope");
	CHECK_STR(attest("docker", data), "");
	CHECK(logged("controlled by user 1000"));
}

ATTEST_TEST(a_rootless_container_is_inspected_only_with_use_rootless_podman)
{
	const char *sockets = FORMAT("docker_socket_path = \"unix://%s\" podman_socket_path_template = \"unix://%s\"",
				     path_of("absent.sock"), path_of("%d.sock"));

	start_docker();
	set_cgroup(CALLER, USER_SLICE "/libpod-" ID_A ".scope");
	set_cgroup(CONTAINER_INIT, USER_SLICE "/libpod-" ID_A ".scope");
	CHECK_STR(attest("docker", FORMAT("%s use_rootless_podman = true", sockets)), DOCKER_SELECTORS);
	CHECK_STR(attest("docker", FORMAT("%s use_rootless_podman = false", sockets)), "");
	CHECK(logged("use_rootless_podman is off"));
	CHECK_STR(attest("docker", FORMAT("podman_socket_path = \"unix://%s\"", path_of("1000.sock"))), "");
}

/* --- k8s --- */

#define WEB_POD                                                                                                        \
	"{\"metadata\":{\"uid\":\"" POD "\",\"name\":\"web-0\",\"namespace\":\"prod\",\"labels\":{\"app\":\"web\"},"   \
	"\"ownerReferences\":[{\"kind\":\"Job\",\"name\":\"web\",\"uid\":\"7\"}]},"                                    \
	"\"spec\":{\"serviceAccountName\":\"sa\",\"nodeName\":\"n1\"},\"status\":{\"containerStatuses\":["             \
	"{\"name\":\"app\",\"containerID\":\"containerd://" ID_A "\",\"image\":\"web:1\",\"imageID\":\"web@d\"},"      \
	"{\"name\":\"pending\",\"image\":\"web:1\",\"imageID\":\"web@d\"}],\"initContainerStatuses\":["                \
	"{\"name\":\"init\",\"containerID\":\"containerd://" ID_B "\",\"image\":\"i:1\",\"imageID\":\"i@d\"}]}}"
#define POD_SELECTORS                                                                                                  \
	"k8s:sa:sa k8s:ns:prod k8s:node-name:n1 k8s:pod-uid:" POD " k8s:pod-name:web-0 k8s:pod-image:web:1 "           \
	"k8s:pod-image:web@d k8s:pod-image-count:2 k8s:pod-init-image:i:1 k8s:pod-init-image:i@d "                     \
	"k8s:pod-init-image-count:1 k8s:pod-label:app:web k8s:pod-owner:Job:web k8s:pod-owner-uid:Job:7"
#define POD_WITH(id)                                                                                                   \
	"{\"metadata\":{\"uid\":\"" OTHER_POD "\"},\"status\":{\"containerStatuses\":[{\"containerID\":\"x://" id      \
	"\"}]}}"

static const char *attest_k8s(const char *cgroup, const char *pods, const char *more_data)
{
	int port;

	fake_http_start(listen_on_loopback(&port));
	fake_http_respond(200, FORMAT("{\"kind\":\"PodList\",\"items\":[%s]}", pods));
	set_cgroup(CALLER, cgroup);
	return attest("k8s",
		      FORMAT("kubelet_read_only_port = %d max_poll_attempts = 3 poll_retry_interval = \"20ms\" %s",
			     port, more_data));
}

ATTEST_TEST(k8s_reports_the_pod_and_only_the_callers_container)
{
	CHECK_STR(attest_k8s("/kubepods/pod" POD "/" ID_A, POD_WITH(ID_C) "," WEB_POD, ""),
		  POD_SELECTORS " k8s:container-name:app k8s:container-image:web:1 k8s:container-image:web@d");
	CHECK_STR(http.requests, "GET /pods HTTP/1.1\n");
	CHECK_STR(attest_k8s("/../crio-" ID_B ".scope", WEB_POD, ""),
		  POD_SELECTORS " k8s:container-name:init k8s:container-image:i:1 k8s:container-image:i@d");
}

ATTEST_TEST(k8s_polls_for_a_container_that_its_pod_does_not_list)
{
	CHECK_STR(attest_k8s("/kubepods/pod" POD "/" ID_C, POD_WITH(ID_C) "," WEB_POD, ""), "");
	CHECK_STR(http.requests, "GET /pods HTTP/1.1\nGET /pods HTTP/1.1\nGET /pods HTTP/1.1\n");
	CHECK(logged("no selectors found after max poll attempts"));
}

ATTEST_TEST(k8s_without_container_selectors_needs_only_the_pod)
{
	CHECK_STR(attest_k8s("/kubepods/pod" POD "/" ID_C, WEB_POD, "disable_container_selectors = true"),
		  POD_SELECTORS);
	CHECK_STR(attest_k8s("/kubepods/pod" POD "/" ID_A, WEB_POD, "disable_container_selectors = true"),
		  POD_SELECTORS);
}

ATTEST_TEST(k8s_rejects_ambiguous_and_user_controlled_containers)
{
	CHECK_STR(attest_k8s("/../crio-" ID_A ".scope", WEB_POD "," POD_WITH(ID_A), ""), "");
	CHECK(logged("two pods found with same container Id"));
	CHECK_STR(attest_k8s(USER_SLICE "/pod" POD "/" ID_A, WEB_POD, ""), "");
	CHECK(logged("controlled by user 1000, not by the kubelet"));
}

/* The processes of these cgroups may be allowed to create cgroups below them. */
static const char *const delegated[] = {
	"/lxc.payload.guest",
	"/lxc.payload.guest/system.slice/containerd.service",
	"/lxc.payload/guest",
	"/lxc/100",
	"/machine.slice/systemd-nspawn@docker.service/payload",
	"/machine.slice/machine-guest.scope",
	"/machine.slice/machine-docker.scope",
	"/machine/guest.libvirt-lxc",
	"/system.slice/ci-runner.service",
	"/system.slice/slurmstepd.scope/job_1",
	"/../../../../system.slice/ci-runner.service", /* seen from the agent's cgroup namespace */
};

ATTEST_TEST(k8s_finds_no_pod_below_a_delegated_cgroup)
{
	for (size_t i = 0; i < LENGTH(delegated); i++) {
		CHECK_STR(attest_k8s(FORMAT("%s/" ID_A, delegated[i]), WEB_POD, ""), "");
		CHECK_STR(attest_k8s(FORMAT("%s/" POD_SLICE ":cri-containerd:" ID_A, delegated[i]), WEB_POD, ""), "");
		CHECK_STR(http.requests, "");
	}
	CHECK(logged("controlled by /lxc.payload.guest, not by the kubelet"));
}

ATTEST_TEST(k8s_finds_pods_below_a_runtimes_service_and_in_the_agents_own_guest)
{
	static const char *const parents[] = {
		"/system.slice/containerd.service",
		"/system.slice/k3s-agent.service",
		"/system.slice/snap.microk8s.daemon-containerd.service",
		"/system.slice/snap.k8s.containerd.service",
		"/system.slice/rke2-server.service",
		"/system.slice/k0sworker.service",
		"/runtime.slice/containerd.service",
		"/openrc.k3s",
		"/../../../..",
		"/kubelet.slice/kubelet-kubepods.slice",
		"/lxc.payload.node1",
	};
	const char *only_pods = "disable_container_selectors = true";

	set_cgroup(getpid(), "/lxc.payload.node1/system.slice/trefoil-agent.service");
	for (size_t i = 0; i < LENGTH(parents); i++)
		CHECK_STR(attest_k8s(FORMAT("%s/" POD_SLICE ":cri-containerd:" ID_A, parents[i]), WEB_POD, only_pods),
			  POD_SELECTORS);
	CHECK_STR(attest_k8s("/lxc.payload.node/pod" POD "/" ID_A, WEB_POD, ""), "");
	CHECK_STR(attest_k8s("/lxc.payload.node1/system.slice/ci.service/pod" POD "/" ID_A, WEB_POD, ""), "");

	/* A node of kind or minikube is a scope that also holds the agent. */
	set_cgroup(getpid(), "/system.slice/docker-" ID_B ".scope/kubepods.slice/cri-containerd-" ID_C ".scope");
	CHECK_STR(attest_k8s("/system.slice/docker-" ID_B ".scope/kubepods.slice/" POD_SLICE "/docker-" ID_A ".scope",
			     WEB_POD, only_pods),
		  POD_SELECTORS);
}

ATTEST_TEST(docker_accepts_a_delegated_cgroup_only_if_the_container_runs_there)
{
	const char *data = start_docker();

	for (size_t i = 0; i < LENGTH(delegated); i++) {
		const char *path = FORMAT("%s/libpod-payload-" ID_A, delegated[i]);

		set_cgroup(CALLER, path);
		set_cgroup(CONTAINER_INIT, "/system.slice/docker-" ID_A ".scope");
		CHECK_STR(attest("docker", data), "");
		set_cgroup(CONTAINER_INIT, "/system.slice/web.service/libpod-payload-" ID_A);
		CHECK_STR(attest("docker", data), "");
		set_cgroup(CONTAINER_INIT, path);
		CHECK_STR(attest("docker", data), DOCKER_SELECTORS);
	}
	CHECK(logged("controlled by /lxc.payload.guest, but the container does not run there"));
}

ATTEST_TEST(k8s_uses_no_part_of_a_malformed_pod_list)
{
	CHECK_STR(attest_k8s("/kubepods/pod" POD "/" ID_A, WEB_POD ",{", ""), "");
	CHECK(logged("unable to list pods from the kubelet"));
}
