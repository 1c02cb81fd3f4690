/* SPDX-License-Identifier: Apache-2.0 */
/* This is a file of its own because the C library's struct tcp_info, which libuv includes, lacks these counters. */
#include "net/tcp_packets.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <stddef.h>
#include <sys/socket.h>

void tcp_packets_add(struct tcp_packets *sum, int fd)
{
	struct tcp_info info = { 0 };
	socklen_t len = sizeof info;

	if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0 ||
	    len < offsetof(struct tcp_info, tcpi_dsack_dups) + sizeof info.tcpi_dsack_dups)
		return;
	sum->largest = info.tcpi_snd_mss > sum->largest ? info.tcpi_snd_mss : sum->largest;
	sum->sent += info.tcpi_data_segs_out;
	sum->lost += (int64_t)info.tcpi_total_retrans - info.tcpi_dsack_dups;
}
