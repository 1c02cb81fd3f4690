/* SPDX-License-Identifier: Apache-2.0 */
#ifndef GRPC_H2_CLIENT_SESSION_H
#define GRPC_H2_CLIENT_SESSION_H

#include <nghttp2/nghttp2.h>

/* nghttp2's session as gRPC's client begins it, for the client that waits (client/client.c) and the one on a loop. */
struct h2_client_events {
	nghttp2_on_header_callback header;
	nghttp2_on_data_chunk_recv_callback data;
	nghttp2_on_frame_recv_callback frame;
	nghttp2_on_stream_close_callback close;
};

/* window: of a stream, in octets; n_windows: as many fit into the connection's. ctx: what the callbacks get. */
nghttp2_session *h2_client_session(const struct h2_client_events *events, int32_t window, int32_t n_windows, void *ctx);

#endif
