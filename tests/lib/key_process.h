/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_LIB_KEY_PROCESS_H
#define TESTS_LIB_KEY_PROCESS_H

#include "keys/service.h"

/* The request handlers of the key process, within this process. They have KeyManager "disk" with a key in each slot,
 * and an upstream CA. */
struct key_fixture {
	struct config config;
	uint8_t key_ids[KEY_SLOTS][KEY_ID_SIZE];
};

const struct key_fixture *key_fixture(void); /* the same one for the whole process */

#endif
