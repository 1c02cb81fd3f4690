/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AUTHORITY_PKCS11_PIN_H
#define AUTHORITY_PKCS11_PIN_H

#include "authority/pkcs11_settings.h"
#include "base/err.h"

/* Reads a token's PIN, and makes sure that a rejected PIN is not tried again, because an HSM locks after a few
 * attempts. The rejection is recorded in data_dir, so it also holds when a supervisor restarts the server.
 * All functions block. */

enum { PKCS11_PIN_MAX = 256, PKCS11_PIN_CHECKSUM = 5 };

struct pkcs11_pin {
	char text[PKCS11_PIN_MAX];
	size_t len;
	char checksum[PKCS11_PIN_CHECKSUM];
};
void pkcs11_pin_wipe(struct pkcs11_pin *pin);
#define OWN_PKCS11_PIN __attribute__((cleanup(pkcs11_pin_wipe))) struct pkcs11_pin

/* Remembers a rejection that could not be written to data_dir. The zero value is empty. */
struct pkcs11_pin_guard {
	char unrecorded[PKCS11_PIN_CHECKSUM];
};

/* FAILED_PRECONDITION: the file cannot be read or holds no PIN, or the token has already rejected this PIN. */
enum code pkcs11_pin_read(const struct pkcs11_settings *settings, const struct pkcs11_pin_guard *guard,
			  struct pkcs11_pin *out, struct err *err);

/* Record the result of a login. */
void pkcs11_pin_rejected(const struct pkcs11_settings *settings, struct pkcs11_pin_guard *guard,
			 const struct pkcs11_pin *pin);
void pkcs11_pin_accepted(const struct pkcs11_settings *settings, struct pkcs11_pin_guard *guard);

/* Fails if a rejection could not be recorded, because data_dir can be neither written nor created. */
enum code pkcs11_pin_check_data_dir(const char *data_dir, struct err *err);

#endif
