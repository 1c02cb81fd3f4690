/* SPDX-License-Identifier: Apache-2.0 */
/* The peer port of a real cluster node, for a client with an unknown key. If the first byte has its high bit set, the
 * target first greets like a joining node. The other bits limit the size of TLS records. Each part of the rest (see
 * input_part) is the type of a frame and its body, and the target adds the lengths. Type 0 sends only the body.
 *
 * The client never becomes a member or stops the node, and its connection and its request are released. */
#include "base/clock.h"
#include "fuzz/kube.h"
#include "kube_bootstrap/pod_inside.h"
#include "link.pb-c.h"
#include "proto/pb.h"
#include "raft/link/link_inside.h"
#include "raft/replica_inside.h"

enum { IDLE_REFS = 2 };          /* of the links: the replica's and the timer's */
enum { REQUEST_LENGTH_AT = 13 }; /* in the body of LINK_FRAME_REQUEST */

static struct config_kubernetes kubernetes;
static struct config config = { .cluster = { .enabled = true,
					     .name = "n1",
					     .bind_address = "127.0.0.1",
					     .advertise = PORT_OWN_ADDRESS,
					     .api_advertise = "self.invalid:2",
					     .max_staleness_s = 60,
					     .election_timeout_ms = 1000,
					     .kubernetes = &kubernetes } };
static struct pod pod = { .config = &config, .lock = PTHREAD_MUTEX_INITIALIZER };
static struct replica *replica;

static void close_node(void)
{
	loop_stop(pod.loop);
	loop_join(pod.loop);
	replica_stop(replica);
	loop_free(pod.loop);
}

static void open_node(void)
{
	const struct replica_options options = { .trust_domain = "example.org",
						 .data_dir = test_dir(),
						 .node_id = "00000000-0000-4000-8000-000000000001",
						 .cluster_id = "00000000-0000-4000-8000-00000000000c",
						 .cluster = &config.cluster,
						 .bootstrap = true };
	struct err err = { 0 };

	port_open_log();
	pod.arena = arena_new();
	input_write("node", "token", input_text("pod"));
	kubernetes.token_path = arena_printf(pod.arena, "%s/node/token", test_dir());
	kubernetes.kube_config_file = kube_write_config(pod.arena);
	CHECK_CODE(replica_start(&options, &replica, &err), CODE_OK);
	pod.replica = replica;
	pod.loop = loop_new("pod");
	loop_start(pod.loop);
	replica_serve(replica, REPLICA_ADMIT, pod_admit, &pod);
	atexit(close_node);
}

static void put_frame(struct buf *out, uint8_t type, struct span body)
{
	bool is_request = type == LINK_FRAME_REQUEST && body.len >= REQUEST_LENGTH_AT;

	if (type != 0) {
		buf_put(out, type);
		link_frame_u32(out, (uint32_t)body.len + (is_request ? 4 : 0));
	}
	if (is_request) {
		buf_append(out, body.data, REQUEST_LENGTH_AT);
		body = (struct span){ body.data + REQUEST_LENGTH_AT, body.len - REQUEST_LENGTH_AT };
		link_frame_u32(out, (uint32_t)body.len);
	}
	buf_append(out, body.data, body.len);
}

static void put_greeting(struct buf *out)
{
	Pb__NodeHello hello = PB__NODE_HELLO__INIT;
	OWN_BUF body = { 0 };

	hello.version_min = hello.version_max = LINK_VERSION;
	hello.kind = LINK_KIND_JOIN;
	hello.trust_domain = "example.org";
	hello.node_id = "00000000-0000-4000-8000-000000000002";
	hello.name = "pod";
	hello.boot = (ProtobufCBinaryData){ LINK_BOOT_LEN, (uint8_t[LINK_BOOT_LEN]){ 0 } };
	hello.features = UINT64_MAX;
	pb_encode(&hello, &body);
	put_frame(out, LINK_FRAME_HELLO, buf_span(&body));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF frames = { 0 }, response = { 0 };
	struct replica_member *members;

	if (size == 0)
		return 0;
	if (replica == NULL)
		open_node();
	port_record_max = data[0] & 0x7f;
	if (data[0] & 0x80)
		put_greeting(&frames);
	for (struct span rest = { data + 1, size - 1 }; rest.len > 0;) {
		struct span part = input_part(&rest);

		if (part.len > 0)
			put_frame(&frames, part.data[0], (struct span){ part.data + 1, part.len - 1 });
	}
	port_exchange("port", buf_span(&frames), &response);
	for (int64_t since_ms = clock_mono_ms(); replica->links->refs > IDLE_REFS; usleep(100))
		assert(clock_mono_ms() - since_ms < 200000);
	if (replica_members(replica, arena, &members) != 1 || replica_is_removed(replica))
		abort();
	return 0;
}
