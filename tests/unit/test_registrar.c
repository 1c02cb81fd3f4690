/* SPDX-License-Identifier: Apache-2.0 */
/* What pods ask for, what they get, and who is remembered. With an API server and a state: e2e t_registrar.py. */
#include "lib/test.h"
#include "registrar/wish.h"

#include <stdlib.h>

static const char *payments[] = { "/payments/", "/one/id" }, *all[] = { "/" }, *none[] = { "kube-system" };
static struct config_registrar_allow allow[] = { { "payments", { payments, 2 } }, { "trusted", { all, 1 } } };
static const struct config_registrar rules = { .allow = allow, .n_allow = 2, .disabled_namespaces = { none, 1 } };

TEST(a_pod_gets_the_id_of_its_own_account_and_what_is_allowed)
{
	static const struct {
		const char *namespace, *annotation;
		const char *path;   /* NULL: none, and */
		const char *reason; /* a part of it */
	} cases[] = {
		{ "dev", "spiffe://example.org/ns/dev/sa/web", "/ns/dev/sa/web", NULL },
		{ "dev", "ns/dev/sa/web", "/ns/dev/sa/web", NULL },
		{ "dev", "/ns/dev/sa/web", "/ns/dev/sa/web", NULL },
		{ "dev", " spiffe://example.org/ns/dev/sa/web\n", "/ns/dev/sa/web", NULL },
		{ "payments", "spiffe://example.org/payments/card", "/payments/card", NULL },
		{ "payments", "/payments/a/b", "/payments/a/b", NULL },
		{ "payments", "/one/id", "/one/id", NULL },
		{ "trusted", "/whatever", "/whatever", NULL },
		{ "dev", "spiffe://example.org/ns/production/sa/web", NULL,
		  "a pod in namespace \"dev\" with service account \"web\" may only use the path /ns/dev/sa/web" },
		{ "dev", "/ns/dev/sa/web/more", NULL, "may only use the path" },
		{ "dev", "/ns/dev/sa/we", NULL, "may only use the path" },
		{ "dev", "/payments/card", NULL, "may only use the path" },
		{ "payments", "/payments", NULL, "may only use the path" },
		{ "payments", "/paymentsx/a", NULL, "may only use the path" },
		{ "payments", "/one/id/more", NULL, "may only use the path" },
		{ "trusted", "/spire/agent/k8s_psat/demo/x", NULL,
		  "paths under /spire are reserved for servers and agents" },
		{ "trusted", "/spire/server", NULL, "for servers and agents" },
		{ "trusted", "/spire", NULL, "for servers and agents" },
		{ "trusted", "spiffe://example.org", NULL, "the SPIFFE ID has no path" },
		{ "dev", "spiffe://other.org/ns/dev/sa/web", NULL,
		  "the SPIFFE ID is in trust domain \"other.org\", but this server signs for \"example.org\"" },
		{ "trusted", "/a/../b", NULL,
		  "the annotation is not a valid SPIFFE ID: path cannot contain dot segments" },
		{ "trusted", "//a", NULL, "empty segments" },
		{ "trusted", "a b", NULL, "path segment characters are limited" },
		{ "trusted", "https://example.org/a", NULL, "scheme is missing or invalid" },
		{ "trusted", " ", NULL, "trailing slash" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const struct pod_said pod = { "u", cases[i].namespace, "p", "web", "n", cases[i].annotation, "", "" };
		OWN_STRUCT(arena) arena = arena_new();
		const char *remedy = NULL;
		struct spiffe_id id = { 0 };
		struct err err = { 0 };
		enum code rc = wish_id(&rules, "example.org", &pod, arena, &id, &remedy, &err);

		if ((rc == CODE_OK) != (cases[i].path != NULL) || (rc != CODE_OK && strstr(err.text, cases[i].reason) == NULL))
			print_error("%s: %s\n", cases[i].annotation, err.text);
		CHECK((rc == CODE_OK) == (cases[i].path != NULL));
		if (rc == CODE_OK)
			CHECK_STR(id.path, cases[i].path);
		else
			CHECK(strstr(err.text, cases[i].reason) != NULL &&
			      strstr(remedy, "set the annotation to \"spiffe://example.org/ns/") == remedy);
	}
}

TEST(an_annotation_without_end_and_a_static_pod_get_nothing)
{
	OWN_STRUCT(arena) arena = arena_new();
	char text[POD_TEXT_MAX];
	struct pod_said pod = { "u", "trusted", "p", "web", "n", text, text, "" };
	const char *remedy, *why;
	struct spiffe_id id;
	struct err err = { 0 };

	memset(text, 'a', sizeof text);
	text[sizeof text - 1] = '\0';
	CHECK_NUM(wish_id(&rules, "example.org", &pod, arena, &id, &remedy, &err), CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "the annotation is not a valid SPIFFE ID: it is longer than 2048 characters");
	CHECK_NUM(wish_federates(&pod, "example.org", arena, &why).n, 1);
	pod.id = "/a";
	pod.mirror = "abc";
	CHECK_NUM(wish_id(&rules, "example.org", &pod, arena, &id, &remedy, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "static pods are not supported") == err.text);
}

TEST(trust_domains_to_federate_with)
{
	static const struct {
		const char *annotation, *names, *why;
	} cases[] = {
		{ "", "", NULL },
		{ "b.org,a.org", "a.org b.org ", NULL },
		{ " spiffe://a.org , a.org,, example.org,", "a.org ", NULL },
		{ "a.org,B.org", "a.org ", "\"B.org\": trust domain characters are limited" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		const struct pod_said pod = { "u", "dev", "p", "web", "n", "/a", cases[i].annotation, "" };
		OWN_STRUCT(arena) arena = arena_new();
		const char *why;
		struct strings tds = wish_federates(&pod, "example.org", arena, &why);
		OWN_BUF names = { 0 };

		for (size_t k = 0; k < tds.n; k++)
			buf_printf(&names, "%s ", tds.items[k]);
		CHECK_STR(buf_text(&names), cases[i].names);
		CHECK((why == NULL) == (cases[i].why == NULL) && (why == NULL || strstr(why, cases[i].why) == why));
	}
}

TEST(an_entry_is_as_it_should_be_or_not)
{
	OWN_STRUCT(arena) arena = arena_new();
	const char *tds[] = { "a.org", "b.org" };
	const struct wish wish = { "registrar.demo.u", "example.org", "/w", "/spire/agent/k8s_psat/demo/n", "u", { tds, 2 } };
	struct wish other = wish;
	Pb__Entry *entry = wish_entry(&wish, arena);

	CHECK_STR(entry->selectors[0]->value, "pod-uid:u");
	CHECK(wish_is_met(&wish, entry));
	entry->x509_svid_ttl = 60; /* an admin's */
	CHECK(wish_is_met(&wish, entry));
	other.federates.n = 1;
	CHECK(!wish_is_met(&other, entry) && wish_is_alike(&other, entry));
	other = wish;
	other.path = "/v";
	CHECK(!wish_is_alike(&other, entry));
	other = wish;
	other.parent_path = "/spire/agent/k8s_psat/demo/m";
	CHECK(!wish_is_alike(&other, entry));
	other = wish;
	other.pod_uid = "u2";
	CHECK(!wish_is_alike(&other, entry));
}

/* --- who is remembered --- */

static bool read_pod(const char *json, struct arena *arena, struct pod_said *out)
{
	const struct json *object;

	CHECK_NUM(json_parse(json, strlen(json), arena, &object, NULL), CODE_OK);
	return pod_read(object, out);
}

TEST(pods_are_read_from_their_objects)
{
	static const char whole[] =
		"{\"metadata\":{\"uid\":\"u\",\"namespace\":\"n\",\"name\":\"p\",\"annotations\":{\"spiffe.io/spiffe-id\":\"/a\",\"spiffe.io/federatesWith\":\"b\"}},"
		"\"spec\":{\"nodeName\":\"m\",\"serviceAccountName\":\"s\"},\"status\":{\"phase\":\"%s\"}}";
	static const struct {
		const char *phase;
		bool asks;
	} cases[] = { { "Pending", true }, { "Running", true }, { "Unknown", true }, { "Succeeded", false }, { "Failed", false } };
	OWN_STRUCT(arena) arena = arena_new();
	struct pod_said said;

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		char text[512];

		snprintf(text, sizeof text, whole, cases[i].phase);
		CHECK(read_pod(text, arena, &said) == cases[i].asks);
		CHECK_STR(said.uid, "u");
		CHECK_STR(said.account, "s");
		CHECK_STR(said.federates, "b");
	}
	CHECK(read_pod("{\"metadata\":{\"uid\":\"u\"}}", arena, &said) && wish_is_left_alone(&rules, &said));
	CHECK(read_pod("{\"metadata\":{\"uid\":7,\"annotations\":[]},\"spec\":\"x\"}", arena, &said));
	CHECK_STR(said.uid, "");
}

static size_t waiting(const struct pods *pods)
{
	size_t n = 0;

	LIST_FOR (item, &pods->waiting)
		n++;
	return n;
}

static void take_all(struct pods *pods)
{
	LIST_FOR_SAFE (item, &pods->waiting)
		list_remove(item);
}

TEST(only_a_whole_list_says_who_is_gone)
{
	struct pod_said said[3] = { { "a", "n", "a", "s", "m", "/a", "", "" }, { "b", "n", "b", "s", "m", "/b", "", "" }, { "c", "n", "c", "s", "m", "/c", "", "" } };
	struct pods pods;

	pods_init(&pods);
	pods_begin(&pods);
	for (int i = 0; i < 3; i++)
		pods_put(&pods, &said[i]);
	pods_end(&pods);
	CHECK_NUM(waiting(&pods), 3);
	take_all(&pods);
	pods_begin(&pods); /* and it is cut off */
	pods_put(&pods, &said[0]);
	CHECK_NUM(waiting(&pods), 0);
	pods_begin(&pods);
	said[0].id = "/other";
	pods_put(&pods, &said[0]);
	pods_put(&pods, &said[1]);
	pods_end(&pods);
	CHECK_NUM(waiting(&pods), 2);
	CHECK(!pods_find(&pods, "a")->gone && !pods_find(&pods, "b")->gone && pods_find(&pods, "c")->gone);
	CHECK_STR(pods_find(&pods, "a")->said.id, "/other");
	pods_gone(&pods, "nobody");
	pods_gone(&pods, "a");
	pods_forget(&pods, pods_find(&pods, "a"));
	CHECK(pods_find(&pods, "a") == NULL);
	pods_put(&pods, &said[2]);
	CHECK(!pods_find(&pods, "c")->gone);
	CHECK_NUM(pods.n, 2);
	pods_done(&pods);
}

TEST(nodes_are_known_by_their_last_uid)
{
	struct pods pods;

	pods_init(&pods);
	nodes_begin(&pods);
	CHECK(nodes_put(&pods, "a", "1") && nodes_put(&pods, "b", "2") && !nodes_put(&pods, "a", "1"));
	CHECK(nodes_put(&pods, "a", "3"));
	nodes_end(&pods);
	CHECK_STR(nodes_uid(&pods, "a"), "3");
	nodes_begin(&pods);
	nodes_put(&pods, "b", "2");
	nodes_end(&pods);
	CHECK(nodes_uid(&pods, "a") == NULL);
	nodes_gone(&pods, "b");
	nodes_gone(&pods, "b");
	CHECK_NUM(pods.n_nodes, 0);
	pods_done(&pods);
}

TEST(a_new_node_concerns_only_its_pods)
{
	struct pod_said a = { "a", "n", "a", "s", "", "/a", "", "" }, b = { "b", "n", "b", "s", "two", "/b", "", "" };
	OWN_STRUCT(arena) arena = arena_new();
	struct strings names;
	struct pods pods;

	pods_init(&pods);
	pods_put(&pods, &a);
	pods_put(&pods, &b);
	a.node = "one";
	pods_put(&pods, &a);
	take_all(&pods);
	CHECK(nodes_uid(&pods, "one") == NULL);
	nodes_put(&pods, "one", "1");
	nodes_put(&pods, "empty", "2");
	nodes_gone(&pods, "empty");
	nodes_gone(&pods, "one");
	nodes_gone(&pods, "two");
	nodes_put(&pods, "one", "3");
	CHECK_NUM(pods.n_nodes, 1);
	names = nodes_take_new(&pods, arena);
	CHECK_NUM(names.n, 1);
	CHECK_STR(names.items[0], "one");
	CHECK_NUM(nodes_take_new(&pods, arena).n, 0);
	pods_wait_on_node(&pods, "");
	pods_wait_on_node(&pods, "one");
	CHECK_NUM(waiting(&pods), 1);
	CHECK(!list_empty(&pods_find(&pods, "a")->waits));
	pods_done(&pods);
}

TEST(each_pod_counts_in_one_state_until_it_is_gone)
{
	const struct pod_said said = { "a", "n", "a", "s", "m", "/a", "", "" };
	struct pods pods;

	pods_init(&pods);
	pods_add_gone(&pods, "leftover");
	pods_put(&pods, &said);
	CHECK_NUM(pods.counts[POD_STATE_WAITING], 1);
	pods_find(&pods, "a")->kept = true;
	pods_count(&pods, pods_find(&pods, "a"));
	CHECK_NUM(pods.counts[POD_STATE_WAITING], 0);
	CHECK_NUM(pods.counts[POD_STATE_REGISTERED], 1);
	pods_gone(&pods, "a");
	CHECK_NUM(pods.counts[POD_STATE_REGISTERED], 0);
	pods_put(&pods, &said);
	CHECK_NUM(pods.counts[POD_STATE_REGISTERED], 1);
	pods_done(&pods);
}
