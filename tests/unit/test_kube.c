/* SPDX-License-Identifier: Apache-2.0 */
/* Which kubeconfigs are understood, and what is said of the others. What comes of them: e2e t_configmap.py. */
#include "kube/kube.h"
#include "lib/test.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define CONFIG(cluster, user)                                                                                          \
	"{current-context: c, contexts: [{name: other}, {name: c, context: {cluster: k, user: u}}],"                   \
	" clusters: [{name: k, cluster: {" cluster "}}], users: [{name: u, user: {" user "}}]}"
#define SERVER "server: 'https://h:6443/'"

static void check_kubeconfig(const char *text, const char *want)
{
	char path[] = "/tmp/kubeconfig-XXXXXX", whole[512];
	OWN_STRUCT(arena) arena = arena_new();
	int fd = mkstemp(path);
	struct err err = { 0 };
	struct kube *kube;

	CHECK(fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text) && close(fd) == 0);
	snprintf(whole, sizeof whole, "kubeconfig %s: %s", path, want == NULL ? "" : want);
	CHECK_CODE(kube_find(path, arena, &kube, &err), want == NULL ? CODE_OK : CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, want == NULL ? "" : whole);
	unlink(path);
}

TEST(kubeconfigs)
{
	check_kubeconfig(CONFIG(SERVER, ""), NULL);
	check_kubeconfig(CONFIG(SERVER ", tls-server-name: n", "token: t, exec: null, as: ''"), NULL);
	check_kubeconfig("a: [", "line 2: did not find expected node content");
	check_kubeconfig("", "current-context is not set; run `kubectl config use-context NAME`");
	check_kubeconfig("{current-context: x}", "there is no context \"x\"");
	check_kubeconfig("{current-context: x, contexts: [{name: x, context: {user: u}}]}",
			 "context \"x\" does not specify a cluster");
	check_kubeconfig("{current-context: x, contexts: [{name: x, context: {cluster: y}}]}",
			 "there is no cluster \"y\"");
	check_kubeconfig(CONFIG("", ""), "cluster \"k\" has no server");
	check_kubeconfig(CONFIG("server: 'https://[', tls-server-name: n", ""),
			 "server of cluster \"k\": parse \"https://[\": missing ']' in host");
	check_kubeconfig(CONFIG(SERVER ", certificate-authority-data: '***'", ""),
			 "certificate-authority-data of cluster \"k\" is not valid base64");
	check_kubeconfig(CONFIG(SERVER ", certificate-authority-data: eA==", ""),
			 "certificate-authority-data of cluster \"k\" is not in PEM format");
	check_kubeconfig(CONFIG(SERVER ", certificate-authority: /none", ""),
			 "certificate-authority of cluster \"k\": open /none: no such file or directory");
	check_kubeconfig(
		CONFIG(SERVER ", proxy-url: 'http://p'", ""),
		"proxy-url of cluster \"k\" is not supported; set HTTPS_PROXY in the server's environment instead");
	check_kubeconfig(CONFIG(SERVER, "exec: {command: aws}"),
			 "exec of user \"u\" is not supported; use token, tokenFile or client-certificate instead, for "
			 "example with a service account");
	check_kubeconfig(CONFIG(SERVER, "tokenFile: /none"),
			 "tokenFile of user \"u\": open /none: no such file or directory");
	check_kubeconfig(CONFIG(SERVER, "client-certificate-data: LS0tLS1CRUdJTiB4"),
			 "user \"u\" must set client-certificate and client-key together");
}

TEST(outside_of_a_pod)
{
	OWN_STRUCT(arena) arena = arena_new();
	struct err err = { 0 };
	struct kube *kube;

	unsetenv("KUBERNETES_SERVICE_HOST");
	CHECK_CODE(kube_find(NULL, arena, &kube, &err), CODE_FAILED_PRECONDITION);
	CHECK_STR(err.text, "unable to load in-cluster configuration, KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT "
			    "must be defined");
	CHECK_CODE(kube_find("/none", arena, &kube, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "kubeconfig: open /none: no such file or directory");
}
