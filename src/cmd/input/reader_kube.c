/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the resources ClusterStaticEntry and ClusterFederatedTrustDomain of spire-controller-manager, and converts
 * them as that program does. */
#include "cmd/input/reader.h"

#include "base/gotext.h"
#include "cli/guess.h"
#include "cmd/input/convert.h"
#include "cmd/input/relationship_json.h"
#include "proto/pb.h"

#include <string.h>

#define API_VERSION "spire.spiffe.io/v1alpha1"
#define ENTRY_KIND "ClusterStaticEntry"
#define DOMAIN_KIND "ClusterFederatedTrustDomain"

struct resource {
	const char *api_version, *kind;
	const struct json *metadata, *spec, *items, *ignored;
};

struct metadata {
	const char *name, *next_page;
	const struct json *ignored;
};

#define IGNORED(type, key) JSON_KEY(type, ignored, key, ANY)
#define HEADER_KEYS                                                                                                    \
	JSON_KEY(struct resource, api_version, "apiVersion", STRING), JSON_KEY(struct resource, kind, "kind", STRING), \
		JSON_KEY(struct resource, metadata, "metadata", ANY)

JSON_SHAPE(resource_shape, struct resource, HEADER_KEYS, JSON_KEY(struct resource, spec, "spec", ANY),
	   IGNORED(struct resource, "status"));
JSON_SHAPE(list_shape, struct resource, HEADER_KEYS, JSON_KEY(struct resource, items, "items", ANY));
JSON_SHAPE(metadata_shape, struct metadata, JSON_KEY(struct metadata, name, "name", STRING),
	   IGNORED(struct metadata, "namespace"), IGNORED(struct metadata, "labels"),
	   IGNORED(struct metadata, "annotations"), IGNORED(struct metadata, "uid"),
	   IGNORED(struct metadata, "resourceVersion"), IGNORED(struct metadata, "generation"),
	   IGNORED(struct metadata, "generateName"), IGNORED(struct metadata, "creationTimestamp"),
	   IGNORED(struct metadata, "deletionTimestamp"), IGNORED(struct metadata, "deletionGracePeriodSeconds"),
	   IGNORED(struct metadata, "finalizers"), IGNORED(struct metadata, "ownerReferences"),
	   IGNORED(struct metadata, "managedFields"), IGNORED(struct metadata, "selfLink"));
JSON_SHAPE(list_metadata_shape, struct metadata, JSON_KEY(struct metadata, next_page, "continue", STRING),
	   IGNORED(struct metadata, "resourceVersion"), IGNORED(struct metadata, "remainingItemCount"),
	   IGNORED(struct metadata, "selfLink"));

/* Each controller has its own class and its own server, and `kubectl get` lists the resources of all classes. Returns
 * whether to read a resource. Reports each class once. */
static bool select_class(struct reader *r, const struct json *spec, const char *name)
{
	const struct json *at = reader_member(spec, "className");
	struct strings *seen = &r->out->classes;
	const char *first = name; /* the first class that has a name */
	bool chooses = r->input->classes.n > 0, selected;

	for (size_t i = seen->n; i-- > 0;)
		first = seen->items[i][0] != '\0' ? seen->items[i] : first;
	selected = chooses ? strings_have(&r->input->classes, name) : name[0] == '\0' || strcmp(name, first) == 0;
	if (strings_have(seen, name) || (!selected && seen->n > DESIRED_MESSAGES_MAX))
		return selected;
	ARENA_PUSH(r->arena, seen->items, seen->n, arena_strdup(r->arena, name));
	if (!chooses && !selected)
		reader_mistake(r, at,
			       "the classes \"%s\" and \"%s\" belong to different controllers; keep only this server's "
			       "class in the files, or pass it to apply or diff with -className",
			       first, name);
	else if (!chooses && seen->n == 2)
		reader_warn(r, at,
			    "the resources of the class \"%s\" and those without a className are all read, although "
			    "they may be for different servers",
			    first);
	else if (!selected && name[0] == '\0')
		reader_warn(r, at, "skipped the resources without a className; to read them too, add -className ''");
	else if (!selected)
		reader_warn(r, at, "skipped the resources of the class \"%s\"", name);
	return selected;
}

/* --- ClusterStaticEntry --- */

struct entry_spec {
	const char *spiffe_id, *parent_id, *hint, *class_name;
	struct strings selectors, federates_with, dns_names;
	const struct json *x509_ttl, *jwt_ttl;
	bool admin, downstream, store_svid;
};

JSON_SHAPE(entry_spec_shape, struct entry_spec, JSON_KEY(struct entry_spec, spiffe_id, "spiffeID", STRING),
	   JSON_KEY(struct entry_spec, parent_id, "parentID", STRING),
	   JSON_KEY(struct entry_spec, selectors, "selectors", STRINGS),
	   JSON_KEY(struct entry_spec, federates_with, "federatesWith", STRINGS),
	   JSON_KEY(struct entry_spec, x509_ttl, "x509SVIDTTL", ANY),
	   JSON_KEY(struct entry_spec, jwt_ttl, "jwtSVIDTTL", ANY),
	   JSON_KEY(struct entry_spec, dns_names, "dnsNames", STRINGS),
	   JSON_KEY(struct entry_spec, hint, "hint", STRING), JSON_KEY(struct entry_spec, admin, "admin", BOOL),
	   JSON_KEY(struct entry_spec, downstream, "downstream", BOOL),
	   JSON_KEY(struct entry_spec, store_svid, "storeSVID", BOOL),
	   JSON_KEY(struct entry_spec, class_name, "className", STRING));

static const struct entry_keys keys = { "spiffeID", "parentID", "federatesWith", "dnsNames" };

static int32_t read_ttl(struct reader *r, const struct json *value)
{
	int64_t ns;

	if (value == NULL)
		return 0;
	if (value->text == NULL || strlen(value->text) != value->len ||
	    go_parse_duration(value->text, &ns, NULL) != CODE_OK) {
		reader_mistake(r, value, "%s must be a duration with the units h, m or s, such as 1h30m", value->name);
		return 0;
	}
	if (ns < 0 || ns / GO_SECOND > INT32_MAX) {
		reader_mistake(r, value, "%s must be between 0s and %dh", value->name, INT32_MAX / 3600);
		return 0;
	}
	if (ns % GO_SECOND != 0)
		reader_warn(r, value, "%s %s is rounded down to %d seconds%s", value->name, value->text,
			    (int)(ns / GO_SECOND), ns < GO_SECOND ? ", which means the server's default" : "");
	return (int32_t)(ns / GO_SECOND);
}

/* A text without a colon becomes a selector without a value, which reader_add_entry reports. */
static void split_selectors(struct reader *r, const struct strings *texts, Pb__Entry *entry)
{
	entry->n_selectors = texts->n;
	entry->selectors = arena_alloc(r->scratch, texts->n * sizeof *entry->selectors);
	for (size_t i = 0; i < texts->n; i++) {
		if (convert_selector(texts->items[i], r->scratch, &entry->selectors[i], NULL) == CODE_OK)
			continue;
		entry->selectors[i] = pb_new(&pb__selector__descriptor, r->scratch);
		entry->selectors[i]->type = texts->items[i];
	}
}

static void read_entry(struct reader *r, const struct json *document, const struct resource *resource, const char *name)
{
	struct entry_draft draft = { .name = name, .start = document, .fields = resource->spec, .keys = &keys };
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, r->scratch);
	struct entry_spec spec;

	if (!reader_object(r, resource->spec, "the spec of a " ENTRY_KIND, &entry_spec_shape, EXACT_CASE, &spec) ||
	    !select_class(r, resource->spec, spec.class_name))
		return;
	split_selectors(r, &spec.selectors, entry);
	entry->federates_with = spec.federates_with.items;
	entry->n_federates_with = spec.federates_with.n;
	entry->dns_names = spec.dns_names.items;
	entry->n_dns_names = spec.dns_names.n;
	entry->x509_svid_ttl = read_ttl(r, spec.x509_ttl);
	entry->jwt_svid_ttl = read_ttl(r, spec.jwt_ttl);
	entry->hint = spec.hint;
	entry->admin = spec.admin;
	entry->downstream = spec.downstream;
	entry->store_svid = spec.store_svid;
	draft.entry = entry;
	draft.name_value = reader_member(reader_member(document, "metadata"), "name");
	draft.spiffe_id = spec.spiffe_id;
	draft.parent_id = spec.parent_id;
	reader_add_entry(r, &draft);
}

/* --- ClusterFederatedTrustDomain --- */

struct domain_spec {
	const char *trust_domain, *url, *bundle, *class_name;
	const struct json *profile;
};

struct profile {
	const char *type, *endpoint_id;
};

JSON_SHAPE(domain_spec_shape, struct domain_spec, JSON_KEY(struct domain_spec, trust_domain, "trustDomain", STRING),
	   JSON_KEY(struct domain_spec, url, "bundleEndpointURL", STRING),
	   JSON_KEY(struct domain_spec, profile, "bundleEndpointProfile", ANY),
	   JSON_KEY(struct domain_spec, bundle, "trustDomainBundle", STRING),
	   JSON_KEY(struct domain_spec, class_name, "className", STRING));
JSON_SHAPE(profile_shape, struct profile, JSON_KEY(struct profile, type, "type", STRING),
	   JSON_KEY(struct profile, endpoint_id, "endpointSPIFFEID", STRING));

static bool read_profile(struct reader *r, const struct json *spec, const struct json *value, struct profile *out)
{
	if (value == NULL)
		reader_mistake(r, spec, "the spec has no bundleEndpointProfile");
	else if (!reader_object(r, value, value->name, &profile_shape, EXACT_CASE, out))
		return false;
	else if (strcmp(out->type, "https_web") != 0 && strcmp(out->type, "https_spiffe") != 0)
		reader_mistake(r, reader_member(value, "type"), "the profile's type must be https_web or https_spiffe");
	else if (strcmp(out->type, "https_web") == 0 && out->endpoint_id[0] != '\0')
		reader_mistake(r, reader_member(value, "endpointSPIFFEID"),
			       "endpointSPIFFEID is only for the type https_spiffe");
	else
		return true;
	return false;
}

static void read_domain(struct reader *r, const struct json *document, const struct json *fields)
{
	Pb__FederationRelationship *relationship;
	struct domain_spec spec;
	struct profile profile;
	const char *endpoint_td;
	struct err err;

	if (!reader_object(r, fields, "the spec of a " DOMAIN_KIND, &domain_spec_shape, EXACT_CASE, &spec) ||
	    !select_class(r, fields, spec.class_name) || !read_profile(r, fields, spec.profile, &profile))
		return;
	if (relationship_from_texts(spec.trust_domain, spec.url, profile.type, profile.endpoint_id, r->scratch,
				    &relationship, &endpoint_td, &err) != CODE_OK) {
		reader_mistake(r, fields, "%s", err.text);
		return;
	}
	if (spec.bundle[0] != '\0' && convert_bundle((struct span){ (const uint8_t *)spec.bundle, strlen(spec.bundle) },
						     "trustDomainBundle", BUNDLE_ANY, spec.trust_domain, r->scratch,
						     &relationship->trust_domain_bundle, &err) != CODE_OK)
		reader_mistake(r, reader_member(fields, "trustDomainBundle"), "invalid trustDomainBundle: %s",
			       err.text);
	reader_add_relationship(r, relationship, document, fields, "trustDomain", "bundleEndpointURL");
}

/* --- documents --- */

static void report_unknown_kind(struct reader *r, const struct json *document, const char *kind)
{
	struct guess guess = { .typed = kind };

	guess_offer(&guess, ENTRY_KIND);
	guess_offer(&guess, DOMAIN_KIND);
	if (kind[0] == '\0')
		reader_mistake(r, document, "the resource has no kind; use " ENTRY_KIND " or " DOMAIN_KIND);
	else if (guess.best[0] != '\0')
		reader_mistake(r, reader_member(document, "kind"), "unknown kind %s; did you mean \"%s\"?",
			       go_quoted(r->scratch, kind), guess.best);
	else
		reader_mistake(r, reader_member(document, "kind"),
			       "the kind %s is not supported; only " ENTRY_KIND " and " DOMAIN_KIND " are",
			       go_quoted(r->scratch, kind));
}

static void read_resource(struct reader *r, const struct json *document)
{
	const char *kind = json_text_of(document, "kind");
	bool is_entry = strcmp(kind, ENTRY_KIND) == 0, is_domain = strcmp(kind, DOMAIN_KIND) == 0;
	struct metadata metadata = { .name = "" };
	struct resource resource;

	/* Another kind has other keys, which are not worth a message each. */
	if ((kind[0] != '\0' && !is_entry && !is_domain) ||
	    (reader_object(r, document, "a resource", &resource_shape, EXACT_CASE, &resource) && kind[0] == '\0')) {
		report_unknown_kind(r, document, kind);
		return;
	}
	if (kind[0] == '\0')
		return;
	if (strcmp(resource.api_version, API_VERSION) != 0)
		reader_mistake(r, reader_member(document, "apiVersion"), "apiVersion must be " API_VERSION);
	if (resource.metadata != NULL)
		reader_object(r, resource.metadata, "metadata", &metadata_shape, EXACT_CASE, &metadata);
	if (resource.spec == NULL)
		reader_mistake(r, document, "the %s has no spec", kind);
	else if (is_entry)
		read_entry(r, document, &resource, metadata.name);
	else
		read_domain(r, document, resource.spec);
}

static void read_list(struct reader *r, const struct json *document)
{
	struct arena *outer = r->scratch;
	struct metadata metadata;
	struct resource list;

	if (reader_object(r, document, "a list", &list_shape, EXACT_CASE, &list) && list.items == NULL)
		reader_mistake(r, document, "the list has no items; write an empty list as items: []");
	if (list.metadata != NULL &&
	    reader_object(r, list.metadata, "metadata", &list_metadata_shape, EXACT_CASE, &metadata) &&
	    metadata.next_page[0] != '\0')
		reader_mistake(r, reader_member(list.metadata, "continue"),
			       "continue is set, so the list is incomplete");
	if (list.items == NULL || !reader_is_list(r, list.items))
		return;
	for (const struct json *item = list.items->first; item != NULL; item = item->next) {
		OWN_STRUCT(arena) scratch = arena_new();

		r->scratch = scratch;
		read_resource(r, item);
	}
	r->scratch = outer;
}

bool reader_kube_document(struct reader *r, const struct json *document)
{
	const char *kind = json_text_of(document, "kind");

	if (strcmp(kind, "List") == 0 || strcmp(kind, ENTRY_KIND "List") == 0 || strcmp(kind, DOMAIN_KIND "List") == 0)
		read_list(r, document);
	else if (json_find(document, "kind") != NULL || json_find(document, "apiVersion") != NULL ||
		 json_find(document, "spec") != NULL)
		read_resource(r, document);
	else
		return false;
	return true;
}
