/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/input/relationship_json.h"

#include "base/gotext.h"
#include "base/id.h"
#include "cli/flags.h"
#include "cmd/input/convert.h"

#include <string.h>

static const struct json_field item_fields[] = {
	{ "trustDomain", JSON_READ_STRING, offsetof(struct relationship_data, trust_domain), NULL },
	{ "bundleEndpointURL", JSON_READ_STRING, offsetof(struct relationship_data, url), NULL },
	{ "bundleEndpointProfile", JSON_READ_STRING, offsetof(struct relationship_data, profile), NULL },
	{ "endpointSPIFFEID", JSON_READ_STRING, offsetof(struct relationship_data, endpoint_id), NULL },
	{ "trustDomainBundle", JSON_READ_ANY, offsetof(struct relationship_data, bundle), NULL },
	{ "trustDomainBundleFormat", JSON_READ_STRING, offsetof(struct relationship_data, bundle_format), NULL },
	{ 0 },
};
const struct json_shape relationship_json_shape = { "federation", "federationRelationshipConfig",
						    sizeof(struct relationship_data), item_fields };

static const struct json_field list_fields[] = {
	{ "federationRelationships", JSON_READ_OBJECTS, 0, &relationship_json_shape }, { 0 }
};
const struct json_shape relationships_json_shape = { "federation", "federationRelationships", sizeof(struct json_list),
						     list_fields };

/* *bundle_td: whose bundle it is that comes along. With https_spiffe SPIRE takes the endpoint's own trust domain. */
static enum code read_profile(const char *profile, const char *endpoint_id, struct arena *arena,
			      Pb__FederationRelationship *out, const char **bundle_td, struct err *err)
{
	struct spiffe_id id;

	if (strcmp(profile, "https_web") == 0) {
		out->bundle_endpoint_profile_case = PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB;
		out->https_web = arena_alloc(arena, sizeof *out->https_web);
		pb__httpsweb_profile__init(out->https_web);
		return CODE_OK;
	}
	if (strcmp(profile, "https_spiffe") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "unknown bundle endpoint profile type: %s",
			       go_quoted(arena, profile));
	if (endpoint_id[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "endpoint SPIFFE ID is required if 'https_spiffe' endpoint profile is set");
	if (id_parse(endpoint_id, arena, &id, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot parse bundle endpoint SPIFFE ID");
	*bundle_td = id.td;
	out->bundle_endpoint_profile_case = PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE;
	out->https_spiffe = arena_alloc(arena, sizeof *out->https_spiffe);
	pb__httpsspiffeprofile__init(out->https_spiffe);
	out->https_spiffe->endpoint_spiffe_id = endpoint_id;
	return CODE_OK;
}

enum code relationship_from_texts(const char *trust_domain, const char *url, const char *profile,
				  const char *endpoint_id, struct arena *arena,
				  Pb__FederationRelationship **relationship, const char **bundle_td, struct err *err)
{
	Pb__FederationRelationship *out = arena_alloc(arena, sizeof *out);

	if (trust_domain[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "trust domain is required");
	if (url[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "bundle endpoint URL is required");
	pb__federation_relationship__init(out);
	out->trust_domain = *bundle_td = trust_domain;
	out->bundle_endpoint_url = url;
	*relationship = out;
	if (!flags_are_spires() && id_parse_td(trust_domain, arena, &trust_domain, NULL) == CODE_OK)
		endpoint_id = convert_short_id(endpoint_id, false, trust_domain, arena);
	return read_profile(profile, endpoint_id, arena, out, bundle_td, err);
}

static enum code bundle_from_json(const struct relationship_data *item, const char *td, struct arena *arena,
				  Pb__Bundle **out, struct err *err)
{
	const struct json *value = item->bundle;
	const char *name;

	if (strcmp(item->bundle_format, "pem") == 0) {
		if (value->kind != JSON_STRING && value->kind != JSON_NULL)
			return err_set(
				err, CODE_INVALID_ARGUMENT,
				"failed to unmarshal json: json: cannot unmarshal %s into Go value of type string",
				json_kind_name(value));
		return convert_bundle((struct span){ (const uint8_t *)value->text, value->len }, "trustDomainBundle",
				      BUNDLE_PEM, td, arena, out, err);
	}
	if (strcmp(item->bundle_format, "spiffe") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "bundle format %s is unsupported",
			       go_quoted(arena, item->bundle_format));
	TRY(id_parse_td(td, arena, &name, err));
	return convert_jwks(value, "trustDomainBundle", name, arena, out, err);
}

enum code relationship_from_json(const struct relationship_data *item, struct arena *arena,
				 Pb__FederationRelationship **out, struct err *err)
{
	const char *td;

	if (item == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT, "missing federation relationship");
	TRY(relationship_from_texts(item->trust_domain, item->url, item->profile, item->endpoint_id, arena, out, &td,
				    err));
	if (item->bundle != NULL && bundle_from_json(item, td, arena, &(*out)->trust_domain_bundle, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "cannot parse bundle raw message");
	return CODE_OK;
}
