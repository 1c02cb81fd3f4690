/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_UNSUPPORTED_H
#define CONFIG_UNSUPPORTED_H

#include "config/option.h"

/* The verdict on each of SPIRE's keys that Trefoil does not implement. The decoder looks up every key here, so such a
 * key needs no row in its block's table. It has one only if a check reads its value or its inner keys. */

enum { FOR_SERVER = 1, FOR_AGENT = 2 };

enum verdict {
	VERDICT_WARN,   /* the program still does what the user relies on */
	VERDICT_REFUSE, /* ignoring the key would weaken security or break attestation */
};

struct unsupported_key {
	unsigned programs; /* whose reference page lists the key */
	const char *path;  /* "server.experimental.wit_issuer" */
	enum option_type type;
	enum verdict verdict;
	const char *help;   /* what the key means in SPIRE */
	const char *remark; /* the effect here, and the alternative */
};

extern const struct unsupported_key unsupported_keys[]; /* ends with a NULL path */

/* Ignores the case of letters, as the decoder does. Returns NULL for a key that is supported or unknown. */
const struct unsupported_key *unsupported_key_find(const char *path);

#endif
