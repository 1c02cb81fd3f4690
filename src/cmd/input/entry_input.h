/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_INPUT_ENTRY_INPUT_H
#define CMD_INPUT_ENTRY_INPUT_H

#include "config/config.h"
#include "types.pb-c.h"

/* The fields of Entry that the CLI takes from a flag or a -data file without conversion. The columns are:
 *
 *   field  its name in types.proto
 *   type   STRING, STRINGS, BOOL, INT32 (seconds) or INT64 (a Unix time)
 *   key    its key in a -data file
 *   flag   its flag of `entry create` and `entry update`
 *   label  its key in the text output, which follows the order of the rows; NULL if print_entry formats the field
 *   ours   true if SPIRE 1.15.5 has no such flag
 *   help   the flag's description */
/* clang-format off */
#define ENTRY_INPUT_FIELDS(X) \
	X(downstream, BOOL, "downstream", "downstream", NULL, false, "Mark the entry as a downstream server") \
	X(x509_svid_ttl, INT32, "x509_svid_ttl", "x509SVIDTTL", NULL, false, "Lifetime of X509-SVIDs in seconds") \
	X(jwt_svid_ttl, INT32, "jwt_svid_ttl", "jwtSVIDTTL", NULL, false, "Lifetime of JWT-SVIDs in seconds") \
	X(expires_at, INT64, "entryExpiry", "entryExpiry", NULL, false, \
	  "Expiry time of the entry, in seconds since the Unix epoch") \
	X(federates_with, STRINGS, "federates_with", "federatesWith", "FederatesWith", false, \
	  "SPIFFE ID of a trust domain to federate with (repeatable)") \
	X(dns_names, STRINGS, "dns_names", "dns", "DNS name", false, "DNS name to include in X509-SVIDs (repeatable)") \
	X(admin, BOOL, "admin", "admin", "Admin", false, "Grant the SPIFFE ID access to the admin APIs") \
	X(store_svid, BOOL, "store_svid", "storeSVID", "StoreSvid", false, "Store the SVID with an SVIDStore plugin") \
	X(hint, STRING, "hint", "hint", "Hint", false, "Hint that helps a workload choose between SVIDs")
/* clang-format on */

#define ENTRY_INPUT_STRING const char *
#define ENTRY_INPUT_STRINGS struct strings
#define ENTRY_INPUT_BOOL bool
#define ENTRY_INPUT_INT32 int64_t
#define ENTRY_INPUT_INT64 int64_t
#define ENTRY_INPUT_MEMBER(field, type, ...) ENTRY_INPUT_##type field;

struct entry_input {
	ENTRY_INPUT_FIELDS(ENTRY_INPUT_MEMBER)
};

/* Copies these fields into the entry. INVALID_ARGUMENT: a number does not fit its field. */
enum code entry_input_copy(const struct entry_input *in, Pb__Entry *entry, struct err *err);

#endif
