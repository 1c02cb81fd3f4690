/* SPDX-License-Identifier: Apache-2.0 */
/* Which kubeconfigs load, and the errors and warnings for the others. t_kubeconfig.py tests what reaches the server. */
#include "kube/kubeconfig.h"
#include "lib/pki.h"

#include "lib/fixture.h"

#define KUBE_TEST(name) TEST_WITH(setup, fixture_close, name)

/* The cluster is on line 2, and the user on line 3. */
#define CONFIG(cluster, user)                                                                                          \
	"{current-context: c, contexts: [{name: other}, {name: c, context: {cluster: k, user: u}}],\n"                 \
	" clusters: [{name: k, cluster: {" cluster "}}],\n users: [{name: u, user: {" user "}}]}"
#define SERVER "server: 'https://h:6443/'"
#define CLUSTER(keys) CONFIG(SERVER ", " keys, "")
#define USER(keys) CONFIG(SERVER, keys)
#define EXEC(keys) USER("exec: {apiVersion: client.authentication.k8s.io/v1beta1, " keys "}")
#define EXEC_V1(keys) USER("exec: {apiVersion: client.authentication.k8s.io/v1, command: sh" keys "}")

static struct kube *kube;

static void write_program(const char *name, const char *text)
{
	CHECK_NUM(chmod(write_text(name, text), 0700), 0);
}

static void setup(void)
{
	EVP_PKEY *key = pki_key("P-256"), *other = pki_key("P-256");
	OWN(X509) cert = pki_ca("/CN=ca", key, NULL, NULL);

	umask(077); /* secrets that all users can read draw a warning */
	fixture_open();
	pki_pem_file(path_of("cert"), &cert, 1);
	pki_key_file(path_of("key"), key);
	pki_key_file(path_of("other-key"), other);
	EVP_PKEY_free(key);
	EVP_PKEY_free(other);
	write_text("bad-and-good",
		   FORMAT("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n%s", read_text("cert")));
	write_text("empty", "\n");
	write_program("good", FORMAT("#! /bin/sh -e\n: > %s\n", path_of("ran")));
	write_program("crlf", "#!/bin/sh\r\n");
	write_program("bare", "echo\n");
	write_program("orphan", "#!/none/python3 -u\n");
	setenv("PATH", ".:/usr/bin:/bin", 1);
}

static enum code load(const char *text)
{
	return kube_find(write_text("kubeconfig", text), arena, &kube, &err);
}

KUBE_TEST(an_unusable_kubeconfig_is_refused_with_line_and_cause)
{
	static const char *const cases[][2] = {
		{ "a: [", "line 2: did not find expected node content" },
		{ "", "line 1: current-context is not set; run `kubectl config use-context NAME`" },
		{ "YXBpVmVyc2lvbjogdjEK", "decode it with `base64 -d`" },
		{ "- a", "line 1: the file must be a mapping" },
		{ "users: {name: u}", "line 1: users of the file must be a list" },
		{ "\n\ncurrent-context: x", "line 3: there is no context \"x\"" },
		{ "{current-context: x, contexts: [{name: x}]}", "context \"x\" lacks the key context" },
		{ "{current-context: x, contexts: [{name: x, context: {user: u}}]}",
		  "context \"x\" does not specify a cluster" },
		{ "{current-context: x, contexts: [{name: x, context: {cluster: y}}]}", "there is no cluster \"y\"" },
		{ CONFIG("", ""), "line 2: cluster \"k\" has no server" },
		{ CONFIG("server: [a]", ""), "line 2: server of cluster \"k\" must be a string" },
		{ CONFIG("server: 'https://['", ""),
		  "server of cluster \"k\": parse \"https://[\": missing ']' in host" },
		{ CONFIG("server: 'https://'", ""), "server of cluster \"k\" is not a URL with a host" },
		{ CONFIG("server: 'tcp://h'", ""), "must be an https or http URL without user info" },
		{ CONFIG("server: 'https://u:SECRET@h'", ""), "must be an https or http URL without user info" },
		{ CLUSTER("certificate-authority-data: '***'"),
		  "certificate-authority-data of cluster \"k\" is not valid base64" },
		{ CLUSTER("certificate-authority-data: eA=="),
		  "certificate-authority-data of cluster \"k\": no certificates found" },
		{ CLUSTER("certificate-authority-data: DATA+OMITTED"), "`kubectl config view --raw`" },
		{ CLUSTER("certificate-authority: key"),
		  "certificate-authority of cluster \"k\": no certificates found" },
		{ CLUSTER("certificate-authority: /none"),
		  "certificate-authority of cluster \"k\": open /none: no such file or directory" },
		{ CLUSTER("proxy-url: 'p:3128'"), "proxy-url of cluster \"k\" must begin with http://" },
		{ CLUSTER("proxy-url: 'ftp://u:SECRET@p'"), "proxy-url of cluster \"k\" must begin with http://" },
		{ CLUSTER("proxy-url: 'http://u:SECRET@p:x'"), "proxy-url of cluster \"k\" is not a valid URL" },
		{ USER("tokenFile: /none"), "line 3: tokenFile of user \"u\": open /none: no such file or directory" },
		{ USER("tokenFile: empty"), "empty is empty" },
		{ USER("token: REDACTED"), "`kubectl config view --raw`" },
		{ USER("token: \"SECRET\\0\""), "token of user \"u\" must be a string" },
		{ USER("token: \"SECRET\\x01\""), "contains a control character" },
		{ USER("token: SECRET, username: a"), "user \"u\" has both a token and a username" },
		{ USER("client-certificate: cert"), "user \"u\" must set client-certificate and client-key together" },
		{ USER("client-certificate: cert, client-key: other-key"), "does not match the client certificate" },
		{ USER("client-certificate: key, client-key: key"), "client certificate: no certificates found" },
		{ USER("client-certificate: cert, client-key: cert"), "no PEM private key found" },
		{ USER("as: \"a\\r\\nX: y\""), "as of user \"u\" contains a control character" },
		{ USER("as-groups: [g]"), "sets as-uid, as-groups or as-user-extra without as" },
		{ USER("as: a, as-groups: g"), "as-groups of user \"u\" must be a list of strings" },
		{ USER("as: a, as-user-extra: {k: v}"), "must be a list of strings" },
		{ USER("auth-provider: {name: gcp}"), "auth-provider \"gcp\" of user \"u\" is not supported" },
		{ USER("auth-provider: {name: oidc, config: {id-token: SECRET}}"), "an exec plugin such as kubelogin" },
		{ USER("exec: aws"), "exec of user \"u\" must be a mapping" },
		{ EXEC("args: [a]"), "line 3: exec of user \"u\" has no command" },
		{ EXEC("command: none, installHint: \"Install it\\n  with apt.\\n\""),
		  "executable none not found in PATH (.:/usr/bin:/bin); Install it with apt." },
		{ EXEC("command: good"), "executable good not found in PATH" },
		{ EXEC("command: /none"), "cannot run /none: no such file or directory" },
		{ EXEC("command: ./cert"), "cert: permission denied" },
		{ EXEC("command: /bin/"), "is a directory" },
		{ EXEC("command: ./crlf"), "has Windows line endings" },
		{ EXEC("command: ./bare"), "is neither a Linux program nor a script" },
		{ EXEC("command: ./orphan"), "needs the interpreter \"/none/python3\": no such file or directory" },
		{ EXEC("command: sh, args: a b"), "args of exec of user \"u\" must be a list of strings" },
		{ EXEC("command: sh, env: {A: SECRET}"), "env of exec of user \"u\" must be a list" },
		{ EXEC("command: sh, env: [A=SECRET]"), "an env item of exec of user \"u\" must be a mapping" },
		{ EXEC("command: sh, env: [{value: SECRET}]"), "an env item of exec of user \"u\" has no name" },
		{ USER("exec: {command: sh}"), "apiVersion of exec of user \"u\" is \"\", but must be" },
		{ USER("exec: {command: sh, apiVersion: client.authentication.k8s.io/v1alpha1}"),
		  "v1alpha1\", but must" },
		{ EXEC_V1(""), "add `interactiveMode: Never`" },
		{ EXEC_V1(", interactiveMode: Always"), "the server has no terminal" },
	};

	CHECK_NUM(chdir(dir), 0); /* so that "." in PATH would find a program */
	for (size_t i = 0; i < LENGTH(cases); i++) {
		if (load(cases[i][0]) != CODE_INVALID_ARGUMENT)
			fail_msg("accepted: %s", cases[i][0]);
		CHECK_HAS(err.text, FORMAT("kubeconfig %s: line ", path_of("kubeconfig")));
		CHECK_HAS(err.text, cases[i][1]);
		CHECK(strstr(err.text, "SECRET") == NULL);
	}
}

KUBE_TEST(a_part_without_effect_is_logged_once)
{
	static const char *const cases[][2] = {
		{ USER("tokenfile: t"), "line 3: user \\\"u\\\" has the unknown key \\\"tokenfile\\\"" },
		{ USER("\"token:SECRET\""), "has the unknown key \\\"token\\\"" },
		{ EXEC("command: sh, arg: [a]"), "has the unknown key \\\"arg\\\"" },
		{ CLUSTER("insecure-skip-tls-verify: 'true'"), "must be true or false, without quotes" },
		{ CLUSTER("insecure-skip-tls-verify: on, certificate-authority: cert"), "is not verified against" },
		{ CLUSTER("certificate-authority: bad-and-good"), "Skipped invalid certificates" },
		{ CONFIG(SERVER "}}, {name: k, cluster: {server: x", ""), "is defined more than once" },
		{ USER("token: SECRET") "\n---\nkind: Config", "only the first YAML document applies" },
		{ USER("token: SECRET, password: SECRET"), "has a password but no username" },
		{ USER("token: SECRET, tokenFile: /none"), "no such file or directory; token applies" },
		{ USER("token: SECRET, exec: {command: none}"),
		  "does not run, because the user has other credentials" },
	};

	for (size_t i = 0; i < LENGTH(cases); i++) {
		size_t before = strlen(read_text("log")), after;

		CHECK_CODE(load(cases[i][0]), CODE_OK);
		CHECK_STR(kube_server(kube), "https://h:6443");
		CHECK_HAS(read_text("log") + before, cases[i][1]);
		after = strlen(read_text("log"));
		CHECK_CODE(load(cases[i][0]), CODE_OK);
		CHECK_NUM(strlen(read_text("log")), after);
	}
	CHECK(!logged("SECRET"));
}

KUBE_TEST(a_usable_kubeconfig_loads_silently_and_runs_nothing)
{
	static const char *const cases[] = {
		USER(""),
		CONFIG(SERVER ", tls-server-name: n", "token: t, exec: null, as: ''"),
		USER("token: t, exec: {}, auth-provider: {}, as-groups: []") "\n---\n",
		USER("client-certificate: cert, client-key: key"),
		EXEC("command: ./good, args: null, env: null"),
		EXEC_V1(", interactiveMode: IfAvailable, args: [--port, 443, yes]"),
	};

	for (size_t i = 0; i < LENGTH(cases); i++)
		CHECK_CODE(load(cases[i]), CODE_OK);
	CHECK_STR(kube->exec->argv[2], "443");
	CHECK_STR(kube->exec->argv[3], "yes");
	CHECK_STR(read_text("log"), "");
	CHECK(!exists(path_of("ran")));
}

KUBE_TEST(urls_get_their_defaults)
{
	static const char *const proxies[][2] = {
		{ CLUSTER("proxy-url: 'http://p/'"), "http://p:80" },
		{ CLUSTER("proxy-url: 'https://u:pw@[::1]'"), "https://u:pw@[::1]:443" },
		{ CLUSTER("proxy-url: 'socks5://p:1'"), "socks5h://p:1" },
	};
	static const char *const servers[][2] = {
		{ CONFIG("server: 'h:1'", ""), "https://h:1" },
		{ CONFIG("server: 'https://h/k8s/c-1//?a=b#c'", ""), "https://h/k8s/c-1" },
		{ CONFIG("server: 'https://h:1', tls-server-name: '::1'", ""), "https://[::1]:1" },
	};

	for (size_t i = 0; i < LENGTH(proxies); i++) {
		CHECK_CODE(load(proxies[i][0]), CODE_OK);
		CHECK_STR(kube->proxy, proxies[i][1]);
		CHECK_CODE(load(servers[i][0]), CODE_OK);
		CHECK_STR(kube_server(kube), servers[i][1]);
	}
}

TEST(outside_of_a_pod)
{
	OWN_STRUCT(arena) memory = arena_new();

	unsetenv("KUBERNETES_SERVICE_HOST");
	CHECK_CODE(kube_find(NULL, memory, &kube, &err), CODE_FAILED_PRECONDITION);
	CHECK_STR(err.text, "unable to load in-cluster configuration, KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT "
			    "must be defined");
	CHECK_CODE(kube_find("/none", memory, &kube, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "kubeconfig: open /none: no such file or directory");
}
