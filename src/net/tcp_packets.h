/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_TCP_PACKETS_H
#define NET_TCP_PACKETS_H

#include <stdint.h>

/* Counts of data packets. `lost` leaves out retransmissions that turned out to be needless, so it can decrease. */
struct tcp_packets {
	int64_t sent, lost;
	unsigned largest; /* the payload of a full packet (the MSS); 0: unknown */
};

/* Adds what the kernel has counted for a connection since it was opened. Adds nothing on Linux before 4.19. */
void tcp_packets_add(struct tcp_packets *sum, int fd);

#endif
