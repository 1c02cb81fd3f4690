/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BACKUP_DELEGATE_H
#define BACKUP_DELEGATE_H

#include "backup/storage_inside.h"
#include "monitor/monitor.h"

/* A confined server has no right to write in a backup directory, because a shared setting can name any directory, and
 * because a Landlock rule would be lost when the directory is mounted again. The monitor performs each step instead. */

/* In the server: directory_perform for one of the blocks of `config`. Blocks for as long as the directory does. */
enum code backup_delegate(const struct config *config, const struct config_backup *block, enum directory_step step,
			  const char *key, int *fd, struct err *err);

monitor_handler backup_delegate_handle; /* in a child of the monitor */

#endif
