/* SPDX-License-Identifier: Apache-2.0 */
/* Reads SPIRE's formats: the -data files of `entry create` and `federation create`, and the JSON output of
 * `entry show` and `federation list`. */
#include "cmd/input/reader.h"

#include "cli/suspect.h"
#include "cmd/input/entry_json.h"
#include "cmd/input/relationship_json.h"
#include "proto/pb.h"

#include <string.h>

struct document {
	const struct json *entries, *relationships, *listed_relationships;
	const char *page_token;
};

JSON_SHAPE(document_shape, struct document, JSON_KEY(struct document, entries, "entries", ANY),
	   JSON_KEY(struct document, relationships, "federationRelationships", ANY),
	   JSON_KEY(struct document, listed_relationships, "federation_relationships", ANY),
	   JSON_KEY(struct document, page_token, "next_page_token", STRING));

/* --- entries --- */

struct shown_id {
	const char *trust_domain, *path;
};

JSON_SHAPE(shown_id_shape, struct shown_id, JSON_KEY(struct shown_id, trust_domain, "trust_domain", STRING),
	   JSON_KEY(struct shown_id, path, "path", STRING));

static const struct entry_keys keys = { "spiffe_id", "parent_id", "federates_with", "dns_names" };

static bool read_shown_id(struct reader *r, const struct json *value, const char **out)
{
	struct shown_id id;

	if (value == NULL)
		return true;
	if (!reader_object(r, value, value->name, &shown_id_shape, ANY_CASE, &id))
		return false;
	*out = arena_printf(r->scratch, "spiffe://%s%s", id.trust_domain, id.path);
	return true;
}

static void warn_about_numbers(struct reader *r, const struct json *item)
{
	for (const struct json *member = item->first; member != NULL; member = member->next) {
		const char *warning;
		int64_t number;

		if (member->kind != JSON_NUMBER || !json_int64(member, &number))
			continue;
		warning = suspect_number(member->name, number, r->scratch);
		if (warning != NULL)
			reader_warn(r, member, "%s", warning);
	}
}

void reader_spire_entry(struct reader *r, const struct json *item)
{
	const struct json *spiffe_id = json_get(item, "spiffe_id");
	bool shown = spiffe_id != NULL && spiffe_id->kind == JSON_OBJECT;
	struct entry_draft draft = { .skip_foreign = shown, .start = item, .fields = item, .keys = &keys };
	struct entry_data data;
	struct err err;

	if (!reader_object(r, item, "an entry", shown ? &entry_shown_shape : &entry_json_shape, ANY_CASE, &data))
		return;
	draft.entry = pb_new(&pb__entry__descriptor, r->scratch);
	draft.name = data.entry_id;
	draft.name_value = reader_member(item, shown ? "id" : "entry_id");
	draft.spiffe_id = shown ? "" : data.spiffe_id;
	draft.parent_id = shown ? "" : data.parent_id;
	if (!read_shown_id(r, data.shown_spiffe_id, &draft.spiffe_id) ||
	    !read_shown_id(r, data.shown_parent_id, &draft.parent_id))
		return;
	warn_about_numbers(r, item);
	if (entry_json_copy(&data, r->scratch, draft.entry, &err) == CODE_OK)
		reader_add_entry(r, &draft);
	else
		reader_mistake(r, item, "%s", err.text);
}

/* --- relationships of a -data file --- */

static void read_relationship(struct reader *r, const struct json *item)
{
	Pb__FederationRelationship *relationship;
	struct relationship_data data;
	struct err err;

	if (!reader_object(r, item, "a relationship", &relationship_json_shape, ANY_CASE, &data))
		return;
	if (data.bundle != NULL && data.bundle_format[0] == '\0')
		reader_mistake(r, data.bundle,
			       "trustDomainBundle needs trustDomainBundleFormat: \"pem\" or \"spiffe\"");
	else if (relationship_from_json(&data, r->scratch, &relationship, &err) != CODE_OK)
		reader_mistake(r, item, "%s", err.text);
	else
		reader_add_relationship(r, relationship, item, item, "trustDomain", "bundleEndpointURL");
}

/* --- relationships of `federation list` --- */

struct listed_authority {
	const char *der, *key_id;
	int64_t expires_at;
	bool tainted;
};

struct listed_bundle {
	const char *trust_domain;
	struct json_list x509, jwt, wit; /* struct listed_authority */
	int64_t refresh_hint, sequence_number;
};

struct listed_relationship {
	const char *trust_domain, *url;
	const struct json *web, *spiffe, *bundle;
};

JSON_SHAPE(x509_shape, struct listed_authority, JSON_KEY(struct listed_authority, der, "asn1", STRING),
	   JSON_KEY(struct listed_authority, tainted, "tainted", BOOL));
JSON_SHAPE(jwt_shape, struct listed_authority, JSON_KEY(struct listed_authority, der, "public_key", STRING),
	   JSON_KEY(struct listed_authority, key_id, "key_id", STRING),
	   JSON_KEY(struct listed_authority, expires_at, "expires_at", INT64),
	   JSON_KEY(struct listed_authority, tainted, "tainted", BOOL));
JSON_SHAPE(bundle_shape, struct listed_bundle, JSON_KEY(struct listed_bundle, trust_domain, "trust_domain", STRING),
	   { "x509_authorities", JSON_READ_OBJECTS, offsetof(struct listed_bundle, x509), &x509_shape },
	   { "jwt_authorities", JSON_READ_OBJECTS, offsetof(struct listed_bundle, jwt), &jwt_shape },
	   { "wit_authorities", JSON_READ_OBJECTS, offsetof(struct listed_bundle, wit), &jwt_shape },
	   JSON_KEY(struct listed_bundle, refresh_hint, "refresh_hint", INT64),
	   JSON_KEY(struct listed_bundle, sequence_number, "sequence_number", INT64));
JSON_SHAPE(spiffe_profile_shape, const char *, { "endpoint_spiffe_id", JSON_READ_STRING, 0, NULL });
JSON_SHAPE(listed_shape, struct listed_relationship,
	   JSON_KEY(struct listed_relationship, trust_domain, "trust_domain", STRING),
	   JSON_KEY(struct listed_relationship, url, "bundle_endpoint_url", STRING),
	   JSON_KEY(struct listed_relationship, web, "https_web", ANY),
	   JSON_KEY(struct listed_relationship, spiffe, "https_spiffe", ANY),
	   JSON_KEY(struct listed_relationship, bundle, "trust_domain_bundle", ANY));

static ProtobufCBinaryData decode_der(struct reader *r, const struct json *at, const char *text)
{
	OWN_BUF der = { 0 };

	if (buf_unbase64(&der, text, strlen(text), 0) == 0 || der.len == 0)
		reader_mistake(r, at, "the certificate or key is not valid base64");
	return (ProtobufCBinaryData){ der.len, arena_memdup(r->scratch, der.data, der.len) };
}

static Pb__Bundle *read_listed_bundle(struct reader *r, const struct json *value)
{
	struct listed_bundle data;
	Pb__Bundle *bundle;

	if (value == NULL || !reader_object(r, value, value->name, &bundle_shape, ANY_CASE, &data))
		return NULL;
	if (data.wit.n > 0)
		reader_warn(r, value, "wit_authorities is ignored, because WIT-SVIDs are not supported");
	bundle = pb_new(&pb__bundle__descriptor, r->scratch);
	bundle->trust_domain = data.trust_domain;
	bundle->refresh_hint = data.refresh_hint;
	bundle->sequence_number = (uint64_t)data.sequence_number;
	bundle->x509_authorities = arena_alloc(r->scratch, data.x509.n * sizeof *bundle->x509_authorities);
	bundle->jwt_authorities = arena_alloc(r->scratch, data.jwt.n * sizeof *bundle->jwt_authorities);
	for (size_t i = 0; i < data.x509.n; i++) {
		const struct listed_authority *listed = data.x509.items[i];
		Pb__X509Certificate *certificate = pb_new(&pb__x509_certificate__descriptor, r->scratch);

		certificate->asn1 = decode_der(r, value, listed->der);
		bundle->x509_authorities[bundle->n_x509_authorities++] = certificate;
	}
	for (size_t i = 0; i < data.jwt.n; i++) {
		const struct listed_authority *listed = data.jwt.items[i];
		Pb__JWTKey *key = pb_new(&pb__jwtkey__descriptor, r->scratch);

		key->public_key = decode_der(r, value, listed->der);
		key->key_id = listed->key_id;
		key->expires_at = listed->expires_at;
		bundle->jwt_authorities[bundle->n_jwt_authorities++] = key;
	}
	return bundle;
}

static void read_listed_relationship(struct reader *r, const struct json *item)
{
	Pb__FederationRelationship *relationship;
	const char *endpoint_id = "", *bundle_td;
	struct listed_relationship data;
	struct err err;

	if (!reader_object(r, item, "a relationship", &listed_shape, ANY_CASE, &data))
		return;
	if ((data.web == NULL) == (data.spiffe == NULL)) {
		reader_mistake(r, item, "the relationship needs either https_web or https_spiffe");
		return;
	}
	if (data.spiffe != NULL &&
	    !reader_object(r, data.spiffe, data.spiffe->name, &spiffe_profile_shape, ANY_CASE, &endpoint_id))
		return;
	if (relationship_from_texts(data.trust_domain, data.url, data.web != NULL ? "https_web" : "https_spiffe",
				    endpoint_id, r->scratch, &relationship, &bundle_td, &err) != CODE_OK) {
		reader_mistake(r, item, "%s", err.text);
		return;
	}
	relationship->trust_domain_bundle = read_listed_bundle(r, data.bundle);
	reader_add_relationship(r, relationship, item, item, "trust_domain", "bundle_endpoint_url");
}

/* --- the document --- */

static void read_items(struct reader *r, const struct json *list, void (*each)(struct reader *, const struct json *))
{
	if (list == NULL || !reader_is_list(r, list))
		return;
	for (const struct json *item = list->first; item != NULL; item = item->next)
		each(r, item);
}

static bool has_known_key(const struct json *document)
{
	for (const struct json *member = document->first; member != NULL; member = member->next)
		if (json_field_meant(member->name, &document_shape) != NULL)
			return true;
	return false;
}

bool reader_spire_document(struct reader *r, const struct json *document)
{
	struct document data;

	if (document->kind != JSON_OBJECT || !has_known_key(document))
		return false;
	if (reader_object(r, document, "the document", &document_shape, ANY_CASE, &data) && data.entries == NULL &&
	    data.relationships == NULL && data.listed_relationships == NULL)
		reader_mistake(r, document, "the document has no list; write an empty list as []");
	if (data.page_token[0] != '\0')
		reader_mistake(r, reader_member(document, "next_page_token"),
			       "next_page_token is set, so the list is incomplete");
	read_items(r, data.entries, reader_spire_entry);
	read_items(r, data.relationships, read_relationship);
	read_items(r, data.listed_relationships, read_listed_relationship);
	return true;
}
