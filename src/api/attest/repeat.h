/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_ATTEST_REPEAT_H
#define API_ATTEST_REPEAT_H

#include "api/attest/attest.h"

#define RECORD_CHANGED "failed to attest: the agent's record has just changed"

/* An agent whose response was lost repeats its attestation with the same key. The serial number in its record is bound
 * to that key (ca/serial.h). The holder of the key could renew the lost SVID, so a repeat is granted as a renewal. */
struct repeat {
	struct agent_record record;
	struct span spki;
};

/* Whether the caller sent METADATA_REPEAT, and has a record that the CSR's key could renew. No view may be open. */
bool repeat_find(struct call *call, const struct attested *who, struct span csr_der, struct repeat *out);
enum code repeat_verify(struct call *call, struct repeat *repeat); /* challenges the caller to sign with the key */

#endif
