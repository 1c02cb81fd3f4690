/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_RUN_FILES_H
#define CMD_RUN_FILES_H

#include "base/err.h"
#include "config/config.h"

/* Files that the configuration names and a start needs: `validate` looks whether `run` could open them, those of the plugins and those
 * of the bundle endpoint. A file that this user may not read is not judged: the server's may. External plugins are started and asked.
 * The configuration has been through config_plugins. */
enum code files_check_plugins(const struct config *config, struct err *err);
enum code files_check_endpoint(const struct config *config, struct err *err);
enum code files_check_metrics(const struct config *config, struct err *err); /* for `run`, too */

#endif
