/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_PATH_H
#define BASE_PATH_H

#include "base/arena.h"

/* Joins `dir` and `name`, which may be NULL, and resolves "//", "." and "..", as Go's filepath.Join does. */
const char *path_join(struct arena *arena, const char *dir, const char *name);

#endif
