/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_DATA_HISTORY_H
#define CONFIG_DATA_HISTORY_H

#include "config/config.h"

/* The contents that this process has read from each plugin_data_file. A plugin's errors can quote them, and the log
 * keeps those errors after the file has changed. So the support bundle needs them for its redaction. Thread-safe. */

enum { DATA_HISTORY_VERSIONS = 16 }; /* of each file; the version that was read longest ago is dropped */

void data_history_add(const char *path, struct span text);
struct strings data_history_copy(struct arena *arena);

#endif
