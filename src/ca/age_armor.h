/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CA_AGE_ARMOR_H
#define CA_AGE_ARMOR_H

#include "base/io.h"

#include <stdbool.h>

/* Decodes the PEM form of an age file, which `age -a` writes. Line breaks and blanks may be anywhere in the base64
 * text, because the decoded bytes are authenticated anyway. */
struct age_armor;

bool age_armor_applies(struct span head);
struct age_armor *age_armor_new(struct io_reader source, const char *name);
void age_armor_free(struct age_armor *armor); /* NULL is fine */
/* The `read` of a struct io_reader. DATA_LOSS. */
enum code age_armor_read(void *armor, void *out, size_t room, size_t *got, struct err *err);

#endif
