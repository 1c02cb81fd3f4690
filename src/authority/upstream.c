/* SPDX-License-Identifier: Apache-2.0 */
/* What all UpstreamAuthorities share: they are opened once, and what they tell of the bundle above reaches who watches. */
#include "authority/upstream.h"

#include "base/list.h"
#include "base/string_list.h"
#include "ca/chain.h"
#include "ca/x509.h"
#include "proto/pb.h"

static void deliver(struct message *message)
{
	struct upstream_news *news = LIST_ITEM(message, struct upstream_news, message);
	void (*hear)(void *ctx, struct span bundle);
	OWN_BUF bundle = { 0 };
	void *ctx;

	pthread_mutex_lock(&news->lock);
	news->posted = false;
	hear = news->hear;
	ctx = news->ctx;
	if (hear != NULL) {
		bundle = news->bundle;
		news->bundle = (struct buf){ 0 };
	}
	pthread_mutex_unlock(&news->lock);
	if (bundle.len > 0)
		hear(ctx, (struct span){ bundle.data, bundle.len });
}

static void post(struct upstream_news *news) /* under the lock */
{
	if (news->loop == NULL || news->posted || news->bundle.len == 0)
		return;
	news->posted = true;
	loop_post(news->loop, &news->message);
}

void upstream_tell(struct upstream *upstream, const Pb__Bundle *above)
{
	struct upstream_news *news = &upstream->news;

	pthread_mutex_lock(&news->lock);
	news->bundle.len = 0;
	pb_encode(above, &news->bundle);
	post(news);
	pthread_mutex_unlock(&news->lock);
}

void upstream_watch(struct upstream *upstream, struct loop *loop, void (*hear)(void *ctx, struct span bundle),
		    void *ctx)
{
	struct upstream_news *news = &upstream->news;

	pthread_mutex_lock(&news->lock);
	news->loop = loop;
	news->hear = hear;
	news->ctx = ctx;
	post(news);
	pthread_mutex_unlock(&news->lock);
	if (loop != NULL && upstream->watch != NULL)
		upstream->watch(upstream->self);
}

enum code upstream_publish_jwt(struct upstream *upstream, const Pb__JWTKey *key, int64_t deadline_ms,
			       struct arena *arena, struct upstream_keys *out, struct err *err)
{
	if (upstream == NULL || upstream->publish_jwt == NULL)
		return err_set(err, CODE_UNIMPLEMENTED, "publishing upstream is unsupported");
	return upstream->publish_jwt(upstream->self, key, deadline_ms, arena, out, err);
}

void upstream_add(struct check *c, const struct upstream *upstream)
{
	struct upstream *copy = arena_memdup(c->arena, upstream, sizeof *upstream);

	pthread_mutex_init(&copy->news.lock, NULL);
	copy->news.message.deliver = deliver;
	c->out->upstream = copy;
}

enum code upstream_open(const struct config *config, struct err *err)
{
	return config->upstream == NULL ? CODE_OK : config->upstream->open(config->upstream, config, err);
}

/* The news stay where they are: the message may be on its way, and the loop delivers it at its end. */
void upstream_close(const struct config *config)
{
	struct upstream *upstream = config->upstream;

	if (upstream == NULL || upstream->self == NULL)
		return;
	upstream_watch(upstream, NULL, NULL, NULL);
	upstream->close(upstream->self);
	upstream->self = NULL;
	buf_done(&upstream->news.bundle);
}

const char *upstream_root_ids(const struct config *config, struct arena *arena)
{
	OWN_CERTS roots = { 0 };
	const char **ids;

	if (config->upstream == NULL || config->upstream->roots_file == NULL ||
	    certs_load(config->upstream->roots_file, &roots, &(struct err){ 0 }) != CODE_OK)
		return "";
	ids = arena_alloc(arena, roots.n * sizeof *ids);
	for (size_t i = 0; i < roots.n; i++) {
		struct x509_facts facts = { 0 };

		x509_read(cert_der(roots.list[i], arena), arena, &facts, NULL);
		ids[i] = arena_strdup(arena, facts.subject_key_id);
	}
	return strings_join(arena, ids, strings_sort_unique(ids, roots.n), ", ");
}
