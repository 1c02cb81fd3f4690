/* SPDX-License-Identifier: Apache-2.0 */
#include "cmd/admin/print_records.h"

#include "base/err.h"
#include "base/gotext.h"
#include "base/gotime.h"
#include "cli/print.h"
#include "cmd/input/entry_input.h"
#include "proto/field.h"

#include <inttypes.h>
#include <stdarg.h>

static void put_id(FILE *out, const char *label, const Pb__SPIFFEID *id)
{
	fprintf(out, "%s: spiffe://%s%s\n", label, id != NULL ? printable(id->trust_domain) : "",
		id != NULL ? printable(id->path) : "");
}

static void put_ttl(FILE *out, const char *label, int32_t ttl)
{
	if (ttl == 0)
		fprintf(out, "%s: default\n", label);
	else
		fprintf(out, "%s: %" PRId32 "\n", label, ttl);
}

static void put_flag(FILE *out, const char *label, protobuf_c_boolean set)
{
	if (set)
		fprintf(out, "%s: true\n", label);
}

/* Prints one line for each value of the field, and none for its default. */
static void put_field(FILE *out, const char *label, const Pb__Entry *entry, const char *name)
{
	const ProtobufCFieldDescriptor *field =
		protobuf_c_message_descriptor_get_field_by_name(&pb__entry__descriptor, name);
	size_t n;

	if (label == NULL || !field_is_set(entry, field))
		return;
	if (field->type == PROTOBUF_C_TYPE_BOOL)
		fprintf(out, "%-17s: true\n", label);
	else if (field->type != PROTOBUF_C_TYPE_STRING)
		fprintf(out, "%-17s: %" PRId64 "\n", label, field_number(entry, field));
	else
		for (const char **item = field_items(entry, field, &n); n > 0; n--)
			fprintf(out, "%-17s: %s\n", label, printable(*item++));
}

#define PUT_FIELD(field, type, key, flag, label, ...) put_field(out, label, entry, #field);

void print_entry(FILE *out, const Pb__Entry *entry)
{
	char when[GO_TIME_MAX];

	fprintf(out, "Entry ID         : %s\n", entry->id[0] != '\0' ? printable(entry->id) : "(none)");
	put_id(out, "SPIFFE ID        ", entry->spiffe_id);
	put_id(out, "Parent ID        ", entry->parent_id);
	fprintf(out, "Revision         : %" PRId64 "\n", entry->revision_number);
	put_flag(out, "Downstream       ", entry->downstream);
	put_ttl(out, "X509-SVID TTL    ", entry->x509_svid_ttl);
	put_ttl(out, "JWT-SVID TTL     ", entry->jwt_svid_ttl);
	if (entry->expires_at != 0)
		fprintf(out, "Expiration time  : %s\n", go_time_utc(entry->expires_at, when));
	for (size_t i = 0; i < entry->n_selectors; i++)
		fprintf(out, "Selector         : %s:%s\n", printable(entry->selectors[i]->type),
			printable(entry->selectors[i]->value));
	ENTRY_INPUT_FIELDS(PUT_FIELD)
	if (entry->additional_attributes != NULL) {
		put_flag(out, "DisableX509SvidPrefetch", entry->additional_attributes->disable_x509_svid_prefetch);
		put_flag(out, "JwtSvidIncludeJti", entry->additional_attributes->jwt_svid_include_jti);
	}
	fputc('\n', out);
}

void print_agent(FILE *out, const Pb__Agent *agent, const char *name)
{
	char when[GO_TIME_MAX];

	put_id(out, "SPIFFE ID         ", agent->id);
	fprintf(out, "Attestation type  : %s\n", printable(agent->attestation_type));
	fprintf(out, "Expiration time   : %s\n", go_time_local(agent->x509svid_expires_at, when));
	if (agent->banned)
		put_flag(out, "Banned            ", true);
	else
		fprintf(out, "Serial number     : %s\n", printable(agent->x509svid_serial_number));
	fprintf(out, "Can re-attest     : %s\n", agent->can_reattest ? "true" : "false");
	if (agent->agent_version[0] != '\0')
		fprintf(out, "Agent version     : %s\n", printable(agent->agent_version));
	if (name[0] != '\0')
		fprintf(out, "Name              : %s\n", printable(name));
	fputc('\n', out);
}

void print_relationship(FILE *out, const Pb__FederationRelationship *relationship)
{
	fprintf(out, "Trust domain              : %s\n", printable(relationship->trust_domain));
	fprintf(out, "Bundle endpoint URL       : %s\n", printable(relationship->bundle_endpoint_url));
	switch (relationship->bundle_endpoint_profile_case) {
	case PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_WEB:
		fprintf(out, "Bundle endpoint profile   : https_web\n");
		break;
	case PB__FEDERATION_RELATIONSHIP__BUNDLE_ENDPOINT_PROFILE_HTTPS_SPIFFE:
		fprintf(out, "Bundle endpoint profile   : https_spiffe\n");
		fprintf(out, "Endpoint SPIFFE ID        : %s\n",
			printable(relationship->https_spiffe->endpoint_spiffe_id));
		break;
	default:
		break;
	}
}

void print_failure(const Pb__Status *status, const char *end, const char *fmt, ...)
{
	OWN_BUF quoted = { 0 };
	va_list args;

	go_quote(&quoted, status->message);
	va_start(args, fmt);
	vfprintf(stderr, fmt, args);
	va_end(args);
	fprintf(stderr, " (code: %s, msg: %s)%s\n", code_name(status->code), buf_text(&quoted), end);
}
