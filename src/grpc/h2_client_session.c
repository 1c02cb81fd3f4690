/* SPDX-License-Identifier: Apache-2.0 */
#include "grpc/h2_client_session.h"

#include "base/arena.h"
#include "base/limits.h"
#include "grpc/h2_inside.h"

#include <stdlib.h>

nghttp2_session *h2_client_session(const struct h2_client_events *events, int32_t window, int32_t n_windows, void *ctx)
{
	nghttp2_mem mem = h2_memory(NULL);
	const nghttp2_settings_entry settings[] = {
		{ NGHTTP2_SETTINGS_ENABLE_PUSH, 0 },
		{ NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, (uint32_t)window },
		{ NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, LIMIT_HEADERS },
	};
	nghttp2_session_callbacks *callbacks;
	nghttp2_session *session;

	if (nghttp2_session_callbacks_new(&callbacks) != 0)
		out_of_memory(0);
	nghttp2_session_callbacks_set_on_header_callback(callbacks, events->header);
	nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, events->data);
	nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, events->frame);
	nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, events->close);
	if (nghttp2_session_client_new3(&session, callbacks, ctx, NULL, &mem) != 0)
		out_of_memory(0);
	nghttp2_session_callbacks_del(callbacks);
	nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, settings, sizeof settings / sizeof settings[0]);
	nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, n_windows * window);
	return session;
}
