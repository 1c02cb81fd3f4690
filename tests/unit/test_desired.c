/* SPDX-License-Identifier: Apache-2.0 */
/* The input files of diff, apply and initial_entries. */
#include "base/json_writer.h"
#include "cmd/input/desired.h"
#include "cmd/input/entry_json.h"
#include "store/entry_set.h"

#include "lib/full_entry.h"
#include "lib/test.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* In these texts, ' stands for ". */
#define IDS(path) "'spiffe_id':'spiffe://example.org/" path "','parent_id':'spiffe://example.org/node'"
#define UID "'selectors':[{'type':'unix','value':'uid:1'}]"
#define ITEM(name) "{'entry_id':'" name "'," IDS(name) "," UID "}"
#define LIST(items) "{'entries':[\n" items "\n]}\n"
#define WITH(members) LIST("{" IDS("a") "," UID ",\n" members "}")

#define HEAD(kind, name) "apiVersion: spire.spiffe.io/v1alpha1\nkind: " kind "\nmetadata:\n  name: " name "\nspec:\n"
#define STATIC(name)                                                                                                   \
	HEAD("ClusterStaticEntry", name)                                                                               \
	"  spiffeID: spiffe://example.org/" name "\n  parentID: spiffe://example.org/node\n  selectors: [unix:uid:1]\n"
#define DOMAIN(td)                                                                                                     \
	HEAD("ClusterFederatedTrustDomain", "x") "  trustDomain: " td "\n  bundleEndpointURL: HTTPS://b.test\n"
#define WEB "  bundleEndpointProfile: {type: https_web}\n"

static struct arena *arena;
static struct desired got;
static struct err err;
static struct desired_input input;

/* Each test works in an empty folder of its own, and reads its subfolder "in". */
static void begin(void)
{
	static const char *folder = "in";
	static unsigned number;
	const char *dir;

	arena_free(arena);
	arena = arena_new();
	dir = arena_printf(arena, "%s/%u", test_dir(), number++);
	CHECK(mkdir(dir, 0700) == 0 && chdir(dir) == 0 && mkdir(folder, 0700) == 0);
	input = (struct desired_input){ { &folder, 1 }, "s" };
}

static void put(const char *path, const char *text)
{
	FILE *out = fopen(path, "w");

	assert_non_null(out);
	for (; *text != '\0'; text++)
		fputc(*text == '\'' ? '"' : *text, out);
	fclose(out);
}

static const char *joined(const struct desired_messages *list)
{
	OWN_BUF text = { 0 };

	for (size_t i = 0; i < list->n; i++)
		buf_printf(&text, "%s\n", list->lines[i]);
	return arena_strdup(arena, buf_text(&text));
}

static void check_has(const struct desired_messages *list, const char *phrase)
{
	if (strstr(joined(list), phrase) == NULL)
		fail_msg("\"%s\" is not in:\n%s", phrase, joined(list));
}

/* The names of the entries, each followed by a space. */
static const char *read_names(void)
{
	OWN_BUF names = { 0 };

	if (desired_read(&input, arena, &got, &err) != CODE_OK)
		fail_msg("%s\n%s", err.text, joined(&got.mistakes));
	for (size_t i = 0; i < got.n_entries; i++)
		buf_printf(&names, "%s ", got.entries[i].name);
	return arena_strdup(arena, buf_text(&names));
}

static void check_refused(const char *phrase)
{
	if (desired_read(&input, arena, &got, &err) == CODE_OK)
		fail_msg("the input was accepted; expected \"%s\"", phrase);
	check_has(&got.mistakes, phrase);
}

static const char *as_json(const Pb__Entry *entry)
{
	OWN_BUF text = { 0 };

	entry_json_write(&text, entry, entry->id, arena);
	for (size_t i = 0; i < text.len; i++)
		text.data[i] = text.data[i] == '"' ? '\'' : text.data[i];
	return arena_strdup(arena, buf_text(&text));
}

TEST(all_formats_give_the_same_entry)
{
	static const char *const files[][2] = {
		{ "in/a.json", "{'entries':[{'entry_id':'a','spiffe_id':'spiffe://example.org/a','x509_svid_ttl':5400,"
			       "'parent_id':'spiffe://example.org/node','selectors':[{'type':'unix','value':'uid:1'},"
			       "{'type':'unix','value':'gid:2'},{'type':'unix','value':'uid:1'}],'jwt_svid_ttl':60,"
			       "'federates_with':['spiffe://c.test','b.test','c.test'],'dns_names':['z.test','y.test'],"
			       "'Admin':true,'downstream':true,'store_svid':true,'hint':'h','revision_number':7,"
			       "'additional_attributes':{}}]}" },
		{ "in/a.json",
		  "{'entries':[{'admin':true,'created_at':'1700000000','dns_names':['z.test','y.test'],"
		  "'downstream':true,'expires_at':'0','federates_with':['b.test','c.test'],'hint':'h','id':'set.s.a',"
		  "'jwt_svid_ttl':60,'parent_id':{'path':'/node','trust_domain':'example.org'},'revision_number':'3',"
		  "'selectors':[{'type':'unix','value':'gid:2'},{'type':'unix','value':'uid:1'}],"
		  "'spiffe_id':{'path':'/a','trust_domain':'example.org'},'store_svid':true,'x509_svid_ttl':5400}],"
		  "'next_page_token':''}" },
		{ "in/a.yaml",
		  "apiVersion: v1\nkind: List\nmetadata: {resourceVersion: ''}\nitems:\n"
		  "- apiVersion: spire.spiffe.io/v1alpha1\n  kind: ClusterStaticEntry\n"
		  "  metadata: {name: a, uid: u, generation: 1, creationTimestamp: null, annotations: {a: b}}\n"
		  "  status: {masked: false, rendered: true, set: true}\n"
		  "  spec:\n    className: c\n    spiffeID: spiffe://example.org/a\n"
		  "    parentID: spiffe://example.org/node\n    selectors:\n    - unix:uid:1\n    - unix:gid:2\n"
		  "    x509SVIDTTL: 1h30m0s\n    jwtSVIDTTL: 1m\n    federatesWith: [c.test, b.test]\n"
		  "    dnsNames: [z.test, y.test]\n    admin: true\n    downstream: yes\n    storeSVID: true\n"
		  "    hint: h\n" },
	};

	for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
		begin();
		put(files[i][0], files[i][1]);
		CHECK_STR(read_names(), "a ");
		CHECK_STR(as_json(got.entries[0].entry),
			  "{'entry_id':'set.s.a','spiffe_id':'spiffe://example.org/a',"
			  "'parent_id':'spiffe://example.org/node','selectors':[{'type':'unix','value':'gid:2'},"
			  "{'type':'unix','value':'uid:1'}],'downstream':true,'x509_svid_ttl':5400,'jwt_svid_ttl':60,"
			  "'federates_with':['b.test','c.test'],'dns_names':['z.test','y.test'],'admin':true,"
			  "'store_svid':true,'hint':'h'}");
		CHECK_NUM(got.entries[0].entry->revision_number + got.entries[0].entry->created_at, 0);
		CHECK_STR(joined(&got.warnings), "");
	}
}

TEST(an_exported_entry_has_every_field)
{
	for (int variant = 1; variant <= 2; variant++) {
		Pb__Entry *entry;

		begin();
		entry = full_entry(arena, variant);
		entry->id = "set.s.a";
		entry->revision_number = entry->created_at = 0;
		put("in/a.json", arena_printf(arena, LIST("%s"), as_json(entry)));
		CHECK_STR(read_names(), "a ");
		check_same_fields(got.entries[0].entry, entry, (uint32_t)MASK_ALL);
	}
}

/* printf 'spiffe://example.org/a\0spiffe://example.org/node\0unix:gid:2\0unix:uid:1\0' | sha256sum */
TEST(the_name_of_an_unnamed_entry_never_changes)
{
	begin();
	put("in/a.json",
	    LIST("{" IDS("a") ",'selectors':[{'type':'unix','value':'uid:1'},{'type':'unix','value':'gid:2'}]}"));
	CHECK_STR(read_names(), "8c2ead0e03e4f6ee ");
}

TEST(each_mistake_has_its_file_and_line)
{
	static const char *const cases[][2] = {
		{ WITH("'x509_svid_tll':1"),
		  "a.json:3: unknown key \"x509_svid_tll\" in an entry; did you mean \"x509_svid_ttl\"?" },
		{ WITH("'colour':1"), "a.json:3: unknown key \"colour\" in an entry; its keys are selectors, " },
		{ WITH("'additional_attributes':{'jwt_svid_include_jtl':true}"), "a.json:3: unknown key" },
		{ WITH("'admin':'true'"), "a.json:3: admin must be true or false, but is a string" },
		{ WITH("'hint':'a',\n'HINT':'b'"),
		  "a.json:4: the key \"HINT\" is repeated; it first occurs in line 3" },
		{ WITH("'hint':'a\\u0000'"), "a.json:3: hint contains a NUL" },
		{ WITH("'hint':'caf\xe9'"), "a.json:3: hint is not valid UTF-8" },
		{ WITH("'x509_svid_ttl':-1"), "a.json:3: x509_svid_ttl must be a whole number from 0 to 2147483647" },
		{ WITH("'x509_svid_ttl':2147483648"), "a.json:3: x509_svid_ttl must be a whole number" },
		{ WITH("'entryExpiry':'soon'"), "a.json:3: entryExpiry must be a whole number" },
		{ WITH("'dns_names':['a.test',\n'a.test.']"), "a.json:4: invalid DNS name \"a.test.\"" },
		{ WITH("'dns_names':['a.test','a.test']"), "a.json:3: the DNS name \"a.test\" is repeated" },
		{ WITH("'dns_names':[null]"), "a.json:3: an item of dns_names must be a string" },
		{ WITH("'federates_with':['B.test']"), "a.json:3: invalid trust domain \"B.test\"" },
		{ WITH("'entry_id':'a b\\u001b'"), "a.json:3: invalid name \"a b\\x1b\"" },
		{ WITH("'entry_id':'set.t.a'"), "a.json:3: the entry \"set.t.a\" belongs to the set \"t\"" },
		{ WITH("'store_svid':true,'additional_attributes':{'disable_x509_svid_prefetch':true}"),
		  "a.json:2: specifying" },
		{ LIST("{" IDS("a") "}"), "a.json:2: the entry has no selectors" },
		{ LIST("{" IDS("a") ",'selectors':['unix:uid:1']}"),
		  "a.json:2: an item of selectors must be an object" },
		{ LIST("{" IDS("a") ",'selectors':[\n{'type':'unix'}]}"),
		  "a.json:3: invalid selector: missing selector value" },
		{ LIST("{" UID "}"), "a.json:2: the entry has no spiffe_id" },
		{ LIST("{" IDS("a/") "," UID "}"), "a.json:2: invalid spiffe_id \"spiffe://example.org/a/\"" },
		{ LIST("{" IDS("a\xc2\xa0") "," UID "}"), "non-breaking space" },
		{ LIST("{" IDS("spire/a") "," UID "}"), "the path /spire is reserved" },
		{ LIST("null"), "a.json:2: an entry must be an object" },
		{ LIST(ITEM("a") ","),
		  "a.json:3: invalid JSON: invalid character ']' looking for beginning of value; remove" },
		{ LIST(ITEM("a")) LIST(ITEM("b")), "a.json:4: invalid JSON" },
		{ "{'entries':[" ITEM("a") "],\n'entries':[]}", "a.json:2: the key \"entries\" is repeated" },
		{ "{'entries':[],\n'next_page_token':'5'}", "a.json:2: next_page_token is set" },
		{ "{'entires':[]}", "a.json:1: unknown key \"entires\" in the document; did you mean \"entries\"?" },
		{ "{'entries':null}", "a.json:1: the document has no list" },
		{ "{'entries':{}}", "a.json:1: entries must be a list" },
		{ "{}", "a.json:1: unknown format" },
		{ "[" ITEM("a") "]", "a.json:1: unknown format" },
		{ " \n", "a.json: the file is empty" },
		{ "<html>", "a.json: the file is an HTML page" },
		{ "{'federationRelationships':[\n{'trustDomain':'b.test','bundleEndpointProfile':'https_web',\n"
		  "'bundleEndpointURL':'http://b.test'}]}",
		  "a.json:3: invalid bundle endpoint URL" },

		{ STATIC("a") "---\n" STATIC("b") "  dnsName: [a]\n",
		  "a.yaml:18: unknown key \"dnsName\" in the spec" },
		{ STATIC("a") "  storeSvid: true\n",
		  "a.yaml:9: unknown key \"storeSvid\" in the spec of a ClusterStaticEntry; "
		  "did you mean \"storeSVID\"?" },
		{ STATIC("a") "hint: a\n", "a.yaml:9: unknown key \"hint\" in a resource" },
		{ STATIC("a") STATIC("b"),
		  "a.yaml:10: the key \"kind\" is repeated; it first occurs in line 2 (is a --- missing?)" },
		{ STATIC("a") "---\n[\n", "invalid YAML" },
		{ STATIC("a") "\thint: a\n", "indent with spaces, not with tabs" },
		{ STATIC("a") "  hint: {{ .Values.hint }}\n", "the file seems to be a template" },
		{ "{'entries': [{{ .entries }}]}", "the file seems to be a template" },
		{ STATIC("a") "<<<<<<< HEAD\n  hint: a\n=======\n", "an unresolved merge conflict" },
		{ "{'entries': [\n<<<<<<< HEAD\n", "an unresolved merge conflict" },
		{ "kind:\xc2\xa0"
		  "ClusterStaticEntry\n",
		  "U+00A0 is a non-breaking space" },
		{ STATIC("a") "  hint: 12\n", "a.yaml:9: hint must be a string, but is a number; put it in quotes" },
		{ STATIC("a") "  x509SVIDTTL: 3600\n", "a.yaml:9: x509SVIDTTL must be a duration" },
		{ STATIC("a") "  x509SVIDTTL: 1d\n", "a.yaml:9: x509SVIDTTL must be a duration" },
		{ STATIC("a") "  x509SVIDTTL: [1h]\n", "a.yaml:9: x509SVIDTTL must be a duration" },
		{ STATIC("a") "  jwtSVIDTTL: -1h\n", "a.yaml:9: jwtSVIDTTL must be between" },
		{ STATIC("a") "  hint: a\n  <<: {hint: b}\n", "a.yaml:9: a later merge key (<<) also sets \"hint\"" },
		{ STATIC("a") "  hint: &h a\n---\n" STATIC("b") "  hint: *h\n", "a.yaml:19: invalid YAML: an alias" },
		{ HEAD("ClusterStaticEntry", "a") "  selectors:\n  - unix:uid:1\n  - k8s\n",
		  "a.yaml:8: invalid selector" },
		{ HEAD("ClusterStaticEntry", "a") "  selectors:\n  - k8s: ns:a\n", "remove the space after the colon" },
		{ HEAD("ClusterStaticEntry", "a"), "a.yaml:1: the ClusterStaticEntry has no spec" },
		{ HEAD("ClusterStaticEntri", "a"), "a.yaml:2: unknown kind \"ClusterStaticEntri\"; did you mean" },
		{ HEAD("ClusterSPIFFEID", "a"), "a.yaml:2: the kind \"ClusterSPIFFEID\" is not supported" },
		{ "apiVersion: v1\nkind: ClusterStaticEntry\nspec: {}\n", "a.yaml:1: apiVersion must be" },
		{ "apiVersion: v1\nspec: {}\n", "a.yaml:1: the resource has no kind" },
		{ "kind: List\nitems: []\nmetadata:\n  continue: x\n", "a.yaml:4: continue is set" },
		{ "kind: List\nitems:\n", "a.yaml:1: the list has no items" },
		{ "kind: List\nitems:\n- 5\n", "a.yaml:3: a resource must be a mapping" },
		{ STATIC("a") "---\nnull\n", "a.yaml:10: unknown format" },
		{ DOMAIN("b.test"), "a.yaml:5: the spec has no bundleEndpointProfile" },
		{ DOMAIN("B.test") WEB, "a.yaml:6: invalid trust domain" },
		{ DOMAIN("b.test") WEB "  trustDomainBundle: nothing\n", "a.yaml:9: invalid trustDomainBundle" },
		{ DOMAIN("b.test") "  bundleEndpointProfile: {type: https_spiffe}\n",
		  "endpoint SPIFFE ID is required" },
		{ DOMAIN("b.test") "  bundleEndpointProfile: {type: https_web, endpointSPIFFEID: x}\n",
		  "a.yaml:8: endpointSPIFFEID is only for" },
	};

	for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
		begin();
		put(strchr("{[< ", cases[i][0][0]) != NULL ? "in/a.json" : "in/a.yaml", cases[i][0]);
		check_refused(cases[i][1]);
	}
}

TEST(one_run_reports_all_mistakes)
{
	OWN_BUF many = { 0 };

	begin();
	put("in/a.json", LIST(ITEM("a") ",\n" ITEM("b") ",\n{" IDS("c/") "}"));
	put("in/b.yaml", STATIC("b") "---\n" DOMAIN("b.test") WEB "---\n" DOMAIN("spiffe://b.test") WEB);
	put("in/c.json", LIST("{'entry_id':'a'," IDS("other") "," UID "}"));
	check_refused("in/a.json:4: invalid spiffe_id");
	check_has(&got.mistakes, "in/a.json:4: the entry has no selectors");
	check_has(&got.mistakes,
		  "in/b.yaml:1: this entry has the same SPIFFE ID, parent and selectors as the entry at in/a.json:3");
	check_has(&got.mistakes, "in/c.json:2: the name \"a\" is also used at in/a.json:2");
	check_has(&got.mistakes, "in/b.yaml:19: the relationship with \"b.test\" is also defined at in/b.yaml:10");
	CHECK_STR(err.text, "the input has 5 mistakes");

	begin();
	for (int i = 0; i < 200; i++)
		buf_puts(&many, "---\nkind: X\n");
	put("in/a.yaml", buf_text(&many));
	check_refused("in/a.yaml:100:");
	CHECK_NUM(got.mistakes.n, DESIRED_MESSAGES_MAX);
	CHECK_NUM(got.mistakes.total, 200);
}

TEST(names_and_sets)
{
	begin();
	put("in/a.json", arena_printf(arena, WITH("'entry_id':'%0249d'"), 0));
	CHECK_NUM(strlen(read_names()), 250);
	put("in/a.json", arena_printf(arena, WITH("'entry_id':'%0250d'"), 0));
	check_refused("a.json:3: the name has 250 characters, but a name in the set \"s\" can have at most 249");
	input.set = "a.b";
	CHECK_CODE(desired_read(&input, arena, &got, &err), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "invalid set name \"a.b\"") != NULL);
	CHECK_CODE(set_check_name("", &err), CODE_INVALID_ARGUMENT);
	CHECK(set_entry_name("a", "set.ab.x") == NULL && set_entry_name("a", "set.a.") == NULL);
	CHECK_STR(set_entry_name("a", "set.a.b.x"), "b.x");
	CHECK(set_of_id("set.a", arena) == NULL && set_of_id("set..a", arena) == NULL);
}

#define SHOWN(id, parent, type, value)                                                                                 \
	"{'id':'" id "','spiffe_id':{'trust_domain':'example.org','path':'/" id "'},'parent_id':{'trust_domain':"      \
	"'example.org','path':'" parent "'},'selectors':[{'type':'" type "','value':'" value "'}]}"
#define TOKEN "/spire/agent/join_token/t"

TEST(entry_show_output_leaves_out_the_entries_of_others)
{
	begin();
	put("in/a.json",
	    arena_printf(arena, LIST("%s,\n%s,\n%s,\n%s,\n%s"), SHOWN("hand", TOKEN, "unix", "uid:1"),
			 SHOWN("set.s.own", "/n", "unix", "uid:1"), SHOWN("set.st.other", "/n", "unix", "uid:1"),
			 SHOWN("registrar.c.x", "/n", "unix", "uid:1"),
			 SHOWN("alias", TOKEN, "spiffe_id", "spiffe://example.org" TOKEN)));
	CHECK_STR(read_names(), "hand own ");
	check_has(&got.warnings, "in/a.json:4: skipped 3 entries");
	CHECK(desired_find(&got, "set.s.own") == &got.entries[1] && desired_find(&got, "own") == NULL);
	put("in/a.json", LIST(SHOWN("set.st.other", "/n", "unix", "uid:1")));
	check_refused("no entry is left");
}

TEST(the_trust_domain_is_checked_if_it_is_known)
{
	begin();
	put("in/a.yaml", STATIC("a") "---\n" DOMAIN("b.test") WEB);
	CHECK_STR(read_names(), "a ");
	input.trust_domain = "b.test";
	check_refused("a.yaml:6: invalid spiffeID \"spiffe://example.org/a\": the server's trust domain is \"b.test\"");
	check_has(&got.warnings, "a.yaml:15: skipping the server's own trust domain, b.test");
}

TEST(all_formats_give_the_same_relationship)
{
	static const char *const files[] = {
		DOMAIN("b.test") "  bundleEndpointProfile:\n    type: https_spiffe\n"
				 "    endpointSPIFFEID: spiffe://b.test/s\n"
				 "  trustDomainBundle: |\n    {'keys': [], 'spiffe_sequence': 3}\n",
		"{'federationRelationships':[{'trustDomain':'spiffe://b.test','bundleEndpointURL':'https://b.test',"
		"'bundleEndpointProfile':'https_spiffe','endpointSPIFFEID':'spiffe://b.test/s',"
		"'trustDomainBundle':{'keys':[],'spiffe_sequence':3},'trustDomainBundleFormat':'spiffe'}]}",
		"{'federation_relationships':[{'bundle_endpoint_url':'https://b.test','trust_domain':'b.test',"
		"'https_spiffe':{'endpoint_spiffe_id':'spiffe://b.test/s'},'trust_domain_bundle':{"
		"'jwt_authorities':[],'refresh_hint':'0','sequence_number':'3','trust_domain':'b.test',"
		"'x509_authorities':[]}}],'next_page_token':''}",
	};
	static const char *path = "without-an-extension";

	for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
		const Pb__FederationRelationship *relationship;

		begin();
		put(path, files[i]);
		input.paths.items = &path;
		CHECK_STR(read_names(), "");
		CHECK_NUM(got.n_relationships, 1);
		relationship = got.relationships[0].relationship;
		CHECK_STR(relationship->trust_domain, "b.test");
		CHECK_STR(relationship->bundle_endpoint_url, "https://b.test");
		CHECK_STR(relationship->https_spiffe->endpoint_spiffe_id, "spiffe://b.test/s");
		CHECK(relationship->trust_domain_bundle == NULL);
		CHECK_STR(got.relationships[0].first_bundle->trust_domain, "b.test");
		CHECK_NUM(got.relationships[0].first_bundle->sequence_number, 3);
	}
}

TEST(yaml_has_empty_documents_anchors_and_merge_keys)
{
	begin();
	put("in/a.yaml", "kind: List\nitems:\n- &a\n  apiVersion: spire.spiffe.io/v1alpha1\n"
			 "  kind: ClusterStaticEntry\n  metadata: {name: a}\n  spec: &spec\n"
			 "    spiffeID: spiffe://example.org/a\n    parentID: spiffe://example.org/node\n"
			 "    selectors: [unix:uid:1]\n    hint: h\n    admin: true\n"
			 "- <<: *a\n  metadata: {name: b}\n  spec:\n    <<: *spec\n"
			 "    spiffeID: spiffe://example.org/b\n    admin: null\n---\n");
	put("in/c.yaml", "---\n# nothing\n---\n" STATIC("c") "...\n---\n");
	put("in/b.yml", "# all entries have moved\n");
	CHECK_STR(read_names(), "a b c ");
	CHECK_STR(as_json(got.entries[1].entry), "{'entry_id':'set.s.b'," IDS("b") "," UID ",'hint':'h'}");
	CHECK_NUM(got.entries[2].place.line, 4);
}

TEST(aliases_cannot_multiply_the_work)
{
	OWN_BUF text = { 0 };

	begin();
	for (int document = 0; document < 100; document++) {
		buf_puts(&text,
			 "---\nkind: List\nitems: []\nmetadata:\n  selfLink:\n  - &a0 [x, x, x, x, x, x, x, x]\n");
		for (int i = 0; i < 6; i++)
			buf_printf(&text, "  - &a%d [*a%d, *a%d, *a%d, *a%d]\n", i + 1, i, i, i, i);
	}
	put("in/a.yaml", buf_text(&text));
	check_refused("with its aliases expanded");
}

TEST(a_file_that_is_cut_off_is_not_pruned_against)
{
	static const char json[] = LIST(ITEM("a") ",\n" ITEM("b"));
	static const char yaml[] = STATIC("a") "  hint: 'abc'\n  # a comment\n  admin: true\n";

	begin();
	input.prune = true;
	for (size_t len = 0; len < strlen(json) - 1; len++) {
		put("in/a.json", arena_strndup(arena, json, len));
		check_refused("in/a.json");
	}
	unlink("in/a.json");
	for (size_t len = 0; len < strlen(yaml); len++) {
		if (len >= strlen(STATIC("a")) && yaml[len - 1] == '\n')
			continue; /* this is a complete file */
		put("in/a.yaml", arena_strndup(arena, yaml, len));
		check_refused("in/a.yaml");
	}
	input.prune = false;
	CHECK_STR(read_names(), "a ");
	check_has(&got.warnings, "a.yaml:11: the last line has no line break");
}

TEST(values_that_match_no_workload_draw_warnings)
{
	begin();
	put("in/a.yaml", STATIC("a") "  hint: a - b\n");
	CHECK_STR(read_names(), "a ");
	CHECK_STR(joined(&got.warnings), "");
	put("in/a.yaml", HEAD("ClusterStaticEntry", "a") "  spiffeID: spiffe://example.org/a\n"
							 "  parentID: spiffe://example.org/node\n"
							 "  selectors:\n  - k8s:ns:${NS}\n  - k8s:sa:<no value>\n"
							 "  - unix:uid:1\n   - unix:gid:1\n");
	CHECK_STR(read_names(), "a ");
	check_has(&got.warnings, "a.yaml:9: selectors has the value \"k8s:ns:${NS}\"; variables and templates are not");
	check_has(&got.warnings, "a.yaml:10: selectors has the value");
	check_has(&got.warnings, "a.yaml:11: \"unix:uid:1 - unix:gid:1\" is one item of selectors");
}

TEST(a_folder_is_read_completely)
{
	static const char *overlapping[] = { "in/sub", "in/", "in/a.json" };

	begin();
	check_refused("in: this folder has no .json, .yaml or .yml file");
	CHECK(mkdir("in/sub", 0700) == 0 && symlink("..", "in/sub/loop") == 0);
	put("in/a.json", LIST(ITEM("a")));
	put("in/sub/B.YML", STATIC("b"));
	put("in/.c.json", "hidden");
	put("in/README.md", "text");
	put("in/d.yaml.txt", STATIC("d"));
	CHECK_STR(read_names(), "a b ");
	CHECK_STR(joined(&got.warnings),
		  "in/d.yaml.txt: skipped, because the name does not end in .json, .yaml or .yml\n");
	CHECK_STR(got.entries[1].place.file, "in/sub/B.YML");
	input.paths = (struct strings){ overlapping, 3 };
	CHECK_STR(read_names(), "a b ");

	CHECK(symlink("nowhere", "in/team") == 0 && mkfifo("in/pipe.json", 0600) == 0);
	check_refused("team: the target of this symbolic link does not exist");
	check_has(&got.mistakes, "pipe.json: this is not a regular file");
	overlapping[0] = "missing";
	check_refused("missing: cannot read it: no such file or directory");
}

TEST(a_mounted_config_map_is_read_once)
{
	begin();
	CHECK(mkdir("in/..2026_01_01", 0700) == 0 && mkdir("in/..2026_01_01/sub", 0700) == 0);
	put("in/..2026_01_01/a.yaml", STATIC("a"));
	put("in/..2026_01_01/sub/b.yaml", STATIC("b"));
	CHECK(symlink("..2026_01_01", "in/..data") == 0 && symlink("..data/a.yaml", "in/a.yaml") == 0 &&
	      symlink("..data/sub", "in/sub") == 0);
	CHECK_STR(read_names(), "a b ");
}

TEST(doubtful_values_draw_warnings)
{
	begin();
	put("in/a.yaml", STATIC("b") "  jwtSVIDTTL: 500ms\n  dnsNames: ['a.test,b.test']\n");
	put("in/b.json",
	    LIST("{" IDS("a") ",'x509_svid_ttl':3600000,\n'selectors':[{'type':'k8s','value':'ns:a,k8s:sa:b'}]}"));
	read_names();
	check_has(&got.warnings,
		  "a.yaml:9: jwtSVIDTTL 500ms is rounded down to 0 seconds, which means the server's default");
	check_has(&got.warnings, "a.yaml:10: the DNS name \"a.test,b.test\" has a space or a separator");
	check_has(&got.warnings, "b.json:2: x509_svid_ttl 3600000 is 41 days");
	check_has(&got.warnings, "b.json:3: selector \"k8s:ns:a,k8s:sa:b\" is one selector, not a list");
}

#define OF(class) "  className: '" class "'\n---\n"

TEST(only_the_chosen_classes_are_read)
{
	static const char mixed[] =
		STATIC("a") OF("x") STATIC("b") OF("y") STATIC("c") OF("") DOMAIN("b.test") WEB OF("y");
	static const char twins[] = STATIC("a") OF("x") STATIC("a") OF("y");
	static struct {
		const char *text, *classes[2];
		const char *names; /* NULL: exactly one mistake */
		size_t n_relationships;
		const char *message;
	} rows[] = {
		{ mixed, { 0 }, NULL, 0, "a.yaml:19: the classes \"x\" and \"y\"" },
		{ twins, { 0 }, NULL, 0, "-className" },
		{ STATIC("a") OF("x") DOMAIN("b.test") WEB OF("y"), { 0 }, NULL, 0, "-className" },
		{ STATIC("a") OF("") STATIC("b") OF("x") STATIC("c") OF("y"), { 0 }, NULL, 0, "\"x\" and \"y\"" },
		{ STATIC("a") OF("x") STATIC("b"), { 0 }, "a b ", 0, "are all read" },
		{ mixed, { "x" }, "a ", 0, "skipped the resources of the class \"y\"" },
		{ mixed, { "y" }, "b ", 1, "add -className ''" },
		{ mixed, { "x", "y" }, "a b ", 1, "add -className ''" },
		{ mixed, { "x", "" }, "a c ", 0, "skipped" },
		{ mixed, { "" }, "c ", 0, "skipped" },
		{ twins, { "y", "" }, "a ", 0, "skipped" },
		{ twins, { "" }, NULL, 0, "no resource has the class" },
		{ mixed, { "x", "Y" }, NULL, 0, "no resource has the class \"Y\"" },
		{ STATIC("a") OF("x") STATIC("b") "  classname: x\n", { "x" }, NULL, 0, "did you mean \"className\"" },
		{ STATIC("a") OF("x") DOMAIN("example.org") WEB OF("y"), { "x" }, "a ", 0, "skipped" },
		{ STATIC("a") OF("x") LIST(ITEM("b")), { "x" }, "a b ", 0, "" },
	};

	for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
		const char **classes = rows[i].classes;

		begin();
		input.trust_domain = "example.org";
		input.classes = (struct strings){ classes, (size_t)(classes[0] != NULL) + (classes[1] != NULL) };
		put("in/a.yaml", rows[i].text);
		if (rows[i].names == NULL) {
			check_refused(rows[i].message);
			CHECK_NUM(got.mistakes.total, 1);
			continue;
		}
		CHECK_STR(read_names(), rows[i].names);
		CHECK_NUM(got.n_relationships, rows[i].n_relationships);
		check_has(&got.warnings, rows[i].message);
	}
}

TEST(only_the_start_of_a_path_marks_a_drills_agent)
{
	CHECK(agent_is_for_drill("/spire/agent/join_token/trefoil-drill-1"));
	CHECK(!agent_is_for_drill("/spire/agent/join_token/1"));
	CHECK(!agent_is_for_drill("/spire/agent/x509pop/spire/agent/join_token/trefoil-drill-1"));
	CHECK(!agent_is_for_drill("/custom/spire/agent/join_token/trefoil-drill-1"));
}
