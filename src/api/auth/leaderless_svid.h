/* SPDX-License-Identifier: Apache-2.0 */
#ifndef API_AUTH_LEADERLESS_SVID_H
#define API_AUTH_LEADERLESS_SVID_H

#include "api/auth/auth.h"
#include "store/view.h"

/* Recognizes an agent's SVID that a leaderless member has issued, without that member's help (availability.md V4). */

enum { LEADERLESS_SHARE = 3 }; /* such a member renews an SVID only in the last third of its lifetime */

/* For the SVID's serial number. The tag changes when the agent attests again. */
uint16_t leaderless_tag(const struct agent_record *record);

/* Whether the SVID's tag and validity fit such a renewal of the recorded SVID. The caller checks the issuer. */
bool leaderless_svid_fits(const struct server *server, const struct agent_record *record, const struct auth_peer *peer);

/* Whether the SVID fits, has the recorded SVID's key, and was signed by a CA of a current or former member. That CA may
 * be revoked, because its key alone cannot forge such an SVID. Does not wait. No view may be open. */
bool leaderless_svid_has_recorded_key(struct api_loop *api, const char *id, X509 *leaf, const struct auth_peer *peer);

#endif
