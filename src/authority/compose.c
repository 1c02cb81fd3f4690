/* SPDX-License-Identifier: Apache-2.0 */
/* Attributes on their way to a plugin and back: a Name, DNS names and extensions, or claims. What a plugin does not send back is gone. */
#include "authority/compose.h"

#include "base/clock.h"
#include "base/gojson.h"
#include "base/job.h"
#include "ca/der.h"
#include "ca/name.h"
#include "config/plugin.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"
#include "proto/pb.h"
#include "proto/struct_json.h"

#include <math.h>
#include <openssl/asn1.h>
#include <openssl/objects.h>
#include <string.h>

enum { ANSWER_MS = 10 * 1000, OID_MAX = 128 };

enum method { SERVER_CA, SERVER_SVID, AGENT_SVID, WORKLOAD_SVID, WORKLOAD_JWT };
static const char *const methods[] = { "ComposeServerX509CA", "ComposeServerX509SVID", "ComposeAgentX509SVID", "ComposeWorkloadX509SVID",
				       "ComposeWorkloadJWTSVID" };

/* --- asking --- */

/* *out NULL: it leaves everything as it is. */
static enum code ask(const struct composer *from, enum method method, const void *request, const ProtobufCMessageDescriptor *type,
		     struct arena *arena, void **out, struct err *err)
{
	struct composer *composer = (void *)(uintptr_t)from;
	enum code rc;

	*out = NULL;
	if ((atomic_load_explicit(&composer->lacks, memory_order_relaxed) & 1U << method) != 0)
		return CODE_OK;
	rc = external_call(composer->plugin, methods[method], request, type, arena, out, clock_mono_ms() + ANSWER_MS, err);
	if (rc != CODE_UNIMPLEMENTED) {
		job_report(PROBLEM_COMPOSER_FAILING, composer->declared->name, rc,
			   err != NULL ? err->text : code_name(rc));
		return rc;
	}
	atomic_fetch_or(&composer->lacks, 1U << method);
	return CODE_OK;
}

static enum code wrong(const struct composer *composer, const char *what, struct err *err)
{
	return err_set(err, CODE_INTERNAL, "credentialcomposer(%s): plugin response has %s", composer->declared->name, what);
}

/* --- OIDs --- */

static const char *oid_text(struct span whole, struct arena *arena)
{
	const uint8_t *at = whole.data;
	ASN1_OBJECT *oid = d2i_ASN1_OBJECT(NULL, &at, (long)whole.len);
	char text[OID_MAX] = "";

	if (oid != NULL)
		OBJ_obj2txt(text, sizeof text, oid, 1);
	ASN1_OBJECT_free(oid);
	return arena_strdup(arena, text);
}

/* An element with that OID, in front of what is there. */
static bool put_oid(struct der_out *out, const char *text)
{
	uint8_t content[OID_MAX];
	int len = a2d_ASN1_OBJECT(content, sizeof content, text, -1);

	if (len <= 0)
		return false;
	der_put_tlv(out, DER_OID, content, (size_t)len);
	return true;
}

/* --- names --- */

struct part {
	enum name_part part;
	const char *oid;
	size_t n_offset, offset; /* in the message; a single text has no number */
};
#define MANY(part, oid, field) { part, oid, offsetof(Pb__PluginName, n_##field), offsetof(Pb__PluginName, field) }
#define ONE(part, oid, field) { part, oid, 0, offsetof(Pb__PluginName, field) }
static const struct part parts[] = {
	MANY(NAME_COUNTRY, "2.5.4.6", country),
	MANY(NAME_ORGANIZATION, "2.5.4.10", organization),
	MANY(NAME_UNIT, "2.5.4.11", organizational_unit),
	MANY(NAME_LOCALITY, "2.5.4.7", locality),
	MANY(NAME_PROVINCE, "2.5.4.8", province),
	MANY(NAME_STREET, "2.5.4.9", street_address),
	MANY(NAME_POSTAL_CODE, "2.5.4.17", postal_code),
	ONE(NAME_SERIAL_NUMBER, "2.5.4.5", serial_number),
	ONE(NAME_COMMON_NAME, "2.5.4.3", common_name),
};
enum { N_PARTS = sizeof parts / sizeof parts[0] };

static bool is_part(const char *oid)
{
	for (size_t i = 0; i < N_PARTS; i++)
		if (strcmp(parts[i].oid, oid) == 0)
			return true;
	return false;
}

static const char *text_of(struct span text, struct arena *arena)
{
	return arena_strndup(arena, (const char *)text.data, text.len);
}

static void fill_part(const struct part *part, const struct name *name, Pb__PluginName *out, struct arena *arena)
{
	size_t n = 0;
	const char **items;

	for (const struct name_value *value = name->first[part->part]; value != NULL; value = value->next)
		n++;
	if (n == 0)
		return;
	items = arena_alloc(arena, n * sizeof *items);
	n = 0;
	for (const struct name_value *value = name->first[part->part]; value != NULL; value = value->next)
		items[n++] = text_of(value->text, arena);
	if (part->n_offset == 0) {
		*(const char **)((char *)out + part->offset) = items[n - 1];
		return;
	}
	*(size_t *)((char *)out + part->n_offset) = n;
	*(const char ***)((char *)out + part->offset) = items;
}

/* Attributes of other types, such as a unique identifier. */
static enum code fill_others(struct span name, Pb__PluginName *out, struct arena *arena, struct err *err)
{
	struct der_item rdns, set, pair, oid, value;
	OWN_BUF extras = { 0 };

	TRY(der_expect(&name, DER_SEQUENCE, "RDNSequence", &rdns, err));
	while (rdns.content.len > 0) {
		TRY(der_element(&rdns.content, DER_SET, &set, err));
		while (set.content.len > 0) {
			Pb__PluginExtraName *extra = pb_new(&pb__plugin_extra_name__descriptor, arena);

			TRY(der_element(&set.content, DER_SEQUENCE, &pair, err));
			TRY(der_expect(&pair.content, DER_OID, "OID", &oid, err));
			TRY(der_next(&pair.content, &value, err));
			extra->oid = oid_text(oid.whole, arena);
			extra->string_value = text_of(value.content, arena);
			if (!is_part(extra->oid))
				buf_append(&extras, &extra, sizeof extra);
		}
	}
	out->extra_names = arena_memdup(arena, extras.data, extras.len);
	out->n_extra_names = extras.len / sizeof *out->extra_names;
	return CODE_OK;
}

static enum code read_name(struct span der, Pb__PluginName *out, struct arena *arena, struct err *err)
{
	struct name name;

	TRY(name_parse(der, arena, &name, err));
	for (size_t i = 0; i < N_PARTS; i++)
		fill_part(&parts[i], &name, out, arena);
	return name.others ? fill_others(der, out, arena, err) : CODE_OK;
}

static void add_part(const struct part *part, const Pb__PluginName *from, struct name *name, struct arena *arena)
{
	const void *field = (const char *)from + part->offset;

	if (part->n_offset == 0) {
		const char *text = *(const char *const *)field;

		if (text[0] != '\0')
			name_add(name, part->part, text, arena);
		return;
	}
	for (size_t i = 0; i < *(const size_t *)((const char *)from + part->n_offset); i++)
		name_add(name, part->part, (*(const char *const *const *)field)[i], arena);
}

static enum code write_name(const struct composer *composer, const Pb__PluginName *from, struct arena *arena, struct span *out, struct err *err)
{
	struct name name = { 0 };
	struct der_item rdns;
	struct der_out writer;
	const uint8_t *end;
	size_t bound;

	for (size_t i = 0; i < N_PARTS; i++)
		add_part(&parts[i], from, &name, arena);
	*out = name_encode(&name, arena);
	if (from->n_extra_names == 0)
		return CODE_OK;
	bound = out->len + DER_HEAD_MAX;
	for (size_t i = 0; i < from->n_extra_names; i++)
		bound += OID_MAX + strlen(from->extra_names[i]->string_value) + 4 * DER_HEAD_MAX;
	writer.start = arena_alloc(arena, bound);
	writer.at = writer.start + bound;
	end = writer.at;
	for (size_t i = from->n_extra_names; i-- > 0;) {
		const Pb__PluginExtraName *extra = from->extra_names[i];
		const uint8_t *rdn_end = writer.at;

		der_put_string(&writer, extra->string_value, strlen(extra->string_value));
		if (!put_oid(&writer, extra->oid))
			return wrong(composer, "an invalid OID in the subject", err);
		der_head(&writer, DER_SEQUENCE, rdn_end);
		der_head(&writer, DER_SET, rdn_end);
	}
	TRY(der_expect(&(struct span){ out->data, out->len }, DER_SEQUENCE, "RDNSequence", &rdns, err));
	der_put(&writer, rdns.content.data, rdns.content.len);
	der_head(&writer, DER_SEQUENCE, end);
	*out = (struct span){ writer.at, (size_t)(end - writer.at) };
	return CODE_OK;
}

/* --- extensions --- */

/* Those that say what a certificate is are this server's: two of a kind make it invalid. */
static bool is_own(const char *oid)
{
	static const char *const own[] = { "2.5.29.14", "2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.35", "2.5.29.37" };

	for (size_t i = 0; i < sizeof own / sizeof own[0]; i++)
		if (strcmp(own[i], oid) == 0)
			return true;
	return false;
}

static bool put_extension(struct der_out *out, const char *oid, const void *value, size_t len, bool critical)
{
	static const uint8_t yes[] = { 0x01, 0x01, 0xff };
	const uint8_t *end = out->at;

	der_put_tlv(out, DER_OCTET_STRING, value, len);
	if (critical)
		der_put(out, yes, sizeof yes);
	if (!put_oid(out, oid))
		return false;
	der_head(out, DER_SEQUENCE, end);
	return true;
}

/* certificatePolicies: SEQUENCE OF SEQUENCE { OID } */
static bool put_policies(struct der_out *out, char *const *oids, size_t n, struct arena *arena)
{
	size_t bound = n * (OID_MAX + DER_HEAD_MAX) + DER_HEAD_MAX;
	uint8_t *start = arena_alloc(arena, bound), *end = start + bound;
	struct der_out value = { start, end };

	for (size_t i = n; i-- > 0;) {
		const uint8_t *policy_end = value.at;

		if (!put_oid(&value, oids[i]))
			return false;
		der_head(&value, DER_SEQUENCE, policy_end);
	}
	der_head(&value, DER_SEQUENCE, end);
	return put_extension(out, "2.5.29.32", value.at, (size_t)(end - value.at), false);
}

struct extensions { /* what composers have said so far, and what it is as DER */
	Pb__PluginExtension **items;
	size_t n;
	const char **policies;
	size_t n_policies;
};

static enum code write_extensions(const struct composer *composer, const struct extensions *from, bool policies, struct arena *arena,
				  struct span *out, struct err *err)
{
	size_t bound = from->n_policies * (OID_MAX + DER_HEAD_MAX) + 64;
	struct der_out writer;
	const uint8_t *end;

	for (size_t i = 0; i < from->n; i++)
		bound += from->items[i]->value.len + OID_MAX + 4 * DER_HEAD_MAX;
	writer.start = arena_alloc(arena, bound);
	writer.at = writer.start + bound;
	end = writer.at;
	for (size_t i = from->n; i-- > 0;) {
		const Pb__PluginExtension *extension = from->items[i];

		if (is_own(extension->oid) ||
		    !put_extension(&writer, extension->oid, extension->value.data, extension->value.len, extension->critical))
			return wrong(composer,
				     "an extension with an invalid OID, or an extension that only the server may set",
				     err);
	}
	if (policies && from->n_policies > 0 && !put_policies(&writer, (char *const *)from->policies, from->n_policies, arena))
		return wrong(composer, "an invalid policy OID", err);
	*out = (struct span){ writer.at, (size_t)(end - writer.at) };
	return CODE_OK;
}

/* --- X.509 --- */

static enum method method_of(const char *kind)
{
	return strcmp(kind, "workload") == 0 ? WORKLOAD_SVID
	       : strcmp(kind, "agent") == 0  ? AGENT_SVID
	       : strcmp(kind, "server") == 0 ? SERVER_SVID
					     : SERVER_CA;
}

static enum code compose_certificate(const void *ctx, const char *kind, const char *spiffe_id, struct span spki,
				     struct x509_attributes *attributes, struct arena *arena, struct err *err)
{
	const struct config *config = ctx;
	enum method method = method_of(kind);
	struct extensions extensions = { 0 };

	for (const struct composer *composer = config->composers; composer != NULL; composer = composer->next) {
		Pb__PluginName subject = PB__PLUGIN_NAME__INIT;
		Pb__PluginX509Attributes own = PB__PLUGIN_X509_ATTRIBUTES__INIT;
		Pb__PluginComposeX509 request = PB__PLUGIN_COMPOSE_X509__INIT, *response;
		const Pb__PluginX509Attributes *answer;

		TRY(read_name(attributes->subject, &subject, arena, err));
		own.subject = &subject;
		own.names = method == SERVER_CA ? extensions.policies : (const char **)attributes->dns_names;
		own.n_names = method == SERVER_CA ? extensions.n_policies : attributes->n_dns_names;
		own.extra_extensions = extensions.items;
		own.n_extra_extensions = extensions.n;
		request.attributes = &own;
		if (method == AGENT_SVID || method == WORKLOAD_SVID) {
			request.spiffe_id = spiffe_id;
			request.public_key = (ProtobufCBinaryData){ spki.len, (uint8_t *)spki.data };
		}
		TRY(ask(composer, method, &request, &pb__plugin_compose_x509__descriptor, arena, (void **)&response, err));
		answer = response != NULL ? response->attributes : NULL;
		if (answer == NULL)
			continue;
		if (answer->subject == NULL)
			return wrong(composer, "no subject", err);
		TRY(write_name(composer, answer->subject, arena, &attributes->subject, err));
		extensions.items = answer->extra_extensions;
		extensions.n = answer->n_extra_extensions;
		if (method == SERVER_CA) {
			extensions.policies = answer->names;
			extensions.n_policies = answer->n_names;
		} else {
			attributes->dns_names = answer->names;
			attributes->n_dns_names = answer->n_names;
		}
		TRY(write_extensions(composer, &extensions, strcmp(kind, "csr") != 0, arena, &attributes->extensions, err));
	}
	return CODE_OK;
}

struct x509_composing compose_x509(const struct config *config)
{
	return (struct x509_composing){ config->composers != NULL ? compose_certificate : NULL, config };
}

/* --- claims: JSON as google.protobuf.Struct, whose numbers are all doubles --- */

static enum code struct_of(const struct buf *claims, struct arena *arena, Pb__PluginStruct **out, struct err *err)
{
	OWN_BUF encoded = { 0 };
	const struct json *json;

	TRY(json_parse((const char *)claims->data, claims->len, arena, &json, err));
	for (const struct json *member = json->first; member != NULL; member = member->next)
		if (!struct_put_field(&encoded, member, member))
			return err_set(err, CODE_INTERNAL, "the claims are nested too deeply");
	return pb_parse(&pb__plugin_struct__descriptor, buf_span(&encoded), arena, (void **)out, err);
}

static const Pb__PluginValue *find_claim(const Pb__PluginStruct *claims, const char *key)
{
	for (size_t i = 0; i < claims->n_fields; i++)
		if (strcmp(claims->fields[i]->key, key) == 0)
			return claims->fields[i]->value;
	return NULL;
}

static bool read_time(const Pb__PluginStruct *claims, const char *key, int64_t *out)
{
	const Pb__PluginValue *value = find_claim(claims, key);

	if (value == NULL || value->kind_case != PB__PLUGIN_VALUE__KIND_NUMBER_VALUE || !(fabs(value->number_value) < 1e15))
		return false;
	*out = (int64_t)value->number_value;
	return true;
}

/* A token for somebody else, or for ever, is none that was asked for. */
static enum code check_claims(const struct composer *composer, const Pb__PluginStruct *claims, const char *spiffe_id, int64_t latest_s,
			      int64_t *issued_s, int64_t *expires_s, struct err *err)
{
	const Pb__PluginValue *subject = find_claim(claims, "sub");

	if (subject == NULL || subject->kind_case != PB__PLUGIN_VALUE__KIND_STRING_VALUE || strcmp(subject->string_value, spiffe_id) != 0)
		return wrong(composer, "a \"sub\" claim that is missing or differs from the workload's SPIFFE ID", err);
	if (find_claim(claims, "aud") == NULL)
		return wrong(composer, "no \"aud\" claim", err);
	if (!read_time(claims, "exp", expires_s) || !read_time(claims, "iat", issued_s) || *expires_s > latest_s)
		return wrong(composer,
			     "a missing or invalid \"iat\" or \"exp\" claim, or an \"exp\" later than the original",
			     err);
	return CODE_OK;
}

static enum code compose_claims(const void *ctx, const char *spiffe_id, struct buf *claims, int64_t *issued_s, int64_t *expires_s,
				struct err *err)
{
	const struct config *config = ctx;
	OWN_STRUCT(arena) arena = arena_new();
	int64_t latest_s = *expires_s;

	for (const struct composer *composer = config->composers; composer != NULL; composer = composer->next) {
		Pb__PluginClaims own = PB__PLUGIN_CLAIMS__INIT;
		Pb__PluginComposeJWT request = PB__PLUGIN_COMPOSE_JWT__INIT, *response;

		TRY(struct_of(claims, arena, &own.claims, err));
		request.attributes = &own;
		request.spiffe_id = spiffe_id;
		TRY(ask(composer, WORKLOAD_JWT, &request, &pb__plugin_compose_jwt__descriptor, arena, (void **)&response, err));
		if (response == NULL || response->attributes == NULL)
			continue;
		if (response->attributes->claims == NULL)
			return wrong(composer, "no claims", err);
		TRY(check_claims(composer, response->attributes->claims, spiffe_id, latest_s, issued_s, expires_s, err));
		claims->len = 0;
		if (!struct_json(claims, response->attributes->claims))
			return wrong(composer, "claims that cannot be encoded as JSON", err);
	}
	return CODE_OK;
}

void compose_jwt(const struct config *config, struct jwt_request *request)
{
	if (config->composers == NULL)
		return;
	request->compose = compose_claims;
	request->compose_ctx = config;
}

/* --- the plugins --- */

enum code composers_open(const struct config *config, struct err *err)
{
	for (struct composer *composer = config->composers; composer != NULL; composer = composer->next)
		TRY(external_open(config, composer->declared, &composer->plugin, err));
	return CODE_OK;
}

enum code composers_validate(const struct config *config, struct err *err)
{
	for (const struct composer *composer = config->composers; composer != NULL; composer = composer->next)
		TRY(external_validate(config, composer->declared, err));
	return CODE_OK;
}

void composers_close(const struct config *config)
{
	for (struct composer *composer = config->composers; composer != NULL; composer = composer->next)
		external_close(TAKE(composer->plugin));
}

static enum code check(struct check *c, void *data, struct err *err)
{
	struct composer **end = &c->out->composers;

	TRY(external_check(data, err));
	while (*end != NULL)
		end = &(*end)->next;
	*end = arena_zalloc(c->arena, sizeof **end);
	(*end)->declared = data;
	return CODE_OK;
}

PLUGIN(compose_external) = { .type = "CredentialComposer", .external = true, .check = check };

struct x509_ca_subject compose_ca_subject(const struct config *config)
{
	const struct config_ca_subject *name = &config->ca_subject;

	return (struct x509_ca_subject){ name->country.items,  name->country.n,   name->organization.items,
					 name->organization.n, name->common_name, compose_x509(config) };
}
