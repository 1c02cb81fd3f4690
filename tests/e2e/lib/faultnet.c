/* SPDX-License-Identifier: Apache-2.0 */
/*
 * faultnet QUEUE DELAY_MS JITTER_MS: holds back each packet that a rule `-j NFQUEUE --queue-num QUEUE` of this network namespace gives it, for DELAY_MS
 * and at random up to JITTER_MS more; none overtakes another. It writes a line when it is ready, and ends when its standard input does.
 */
#include <arpa/inet.h>
#include <err.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_queue.h>
#include <linux/netlink.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { HELD_MAX = 16384, BUFFER = 1 << 16, ROOM = 8 << 20 };

struct held {
	int64_t due_us;
	uint32_t id; /* in network order, as the kernel gives it */
};

static struct held held[HELD_MAX]; /* a ring: in the order in which they came */
static size_t oldest, n_held;
static int netlink;
static uint16_t queue;

static int64_t now_us(void)
{
	struct timespec now;

	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * INT64_C(1000000) + now.tv_nsec / 1000;
}

/* --- messages to the kernel --- */

struct request {
	struct nlmsghdr header;
	struct nfgenmsg family;
	char attributes[128];
};

static struct request request(uint16_t type, uint16_t flags)
{
	return (struct request){
		.header = { .nlmsg_len = NLMSG_LENGTH(sizeof(struct nfgenmsg)),
			    .nlmsg_type = NFNL_SUBSYS_QUEUE << 8 | type,
			    .nlmsg_flags = NLM_F_REQUEST | flags },
		.family = { .nfgen_family = AF_UNSPEC, .version = NFNETLINK_V0, .res_id = htons(queue) },
	};
}

static void put(struct request *r, uint16_t type, const void *data, size_t len)
{
	struct nlattr *attribute = (struct nlattr *)((char *)r + r->header.nlmsg_len);

	*attribute = (struct nlattr){ .nla_len = (uint16_t)(NLA_HDRLEN + len), .nla_type = type };
	memcpy((char *)attribute + NLA_HDRLEN, data, len);
	r->header.nlmsg_len += (uint32_t)NLA_ALIGN(attribute->nla_len);
}

static void tell(const struct request *r)
{
	if (send(netlink, r, r->header.nlmsg_len, 0) < 0)
		err(1, "cannot tell the kernel");
}

static void let_go(uint32_t id)
{
	struct request r = request(NFQNL_MSG_VERDICT, 0);
	struct nfqnl_msg_verdict_hdr verdict = { .verdict = htonl(NF_ACCEPT), .id = id };

	put(&r, NFQA_VERDICT_HDR, &verdict, sizeof verdict);
	tell(&r);
}

/* A packet that finds no room in the queue is not delayed. */
static void take_queue(void)
{
	struct request r = request(NFQNL_MSG_CONFIG, NLM_F_ACK);
	struct nfqnl_msg_config_cmd bind = { .command = NFQNL_CFG_CMD_BIND };
	struct nfqnl_msg_config_params params = { .copy_mode = NFQNL_COPY_META };
	uint32_t length = htonl(HELD_MAX), flags = htonl(NFQA_CFG_F_FAIL_OPEN | NFQA_CFG_F_GSO);
	struct {
		struct nlmsghdr header;
		struct nlmsgerr error;
	} answer;

	put(&r, NFQA_CFG_CMD, &bind, sizeof bind);
	put(&r, NFQA_CFG_PARAMS, &params, sizeof params);
	put(&r, NFQA_CFG_QUEUE_MAXLEN, &length, sizeof length);
	put(&r, NFQA_CFG_FLAGS, &flags, sizeof flags);
	put(&r, NFQA_CFG_MASK, &flags, sizeof flags);
	tell(&r);
	if (recv(netlink, &answer, sizeof answer, 0) < (ssize_t)sizeof answer ||
	    answer.header.nlmsg_type != NLMSG_ERROR || answer.error.error != 0)
		errx(1, "the kernel does not give queue %u: %s", queue, strerror(-answer.error.error));
}

/* --- packets --- */

static void hold(uint32_t id, int64_t due_us)
{
	static int64_t last_us;

	if (n_held == HELD_MAX) {
		let_go(id);
		return;
	}
	if (last_us < due_us)
		last_us = due_us;
	held[(oldest + n_held++) % HELD_MAX] = (struct held){ last_us, id };
}

static void let_go_until(int64_t due_us)
{
	for (; n_held > 0 && held[oldest].due_us <= due_us; n_held--) {
		let_go(held[oldest].id);
		oldest = (oldest + 1) % HELD_MAX;
	}
}

static void take_packet(const struct nlmsghdr *message, int64_t due_us)
{
	const char *at = (const char *)NLMSG_DATA(message) + NLMSG_ALIGN(sizeof(struct nfgenmsg)),
		   *end = (const char *)message + message->nlmsg_len;

	while (at + NLA_HDRLEN <= end) {
		const struct nlattr *attribute = (const struct nlattr *)at;

		if ((attribute->nla_type & NLA_TYPE_MASK) == NFQA_PACKET_HDR) {
			hold(((const struct nfqnl_msg_packet_hdr *)(at + NLA_HDRLEN))->packet_id, due_us);
			return;
		}
		at += NLA_ALIGN(attribute->nla_len);
	}
}

static void take_packets(int64_t delay_us, int64_t jitter_us)
{
	static char buffer[BUFFER] __attribute__((aligned(NLMSG_ALIGNTO)));
	ssize_t len = recv(netlink, buffer, sizeof buffer, MSG_DONTWAIT);
	int left = (int)len;

	for (const struct nlmsghdr *m = (const struct nlmsghdr *)buffer; len > 0 && NLMSG_OK(m, left);
	     m = NLMSG_NEXT(m, left))
		if (m->nlmsg_type == (NFNL_SUBSYS_QUEUE << 8 | NFQNL_MSG_PACKET))
			take_packet(m, now_us() + delay_us + (jitter_us > 0 ? random() % jitter_us : 0));
}

static void wait_for_more(struct pollfd polls[2])
{
	int64_t left_us = n_held > 0 ? held[oldest].due_us - now_us() : INT64_C(3600000000);

	if (left_us > 0)
		ppoll(polls, 2, &(struct timespec){ left_us / 1000000, left_us % 1000000 * 1000 }, NULL);
}

int main(int argc, char **argv)
{
	int room = ROOM, on = 1;
	struct pollfd polls[2] = { { .fd = STDIN_FILENO, .events = POLLIN } };

	if (argc != 4)
		errx(2, "usage: faultnet QUEUE DELAY_MS JITTER_MS");
	queue = (uint16_t)atoi(argv[1]);
	netlink = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
	if (netlink < 0)
		err(1, "no netlink");
	setsockopt(netlink, SOL_SOCKET, SO_RCVBUFFORCE, &room, sizeof room);
	setsockopt(netlink, SOL_NETLINK, NETLINK_NO_ENOBUFS, &on, sizeof on);
	take_queue();
	puts("ready");
	fflush(stdout);
	polls[1] = (struct pollfd){ .fd = netlink, .events = POLLIN };
	while ((polls[0].revents & (POLLIN | POLLHUP)) == 0) {
		wait_for_more(polls);
		if (polls[1].revents != 0)
			take_packets(atoi(argv[2]) * INT64_C(1000), atoi(argv[3]) * INT64_C(1000));
		let_go_until(now_us());
	}
	let_go_until(INT64_MAX);
	return 0;
}
