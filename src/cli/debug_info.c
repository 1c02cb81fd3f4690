/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/debug_info.h"

#include "base/gotime.h"
#include "cli/print.h"

#include <stdio.h>

void print_svid_chain(Pb__GetInfoResponse__Cert *const *chain, size_t n)
{
	char when[GO_TIME_MAX];

	if (n > 0)
		printf("  SVID Chain:\n");
	for (size_t i = 0; i < n; i++) {
		const Pb__GetInfoResponse__Cert *cert = chain[i];

		printf("    [%zu] SPIFFE ID:  ", i);
		if (cert->id != NULL)
			printf("spiffe://%s%s", printable(cert->id->trust_domain), printable(cert->id->path));
		else
			printf("(none)");
		printf("\n        Subject:    %s\n", printable(cert->subject));
		printf("        Expires At: %s\n", go_time_rfc3339(cert->expires_at, when));
	}
}
