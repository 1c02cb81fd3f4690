/* SPDX-License-Identifier: Apache-2.0 */
/* BundlePublishers and Notifiers that are external plugins: the bundle as it is. */
#include "base/clock.h"
#include "plugin.pb-c.h"
#include "plugin_host/external.h"
#include "proto/pb.h"
#include "publish/publish.h"
#include "types.pb-c.h"

#include <stdatomic.h>

enum { ANSWER_MS = 60 * 1000 };

struct listener {
	struct external *plugin;
	atomic_bool loaded; /* a notifier has heard which bundle there was when this process came to tell it */
};

static enum code tell(struct listener *listener, const char *method, const void *request, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	void *ignored;

	return external_call(listener->plugin, method, request, &pb__empty__descriptor, arena, &ignored, clock_mono_ms() + ANSWER_MS, err);
}

static enum code publish(struct publish_attempt *attempt, const void *at, struct err *err)
{
	struct listener *listener = (void *)(uintptr_t)at;
	Pb__PluginBundleRequest request = PB__PLUGIN_BUNDLE_REQUEST__INIT;

	TRY(publish_confirm(attempt, err));
	TRY(pb_parse(&pb__bundle__descriptor, attempt->document, attempt->arena, (void **)&request.bundle, err));
	return tell(listener, "PublishBundle", &request, err);
}

/* SPIRE does not start if a notifier fails at the first time; here it is told again, and nothing else waits for it. */
static enum code notify(struct publish_attempt *attempt, const void *at, struct err *err)
{
	struct listener *listener = (void *)(uintptr_t)at;
	Pb__PluginBundleRequest event = PB__PLUGIN_BUNDLE_REQUEST__INIT;
	Pb__PluginNotifyRequest request = PB__PLUGIN_NOTIFY_REQUEST__INIT;

	TRY(publish_confirm(attempt, err));
	TRY(pb_parse(&pb__bundle__descriptor, attempt->document, attempt->arena, (void **)&event.bundle, err));
	request.event = &event;
	TRY(tell(listener, atomic_load(&listener->loaded) ? "Notify" : "NotifyAndAdvise", &request, err));
	atomic_store(&listener->loaded, true);
	return CODE_OK;
}

static enum code add(struct check *c, const struct config_plugin *declared, bool notifies, struct err *err)
{
	struct listener *listener = arena_zalloc(c->arena, sizeof *listener);
	const struct publish_place place = {
		.plugin = declared->name,
		.put = notifies ? notify : publish,
		.at = listener,
		.format = PUBLISH_MESSAGE,
		.notifies = notifies,
		.program = declared,
		.running = &listener->plugin,
	};

	TRY(external_check(declared, err));
	publish_add(c, &place);
	return CODE_OK;
}

static enum code check_publisher(struct check *c, void *data, struct err *err)
{
	return add(c, data, false, err);
}

static enum code check_notifier(struct check *c, void *data, struct err *err)
{
	return add(c, data, true, err);
}

PLUGIN(publish_external) = { .type = "BundlePublisher", .external = true, .check = check_publisher };
PLUGIN(notify_external) = { .type = "Notifier", .external = true, .check = check_notifier };
