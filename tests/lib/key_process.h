/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_KEY_PROCESS_H
#define TESTS_LIB_KEY_PROCESS_H

#include "keys/service.h"

/* The request handlers of the key process, within this process. They have KeyManager "disk" with a key in each slot,
 * an upstream CA, and three backup blocks. Only the first recipient may get the keys. */
enum { RECIPIENT_OF_FILE, RECIPIENT_WITHOUT_KEYS, RECIPIENT_OF_SETTINGS, RECIPIENTS };

struct key_fixture {
	struct config config;
	struct age_recipient recipients[RECIPIENTS];
	uint8_t key_ids[KEY_SLOTS][KEY_ID_SIZE];
};

const struct key_fixture *key_fixture(void); /* the same one for the whole process */

#endif
