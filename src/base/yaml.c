/* SPDX-License-Identifier: Apache-2.0 */
/* libyaml numbers the nodes of a document in the order in which they begin, so that what is inside another one has a
 * higher number, unless it is an alias. From the last node to the first, each finds its parts done. */
#include "base/yaml.h"

#include <stdlib.h>
#include <string.h>
#include <yaml.h>

static bool is_plain(const yaml_node_t *node, const char *text)
{
	return node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE && strcmp((char *)node->data.scalar.value, text) == 0;
}

static void put_scalar(const yaml_node_t *node, struct arena *arena, struct json *out)
{
	out->text = arena_memdup(arena, node->data.scalar.value, node->data.scalar.length + 1); /* may contain NULs */
	out->len = (uint32_t)node->data.scalar.length;
	out->truth = is_plain(node, "true");
	out->kind = out->truth || is_plain(node, "false")                                 ? JSON_BOOL
		    : is_plain(node, "") || is_plain(node, "~") || is_plain(node, "null") ? JSON_NULL
											  : JSON_STRING;
}

/* A copy of the part `id` of node number `of`, with a place in its list. */
static enum code add_part(const struct json *nodes, int of, int id, const yaml_node_t *node, struct arena *arena,
			  struct json ***tail, struct json *out, struct err *err)
{
	struct json *part;

	if (id <= of)
		return err_set(err, CODE_INVALID_ARGUMENT, "line %zu: YAML aliases (*name) are not supported",
			       node->start_mark.line + 1);
	part = arena_memdup(arena, &nodes[id], sizeof *part);
	**tail = part;
	*tail = &part->next;
	out->n++;
	return CODE_OK;
}

static enum code put_mapping(const struct json *nodes, int of, const yaml_node_t *node, struct arena *arena,
			     struct json *out, struct err *err)
{
	struct json **tail = &out->first;

	out->kind = JSON_OBJECT;
	for (const yaml_node_pair_t *pair = node->data.mapping.pairs.start; pair < node->data.mapping.pairs.top;
	     pair++) {
		struct json **here = tail;

		TRY(add_part(nodes, of, pair->value, node, arena, &tail, out, err));
		if (pair->key <= of || nodes[pair->key].text == NULL)
			return err_set(err, CODE_INVALID_ARGUMENT, "line %zu: a mapping key must be a string",
				       node->start_mark.line + 1);
		(*here)->name = nodes[pair->key].text;
		(*here)->name_len = nodes[pair->key].len;
	}
	return CODE_OK;
}

static enum code convert(yaml_document_t *document, struct arena *arena, const struct json **out, struct err *err)
{
	int n = (int)(document->nodes.top - document->nodes.start);
	struct json *nodes = arena_zalloc(arena, ((size_t)n + 2) * sizeof *nodes);

	for (int id = n; id > 0; id--) {
		const yaml_node_t *node = yaml_document_get_node(document, id);
		struct json **tail = &nodes[id].first;

		if (node->type == YAML_SCALAR_NODE)
			put_scalar(node, arena, &nodes[id]);
		if (node->type == YAML_MAPPING_NODE)
			TRY(put_mapping(nodes, id, node, arena, &nodes[id], err));
		if (node->type != YAML_SEQUENCE_NODE)
			continue;
		nodes[id].kind = JSON_ARRAY;
		for (const yaml_node_item_t *item = node->data.sequence.items.start;
		     item < node->data.sequence.items.top; item++)
			TRY(add_part(nodes, id, *item, node, arena, &tail, &nodes[id], err));
	}
	*out = &nodes[1]; /* n 0: zeroed, JSON_NULL */
	return CODE_OK;
}

enum code yaml_parse(const char *data, size_t len, struct arena *arena, const struct json **out, struct err *err)
{
	yaml_document_t document;
	yaml_parser_t parser;
	enum code rc;

	if (yaml_parser_initialize(&parser) == 0)
		out_of_memory(0);
	yaml_parser_set_input_string(&parser, (const unsigned char *)data, len);
	if (yaml_parser_load(&parser, &document) != 0) {
		rc = convert(&document, arena, out, err);
		yaml_document_delete(&document);
	} else {
		rc = err_set(err, CODE_INVALID_ARGUMENT, "line %zu: %s",
			     (parser.problem_mark.line > 0 ? parser.problem_mark.line : parser.context_mark.line) + 1,
			     parser.problem == NULL ? "invalid YAML" : parser.problem);
	}
	yaml_parser_delete(&parser);
	return rc;
}
