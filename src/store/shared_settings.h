/* SPDX-License-Identifier: Apache-2.0 */
#ifndef STORE_SHARED_SETTINGS_H
#define STORE_SHARED_SETTINGS_H

#include "store/view.h"

struct db;

/* The text of the shared settings (config/settings.h). *out is NULL if the cluster has never stored any. */
enum code view_shared_settings(struct view *view, struct arena *arena, const char **out, struct err *err);
enum code shared_settings_read(struct db *db, struct arena *arena, const char **out, struct err *err);

#endif
