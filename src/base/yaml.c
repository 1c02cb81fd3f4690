/* SPDX-License-Identifier: Apache-2.0 */
/* Builds a JSON tree from libyaml's events, without recursion. An alias shares the children of its anchor. The size
 * that the tree would have with all aliases expanded is limited, so a caller may walk all of it. */
#include "base/yaml.h"

#include "base/buf.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

enum { EXPANDED_MAX = 32 << 20, NODE_SIZE = 32 }; /* a node counts as NODE_SIZE plus the length of its text */

#define BINARY_TAG "tag:yaml.org,2002:binary"
#define MERGE_TAG "tag:yaml.org,2002:merge"

struct node {
	struct json json;
	size_t line;
	size_t size;   /* expanded */
	bool is_open;  /* a collection whose end has not been read */
	bool is_merge; /* the key << */
	bool is_merged;
};

struct anchor {
	const char *name;
	const struct node *node;
};

struct collection {
	struct node *node;
	struct json **tail;
	const struct node *key; /* of a mapping whose next event is a value */
	size_t size_before;
};

struct builder {
	yaml_parser_t parser;
	struct arena *arena;
	void *anchors; /* tsearch(3) */
	struct collection open[YAML_DEPTH];
	size_t depth, size, size_max;
	struct node *root;
	bool at_end; /* of the stream */
	size_t error_line;
	struct err *err;
};

#define INVALID(b, line, ...) ((b)->error_line = (line), err_set((b)->err, CODE_INVALID_ARGUMENT, __VA_ARGS__))

size_t yaml_line(const struct json *value)
{
	return ((const struct node *)value)->line;
}

bool yaml_is_merged(const struct json *member)
{
	return ((const struct node *)member)->is_merged;
}

/* --- scalars --- */

/* `words` has a space before and after each word. */
static bool is_one_of(const char *text, const char *words)
{
	char word[8] = " ";
	size_t len = strnlen(text, sizeof word);

	if (len + sizeof "  " > sizeof word || strchr(text, ' ') != NULL)
		return false;
	memcpy(word + 1, text, len);
	word[len + 1] = ' ';
	return strstr(words, word) != NULL;
}

static bool is_number(const struct json *scalar)
{
	const struct json *value;

	if (strspn(scalar->text, "0123456789+-.eE") != scalar->len)
		return false;
	OWN_STRUCT(arena) arena = arena_new();
	return json_parse(scalar->text, scalar->len, arena, &value, NULL) == CODE_OK;
}

static void resolve_type(struct json *scalar)
{
	scalar->truth = is_one_of(scalar->text, " y Y yes Yes YES true True TRUE on On ON ");
	if (scalar->truth || is_one_of(scalar->text, " n N no No NO false False FALSE off Off OFF "))
		scalar->kind = JSON_BOOL;
	else if (scalar->len == 0 || is_one_of(scalar->text, " ~ null Null NULL "))
		scalar->kind = JSON_NULL;
	else if (is_number(scalar))
		scalar->kind = JSON_NUMBER;
}

static enum code decode_binary(struct builder *b, struct node *node)
{
	OWN_BUF packed = { 0 }, bytes = { 0 };

	for (size_t i = 0; i < node->json.len; i++)
		if (node->json.text[i] != ' ' && node->json.text[i] != '\n')
			buf_put(&packed, (uint8_t)node->json.text[i]);
	if (buf_unbase64(&bytes, buf_text(&packed), packed.len, 0) == 0)
		return INVALID(b, node->line, "a !!binary value is not valid base64");
	node->json.text = arena_memdup(b->arena, buf_text(&bytes), bytes.len + 1);
	node->json.len = (uint32_t)bytes.len;
	return CODE_OK;
}

static enum code read_scalar(struct builder *b, const yaml_event_t *event, struct node *node)
{
	const char *tag = event->data.scalar.tag == NULL ? "" : (const char *)event->data.scalar.tag;
	bool plain = tag[0] == '\0' && event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;

	node->json.kind = JSON_STRING;
	node->json.len = (uint32_t)event->data.scalar.length;
	node->json.text = arena_memdup(b->arena, event->data.scalar.value, event->data.scalar.length + 1);
	node->size += node->json.len;
	node->is_merge = (plain || strcmp(tag, MERGE_TAG) == 0) && strcmp(node->json.text, "<<") == 0;
	if (plain || strcmp(tag, YAML_BOOL_TAG) == 0 || strcmp(tag, YAML_NULL_TAG) == 0 ||
	    strcmp(tag, YAML_INT_TAG) == 0 || strcmp(tag, YAML_FLOAT_TAG) == 0)
		resolve_type(&node->json);
	return strcmp(tag, BINARY_TAG) == 0 ? decode_binary(b, node) : CODE_OK;
}

/* --- anchors --- */

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct anchor *)a)->name, ((const struct anchor *)b)->name);
}

static void set_anchor(struct builder *b, const yaml_char_t *name, const struct node *node)
{
	struct anchor *anchor, **found;

	if (name == NULL)
		return;
	anchor = xcalloc(1, sizeof *anchor);
	anchor->name = arena_strdup(b->arena, (const char *)name);
	found = tsearch(anchor, &b->anchors, by_name);
	if (found == NULL)
		out_of_memory(0);
	(*found)->node = node;
	if (*found != anchor)
		free(anchor);
}

static enum code read_alias(struct builder *b, const yaml_event_t *event, struct node *node)
{
	const struct anchor wanted = { .name = (const char *)event->data.alias.anchor };
	struct anchor **found = tfind(&wanted, &b->anchors, by_name);
	size_t line = node->line;

	if (found == NULL)
		return INVALID(b, line, "an alias (*name) has no anchor; quote a value that begins with \"*\"");
	if ((*found)->node->is_open)
		return INVALID(b, line, "the anchor &%s contains an alias to itself", wanted.name);
	*node = *(*found)->node;
	node->line = line;
	return CODE_OK;
}

/* --- collections --- */

static void append(struct collection *parent, struct node *node)
{
	node->json.next = NULL;
	*parent->tail = &node->json;
	parent->tail = &node->json.next;
	parent->node->json.n++;
}

static enum code merge_mapping(struct builder *b, struct collection *parent, const struct json *from, size_t line)
{
	if (from->kind != JSON_OBJECT)
		return INVALID(b, line, "a merge key (<<) needs a mapping or a list of mappings");
	for (const struct json *member = from->first; member != NULL; member = member->next) {
		struct node *copy = arena_memdup(b->arena, member, sizeof *copy);

		copy->is_merged = true;
		b->size += NODE_SIZE;
		append(parent, copy);
	}
	return CODE_OK;
}

/* The first mapping of a list has precedence, so its members come last. As in Kubernetes, merged members also replace
 * those that precede the merge key. */
static enum code merge(struct builder *b, struct collection *parent, const struct json *value, size_t line)
{
	const struct json **items;
	size_t n = 0;

	if (value->kind != JSON_ARRAY)
		return merge_mapping(b, parent, value, line);
	items = arena_alloc(b->arena, value->n * sizeof(const struct json *));
	for (const struct json *item = value->first; item != NULL; item = item->next)
		items[n++] = item;
	while (n > 0)
		TRY(merge_mapping(b, parent, items[--n], line));
	return CODE_OK;
}

/* Adds a complete node to the innermost open collection. */
static enum code attach(struct builder *b, struct node *node)
{
	struct collection *parent;
	const struct node *key;

	if (b->depth == 0) {
		b->root = node;
		return CODE_OK;
	}
	parent = &b->open[b->depth - 1];
	if (parent->node->json.kind == JSON_OBJECT && parent->key == NULL) {
		parent->key = node;
		return node->json.text != NULL ? CODE_OK : INVALID(b, node->line, "a mapping key must be a string");
	}
	key = TAKE(parent->key);
	if (key != NULL && key->is_merge)
		return merge(b, parent, &node->json, key->line);
	node->json.name = key != NULL ? key->json.text : NULL;
	node->json.name_len = key != NULL ? key->json.len : 0;
	node->line = key != NULL ? key->line : node->line;
	append(parent, node);
	return CODE_OK;
}

static enum code open_collection(struct builder *b, const yaml_event_t *event, struct node *node)
{
	bool mapping = event->type == YAML_MAPPING_START_EVENT;

	if (b->depth == YAML_DEPTH)
		return INVALID(b, node->line, "the document is nested more than %d levels deep", YAML_DEPTH);
	node->json.kind = mapping ? JSON_OBJECT : JSON_ARRAY;
	node->is_open = true;
	set_anchor(b, mapping ? event->data.mapping_start.anchor : event->data.sequence_start.anchor, node);
	b->open[b->depth++] = (struct collection){ .node = node, .tail = &node->json.first, .size_before = b->size };
	b->size += node->size;
	return CODE_OK;
}

static enum code close_collection(struct builder *b)
{
	const struct collection *closed = &b->open[--b->depth];

	closed->node->is_open = false;
	closed->node->size = b->size - closed->size_before;
	return attach(b, closed->node);
}

/* --- events --- */

static enum code take_event(struct builder *b, const yaml_event_t *event)
{
	struct node *node;

	if (event->type == YAML_MAPPING_END_EVENT || event->type == YAML_SEQUENCE_END_EVENT)
		return close_collection(b);
	if (event->type == YAML_STREAM_START_EVENT || event->type == YAML_DOCUMENT_START_EVENT ||
	    event->type == YAML_DOCUMENT_END_EVENT)
		return CODE_OK;
	b->at_end = event->type == YAML_STREAM_END_EVENT;
	node = arena_zalloc(b->arena, sizeof *node);
	node->line = event->start_mark.line + 1;
	node->size = NODE_SIZE;
	if (event->type == YAML_MAPPING_START_EVENT || event->type == YAML_SEQUENCE_START_EVENT) {
		TRY(open_collection(b, event, node));
	} else {
		if (event->type == YAML_ALIAS_EVENT) {
			TRY(read_alias(b, event, node));
		} else if (event->type == YAML_SCALAR_EVENT) {
			TRY(read_scalar(b, event, node));
			set_anchor(b, event->data.scalar.anchor, node);
		} /* else this is the end of the stream, and the root is null */
		b->size += node->size;
	}
	if (b->size > b->size_max)
		return INVALID(b, node->line, "the document is larger than %zu MiB with its aliases expanded",
			       b->size_max >> 20);
	return node->is_open ? CODE_OK : attach(b, node);
}

static enum code syntax_error(struct builder *b, const char *data)
{
	const yaml_parser_t *parser = &b->parser;
	size_t line = parser->problem_mark.line > 0 ? parser->problem_mark.line : parser->context_mark.line;

	for (size_t i = 0; parser->error == YAML_READER_ERROR && i < parser->problem_offset; i++)
		line += data[i] == '\n'; /* an error in the encoding has only an offset */
	return INVALID(b, line + 1, "%s", parser->problem == NULL ? "invalid YAML" : parser->problem);
}

static enum code read_document(struct builder *b, const char *data)
{
	enum code rc = CODE_OK;

	while (rc == CODE_OK && b->root == NULL) {
		yaml_event_t event;

		if (yaml_parser_parse(&b->parser, &event) == 0)
			return syntax_error(b, data);
		rc = take_event(b, &event);
		yaml_event_delete(&event);
	}
	return rc;
}

static bool has_more(struct builder *b)
{
	for (;;) {
		yaml_event_t event;
		bool ends, is_empty;

		if (yaml_parser_parse(&b->parser, &event) == 0)
			return true;
		ends = event.type == YAML_STREAM_END_EVENT || event.type == YAML_NO_EVENT;
		is_empty = event.type == YAML_DOCUMENT_START_EVENT || event.type == YAML_DOCUMENT_END_EVENT ||
			   (event.type == YAML_SCALAR_EVENT && event.data.scalar.length == 0);
		yaml_event_delete(&event);
		if (ends || !is_empty)
			return !ends;
	}
}

static struct builder *builder_new(const char *data, size_t len, size_t size_max, struct err *err)
{
	struct builder *b = xcalloc(1, sizeof *b);

	b->size_max = size_max;
	b->err = err;
	if (yaml_parser_initialize(&b->parser) == 0)
		out_of_memory(0);
	yaml_parser_set_input_string(&b->parser, (const unsigned char *)data, len);
	return b;
}

static void builder_free(struct builder *b)
{
	yaml_parser_delete(&b->parser);
	tdestroy(b->anchors, free);
	free(b);
}

enum code yaml_parse(const char *data, size_t len, struct arena *arena, const struct json **out, bool *more,
		     struct err *err)
{
	struct builder *b = builder_new(data, len, EXPANDED_MAX, err);
	enum code rc;

	b->arena = arena;
	rc = read_document(b, data);
	if (rc == CODE_OK)
		*out = &b->root->json;
	else if (err != NULL)
		err_set(err, rc, "line %zu: %s", b->error_line, err->text);
	if (rc == CODE_OK && more != NULL)
		*more = has_more(b);
	builder_free(b);
	return rc;
}

enum code yaml_each_document(const char *data, size_t len, void (*each)(void *ctx, const struct json *document),
			     void *ctx, size_t *error_line, struct err *err)
{
	/* A node takes at least two bytes of the text, so only aliases can exceed this limit. */
	struct builder *b = builder_new(data, len, EXPANDED_MAX + len * NODE_SIZE, err);
	enum code rc = CODE_OK;

	while (rc == CODE_OK && !b->at_end) {
		OWN_STRUCT(arena) arena = arena_new();

		b->arena = arena;
		b->root = NULL;
		rc = read_document(b, data);
		if (rc == CODE_OK && !b->at_end)
			each(ctx, &b->root->json);
		tdestroy(TAKE(b->anchors), free);
	}
	*error_line = b->error_line;
	builder_free(b);
	return rc;
}
