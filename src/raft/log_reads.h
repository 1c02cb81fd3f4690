/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_LOG_READS_H
#define RAFT_LOG_READS_H

#include <stddef.h>
#include <stdint.h>

/* The core's read_log callback. On the raft loop; core_read_log is called later. */
void log_reads_start(void *replica, uint64_t peer, uint64_t first, size_t max_bytes);

#endif
