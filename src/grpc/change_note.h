/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_CHANGE_NOTE_H
#define GRPC_CHANGE_NOTE_H

#include "base/err.h"

/* The text of METADATA_NOTE, before percent-encoding (grpc/frame.h). */

enum { CHANGE_NOTE_MAX = 256 }; /* bytes */

/* INVALID_ARGUMENT: the note is too long, is not UTF-8, or has a control character. */
enum code change_note_check(const char *text, struct err *err);

#endif
