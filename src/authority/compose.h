/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_COMPOSE_H
#define AUTHORITY_COMPOSE_H

#include "base/err.h"
#include "ca/jwt.h"
#include "ca/x509.h"
#include "config/config.h"

#include <stdatomic.h>

/* CredentialComposers that are external plugins (compose_uniqueid.c is built in): they change what is signed, one after the other in the order of the configuration. They are
 * asked where the signature is made; one that does not answer stops what it composes. */

struct composer {
	const struct config_plugin *declared;
	struct external *plugin; /* NULL: it is not open */
	atomic_uint lacks;       /* methods that it does not implement: it is not asked again */
	struct composer *next;
};

/* Start them, ask them for `validate`, end them: all block, outside of any loop. */
enum code composers_open(const struct config *config, struct err *err);
enum code composers_validate(const struct config *config, struct err *err);
void composers_close(const struct config *config);

/* For requests of ca/x509.h and ca/jwt.h that are about to be signed. With composers a signature is waited for: no view may be open. */
struct x509_composing compose_x509(const struct config *config);
struct x509_ca_subject compose_ca_subject(const struct config *config);
void compose_jwt(const struct config *config, struct jwt_request *request);

#endif
