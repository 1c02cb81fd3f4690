/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_SIGNERS_H
#define API_AUTH_SIGNERS_H

#include "api/auth/auth.h"
#include "store/view.h"

/* Whose authority has signed a client's certificate? The X.509 authorities of the members, as the state has them, by
 * their keys: a key id is what a certificate says of itself. In each api loop's trust cache, looked up anew a few times
 * a second at most. */
struct signers;
struct signers *signers_new(void);
void signers_free(struct signers *signers); /* NULL is fine */

/* Which of these rights (a set of WHO_ADMIN, WHO_DOWNSTREAM, WHO_OPERATOR) may entries and `admin_ids` give this caller? The certificate must
 * come from a present member itself: who was removed still has a key that is in the bundle, and a server below can sign
 * any SPIFFE ID of the trust domain. What another member signs that is a signer makes admins only where signers may make
 * entries, and operators never. Others count where they stand above this server (UpstreamAuthority "spire"), and for a
 * server without other members beside it, too: what signed before it came, say. Callers of other trust domains are that
 * one's business. On the loop's thread, without waiting, no view open. */
unsigned signers_vouch(struct api_loop *api, const struct caller *caller, unsigned rights);

/* Is this agent's certificate made up? Then it has a serial number of one that a member has signed, but for another key: all
 * members know all serial numbers. As above, no view open. */
enum signers_word {
	SIGNERS_BELIEVE,
	SIGNERS_DOUBT,  /* Another member has signed it that is a signer. Those of older versions give numbers by chance, so one agent in
			 * some thousands is right all the same: no denial, which ends a stock agent. Its signer renews it. */
	SIGNERS_REFUTE, /* no present member has signed it */
};
enum signers_word signers_judge(struct api_loop *api, const struct caller *caller);

/* SHA-256 of a certificate's public key; false: it is none. */
bool signer_key(struct span cert, uint8_t out[AUTH_KEY_LEN]);

#endif
