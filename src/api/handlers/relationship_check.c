/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/relationship_check.h"

#include "api/handlers/bundle_audit.h"
#include "base/id.h"
#include "base/url.h"
#include "bundle/bundle_conv.h"
#include "proto/mask.h"

#include <string.h>

#define PROFILE_UNSET PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE__NOT_SET
#define PROFILE_WEB PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB
#define PROFILE_SPIFFE PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE

enum { F_URL = 2, F_PROFILE = 3, F_BUNDLE = 5 }; /* of a relationship */

static enum code read_url(struct call *call, const char *text, const char **out, struct err *err)
{
	struct url url;

	if (url_parse(text, call->arena, &url, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse bundle endpoint URL");
	if (strcmp(url.scheme, "https") != 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "bundle endpoint URL must use the https scheme");
	if (url.host[0] == '\0')
		return err_set(err, CODE_INVALID_ARGUMENT, "bundle endpoint URL must specify the host");
	if (url.has_user)
		return err_set(err, CODE_INVALID_ARGUMENT, "bundle endpoint URL must not contain user info");
	*out = url_text(&url, call->arena);
	return CODE_OK;
}

static enum code read_profile(struct call *call, const Pb__FederationRelationship *from, Pb__FederationRelationship *to,
			      struct err *err)
{
	struct spiffe_id id;

	to->bundle_endpoint_profile_case = from->bundle_endpoint_profile_case;
	switch (from->bundle_endpoint_profile_case) {
	case PROFILE_WEB:
		to->https_web = pb_new(&pb__httpsweb_profile__descriptor, call->arena);
		return CODE_OK;
	case PROFILE_SPIFFE:
		if (id_parse(from->https_spiffe->endpoint_spiffe_id, call->arena, &id, err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse endpoint SPIFFE ID");
		to->https_spiffe = pb_new(&pb__httpsspiffeprofile__descriptor, call->arena);
		to->https_spiffe->endpoint_spiffe_id = id.text;
		return CODE_OK;
	default:
		return err_set(err, CODE_INVALID_ARGUMENT, "unsupported bundle endpoint profile type: <nil>");
	}
}

static enum code read_bundle(struct call *call, const Pb__Bundle *from, Pb__FederationRelationship *to, struct err *err)
{
	if (from == NULL)
		return CODE_OK;
	if (bundle_from_proto(call->arena, from, &to->trust_domain_bundle, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse bundle");
	if (strcmp(to->trust_domain_bundle->trust_domain, to->trust_domain) != 0)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "trust domain bundle (\"%s\") must match the trust domain of the federation "
			       "relationship (\"%s\")",
			       from->trust_domain, to->trust_domain);
	return CODE_OK;
}

enum code relationship_from_proto(struct call *call, const Pb__FederationRelationship *from,
				  Pb__FederationRelationship **out, struct err *err)
{
	Pb__FederationRelationship *to = pb_new(&pb__federation_relationship__descriptor, call->arena);

	if (id_parse_td(from->trust_domain, call->arena, &to->trust_domain, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "failed to parse trust domain");
	TRY(read_url(call, from->bundle_endpoint_url, &to->bundle_endpoint_url, err));
	TRY(read_profile(call, from, to, err));
	TRY(read_bundle(call, from->trust_domain_bundle, to, err));
	*out = to;
	return CODE_OK;
}

const struct log_pair *audit_relationship(struct call *call, const Pb__FederationRelationship *from, uint32_t set)
{
	struct pairs pairs = from->trust_domain_bundle != NULL && mask_has(set, F_BUNDLE)
				     ? audit_bundle(call, from->trust_domain_bundle, (uint32_t)MASK_ALL, "bundle_", 4)
				     : pairs_new(call, 4);

	if (from->trust_domain[0] != '\0')
		PAIR(&pairs, KV("trust_domain_id", from->trust_domain));
	if (mask_has(set, F_URL))
		PAIR(&pairs, KV("bundle_endpoint_url", from->bundle_endpoint_url));
	if (!mask_has(set, F_PROFILE) || from->bundle_endpoint_profile_case == PROFILE_UNSET)
		return pairs.items;
	PAIR(&pairs, KV("bundle_endpoint_profile",
			from->bundle_endpoint_profile_case == PROFILE_WEB ? "https_web" : "https_spiffe"));
	if (from->bundle_endpoint_profile_case == PROFILE_SPIFFE)
		PAIR(&pairs, KV("endpoint_spiffe_id", from->https_spiffe->endpoint_spiffe_id));
	return pairs.items;
}
