/* SPDX-License-Identifier: Apache-2.0 */
/* A pod is kept from when it asks for something until its entry has gone. Its texts are one block, replaced when one of them changes. */
#include "registrar/pods.h"

#include "base/arena.h"
#include "kube/kube.h"
#include "registrar/provisional.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

#define FEDERATES_ANNOTATION "spiffe.io/federatesWith"
#define MIRROR_ANNOTATION "kubernetes.io/config.mirror"

struct node {
	const char *name;
	char *uid; /* NULL: the node is not known, but pods name it */
	unsigned seen;
	struct link pods, in_new_nodes;
};

bool pod_read(const struct json *object, struct pod_said *out)
{
	const struct json *metadata = json_get(object, "metadata"), *spec = json_get(object, "spec"),
			  *annotations = json_get(metadata, "annotations");
	const char *phase = json_text_of(json_get(object, "status"), "phase");

	*out = (struct pod_said){ .uid = json_text_of(metadata, "uid"),
				  .namespace = json_text_of(metadata, "namespace"),
				  .name = json_text_of(metadata, "name"),
				  .account = json_text_of(spec, "serviceAccountName"),
				  .node = json_text_of(spec, "nodeName"),
				  .id = json_text_of(annotations, POD_ANNOTATION),
				  .federates = json_text_of(annotations, FEDERATES_ANNOTATION),
				  .mirror = json_text_of(annotations, MIRROR_ANNOTATION) };
	return strcmp(phase, "Succeeded") != 0 && strcmp(phase, "Failed") != 0;
}

/* --- texts --- */

enum { TEXTS = sizeof(struct pod_said) / sizeof(const char *) };

static void texts_of(const struct pod_said *said, const char *out[TEXTS])
{
	memcpy(out, said, sizeof *said);
}

static size_t length(const char *text)
{
	return strnlen(text, POD_TEXT_MAX);
}

static bool same(const struct pod_said *a, const struct pod_said *b)
{
	const char *left[TEXTS], *right[TEXTS];

	texts_of(a, left);
	texts_of(b, right);
	for (size_t i = 0; i < TEXTS; i++)
		if (length(left[i]) != length(right[i]) || memcmp(left[i], right[i], length(left[i])) != 0)
			return false;
	return true;
}

static void take_texts(struct pod *pod, const struct pod_said *said)
{
	const char *texts[TEXTS];
	size_t size = 0;
	char *at;

	texts_of(said, texts);
	for (size_t i = 0; i < TEXTS; i++)
		size += length(texts[i]) + 1;
	pod->texts = at = xmalloc(size);
	for (size_t i = 0; i < TEXTS; i++) {
		size_t len = length(texts[i]);

		memcpy(at, texts[i], len);
		at[len] = '\0';
		texts[i] = at;
		at += len + 1;
	}
	memcpy(&pod->said, texts, sizeof pod->said);
}

/* --- the pods of each node --- */

static int compare_nodes(const void *a, const void *b)
{
	return strcmp(((const struct node *)a)->name, ((const struct node *)b)->name);
}

static void node_free(void *arg)
{
	struct node *node = arg;

	free((char *)(uintptr_t)node->name);
	free(node->uid);
	free(node);
}

static struct node *find_node(struct pods *pods, const char *name)
{
	const struct node key = { .name = name };
	struct node *const *found = tfind(&key, &pods->nodes, compare_nodes);

	return found == NULL ? NULL : *found;
}

static struct node *find_or_add_node(struct pods *pods, const char *name)
{
	struct node *node = find_node(pods, name);

	if (node != NULL)
		return node;
	node = xcalloc(1, sizeof *node);
	node->name = xstrdup(name);
	list_init(&node->pods);
	list_init(&node->in_new_nodes);
	if (tsearch(node, &pods->nodes, compare_nodes) == NULL)
		out_of_memory(0);
	return node;
}

static void free_node_if_unused(struct pods *pods, struct node *node)
{
	if (node == NULL || node->uid != NULL || !list_empty(&node->pods))
		return;
	tdelete(node, &pods->nodes, compare_nodes);
	node_free(node);
}

static void move_to_node(struct pods *pods, struct pod *pod)
{
	struct node *former = pod->node;

	pod->node = find_or_add_node(pods, pod->said.node);
	list_remove(&pod->on_node);
	list_push(&pod->node->pods, &pod->on_node);
	free_node_if_unused(pods, former);
}

/* --- pods --- */

static int compare_pods(const void *a, const void *b)
{
	return strcmp(((const struct pod *)a)->said.uid, ((const struct pod *)b)->said.uid);
}

static void pod_free(void *arg)
{
	struct pod *pod = arg;

	provisional_set(&pod->provisional, NULL);
	free(pod->texts);
	free(pod->refused);
	free(pod->passed);
	free(pod->other);
	free(pod);
}

void pods_init(struct pods *pods)
{
	*pods = (struct pods){ .list = 0 };
	list_init(&pods->waiting);
	list_init(&pods->routine);
	list_init(&pods->new_nodes);
}

void pods_done(struct pods *pods)
{
	tdestroy(pods->by_uid, pod_free);
	tdestroy(pods->nodes, node_free);
	pods_init(pods);
}

struct pod *pods_find(struct pods *pods, const char *uid)
{
	const struct pod key = { .said = { .uid = uid } };
	struct pod *const *found = tfind(&key, &pods->by_uid, compare_pods);

	return found == NULL ? NULL : *found;
}

void pods_count(struct pods *pods, struct pod *pod)
{
	pods->counts[pod->counted_as] -= pod->counted_as != POD_STATE_GONE;
	if (pod->gone)
		pod->counted_as = POD_STATE_GONE;
	else if (pod->kept)
		pod->counted_as = POD_STATE_REGISTERED;
	else
		pod->counted_as = pod->refused != NULL ? POD_STATE_REFUSED : POD_STATE_WAITING;
	pods->counts[pod->counted_as] += !pod->gone;
}

void pods_wait(struct pods *pods, struct pod *pod)
{
	list_remove(&pod->waits);
	list_push(&pods->waiting, &pod->waits);
	pods_count(pods, pod);
}

void pods_wait_on_node(struct pods *pods, const char *name)
{
	struct node *node = find_node(pods, name);

	if (node != NULL)
		LIST_FOR (at, &node->pods)
			pods_wait(pods, LIST_ITEM(at, struct pod, on_node));
}

static struct pod *add(struct pods *pods, const struct pod_said *said)
{
	struct pod *pod = xcalloc(1, sizeof *pod);

	list_init(&pod->waits);
	list_init(&pod->on_node);
	take_texts(pod, said);
	move_to_node(pods, pod);
	if (tsearch(pod, &pods->by_uid, compare_pods) == NULL)
		out_of_memory(0);
	pods->n++;
	pods_wait(pods, pod);
	return pod;
}

void pods_put(struct pods *pods, const struct pod_said *said)
{
	struct pod *pod = pods_find(pods, said->uid);

	if (pod == NULL) {
		pod = add(pods, said);
	} else if (pod->gone || !same(&pod->said, said)) {
		char *former = pod->texts;

		take_texts(pod, said); /* the uid, by which the tree has it, reads the same */
		free(former);
		move_to_node(pods, pod);
		pod->gone = false;
		pods_wait(pods, pod);
	}
	pod->seen = pods->list;
}

static void mark_gone(struct pods *pods, struct pod *pod)
{
	if (pod->gone)
		return;
	pod->gone = true;
	pods_wait(pods, pod);
}

void pods_gone(struct pods *pods, const char *uid)
{
	struct pod *pod = pods_find(pods, uid);

	if (pod != NULL)
		mark_gone(pods, pod);
}

struct pod *pods_add_gone(struct pods *pods, const char *uid)
{
	struct pod *pod = add(pods, &(struct pod_said){ uid, "", "", "", "", "", "", "" });

	mark_gone(pods, pod);
	return pod;
}

void pods_forget(struct pods *pods, struct pod *pod)
{
	tdelete(pod, &pods->by_uid, compare_pods);
	list_remove(&pod->waits);
	list_remove(&pod->on_node);
	free_node_if_unused(pods, pod->node);
	pods->n--;
	pod_free(pod);
}

struct walk {
	void (*each)(struct pod *pod, void *ctx);
	void *ctx;
};

static void visit(const void *item, VISIT which, void *arg)
{
	const struct walk *walk = arg;

	if (which == preorder || which == leaf)
		walk->each(*(struct pod *const *)item, walk->ctx);
}

void pods_each(struct pods *pods, void (*each)(struct pod *pod, void *ctx), void *ctx)
{
	twalk_r(pods->by_uid, visit, &(struct walk){ each, ctx });
}

static void look_at(struct pod *pod, void *ctx)
{
	struct pods *pods = ctx;

	if (list_empty(&pod->waits))
		list_push(&pods->routine, &pod->waits);
}

void pods_look(struct pods *pods)
{
	pods_each(pods, look_at, pods);
}

void pods_begin(struct pods *pods)
{
	pods->list++;
}

static void mark_unseen(struct pod *pod, void *ctx)
{
	struct pods *pods = ctx;

	if (pod->seen != pods->list)
		mark_gone(pods, pod);
}

void pods_end(struct pods *pods)
{
	pods_each(pods, mark_unseen, pods);
}

/* --- nodes --- */

bool nodes_put(struct pods *pods, const char *name, const char *uid)
{
	struct node *node = find_or_add_node(pods, name);
	bool news = node->uid == NULL || strcmp(node->uid, uid) != 0;

	pods->n_nodes += node->uid == NULL;
	if (news) {
		free(node->uid);
		node->uid = xstrdup(uid);
		list_remove(&node->in_new_nodes);
		list_push(&pods->new_nodes, &node->in_new_nodes);
	}
	node->seen = pods->node_list;
	return news;
}

struct strings nodes_take_new(struct pods *pods, struct arena *arena)
{
	struct strings names = { 0 };

	LIST_FOR_SAFE (at, &pods->new_nodes) {
		ARENA_PUSH(arena, names.items, names.n,
			   arena_strdup(arena, LIST_ITEM(at, struct node, in_new_nodes)->name));
		list_remove(at);
	}
	return names;
}

static void drop_node(struct pods *pods, struct node *node)
{
	free(TAKE(node->uid));
	list_remove(&node->in_new_nodes);
	pods->n_nodes--;
	free_node_if_unused(pods, node);
}

void nodes_gone(struct pods *pods, const char *name)
{
	struct node *node = find_node(pods, name);

	if (node != NULL && node->uid != NULL)
		drop_node(pods, node);
}

const char *nodes_uid(struct pods *pods, const char *name)
{
	const struct node *node = find_node(pods, name);

	return node == NULL ? NULL : node->uid;
}

void nodes_begin(struct pods *pods)
{
	pods->node_list++;
}

struct unseen {
	unsigned list;
	struct node **items;
	size_t n;
};

static void note_unseen(const void *item, VISIT which, void *arg)
{
	struct node *node = *(struct node *const *)item;
	struct unseen *unseen = arg;

	if ((which == preorder || which == leaf) && node->uid != NULL && node->seen != unseen->list)
		unseen->items[unseen->n++] = node;
}

void nodes_end(struct pods *pods)
{
	struct unseen unseen = { pods->node_list, xmalloc((pods->n_nodes + 1) * sizeof(struct node *)), 0 };

	twalk_r(pods->nodes, note_unseen, &unseen);
	for (size_t i = 0; i < unseen.n; i++)
		drop_node(pods, unseen.items[i]);
	free(unseen.items);
}
