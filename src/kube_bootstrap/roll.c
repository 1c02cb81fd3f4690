/* SPDX-License-Identifier: Apache-2.0 */
/* A key for each pod, beside one for the cluster's id: who looks at the ConfigMap by kubectl reads it at once, and a change is a merge of
 * one key, so that labels and annotations of others stay. */
#include "kube_bootstrap/roll.h"

#include "base/file.h"
#include "base/json_writer.h"

#include <stdio.h>
#include <string.h>

#define CLUSTER "cluster"
#define RESTORING "restoring" /* the cluster ID and the node ID of a reservation */
#define OWN_NAMESPACE "/var/run/secrets/kubernetes.io/serviceaccount/namespace"
enum { ASK_MS = 10 * 1000 };

/* --- rows --- */

static bool read_pin(const char *hex, struct pin *out)
{
	if (hex == NULL || strlen(hex) != 2 * PIN_LEN || strspn(hex, "0123456789abcdef") != 2 * PIN_LEN)
		return false;
	for (size_t i = 0; i < PIN_LEN; i++)
		sscanf(hex + 2 * i, "%2hhx", &out->bytes[i]);
	return true;
}

static const char *const states[] = { [ROLL_NONE] = "none", [ROLL_JOINING] = "joining", [ROLL_HELD] = "held" };

static bool read_state(const char *text, enum roll_state *out)
{
	for (size_t i = 0; text != NULL && i < sizeof states / sizeof states[0]; i++)
		if (strcmp(text, states[i]) == 0) {
			*out = (enum roll_state)i;
			return true;
		}
	return false;
}

static enum code parse_row(const struct json *member, struct arena *arena, struct roll_row *out, struct err *err)
{
	const struct json *row = NULL;

	if (member->kind == JSON_STRING && json_parse(member->text, member->len, arena, &row, NULL) == CODE_OK) {
		*out = (struct roll_row){ .name = member->name,
					  .address = kube_text(row, "address"),
					  .node_id = kube_text(row, "node") };
		if (read_state(kube_text(row, "state"), &out->state) && out->address != NULL && out->node_id != NULL && read_pin(kube_text(row, "key"), &out->pin))
			return CODE_OK;
	}
	return err_set(err, CODE_INVALID_ARGUMENT,
		       "key \"%s\" is not a valid member record: remove the key, or configure a ConfigMap that only "
		       "this cluster uses",
		       member->name);
}

static enum code parse_cluster(const struct json *member, struct arena *arena, struct roll_cluster *out, struct err *err)
{
	const struct json *cluster = NULL, *epoch;

	if (member->kind == JSON_STRING && json_parse(member->text, member->len, arena, &cluster, NULL) == CODE_OK) {
		out->id = kube_text(cluster, "id");
		epoch = json_get(cluster, "epoch");
		if (out->id != NULL && epoch != NULL && json_uint64(epoch, &out->epoch))
			return CODE_OK;
	}
	return err_set(err, CODE_INVALID_ARGUMENT, "key \"" CLUSTER "\" is not a valid cluster record: remove the key");
}

enum code roll_parse(const struct json *object, struct arena *arena, struct roll *out, struct err *err)
{
	const struct json *data = json_get(object, "data");

	out->version = kube_text(json_get(object, "metadata"), "resourceVersion");
	out->cluster = (struct roll_cluster){ .id = "" };
	out->rows = arena_alloc(arena, (data == NULL ? 1 : data->n + 1) * sizeof *out->rows);
	out->n = 0;
	if (out->version == NULL)
		return err_set(err, CODE_INTERNAL, "the Kubernetes API server's response has no resourceVersion");
	for (const struct json *at = data == NULL ? NULL : data->first; at != NULL; at = at->next)
		TRY(strcmp(at->name, CLUSTER) == 0 ? parse_cluster(at, arena, &out->cluster, err)
						   : parse_row(at, arena, &out->rows[out->n++], err));
	return CODE_OK;
}

void roll_put_row(const struct roll_row *row, struct buf *out)
{
	char hex[PIN_HEX];

	json_write_object(out, J_STR("state", states[row->state]), J_STR("address", row->address),
			  J_STR("key", pin_hex(&row->pin, hex)), J_STR("node", row->node_id));
}

const struct roll_row *roll_find(const struct roll *roll, const char *name)
{
	for (size_t i = 0; i < roll->n; i++)
		if (strcmp(roll->rows[i].name, name) == 0)
			return &roll->rows[i];
	return NULL;
}

enum roll_state roll_others(const struct roll *roll, const char *name)
{
	enum roll_state most = ROLL_NONE;

	for (size_t i = 0; i < roll->n; i++)
		if (roll->rows[i].state > most && strcmp(roll->rows[i].name, name) != 0)
			most = roll->rows[i].state;
	return most;
}

const char *roll_reserved_for(const struct roll *roll)
{
	if (strcmp(roll->cluster.id, RESTORING) != 0)
		return NULL;
	for (size_t i = 0; i < roll->n; i++)
		if (strcmp(roll->rows[i].node_id, RESTORING) == 0)
			return roll->rows[i].name;
	return NULL;
}

/* --- the API server --- */

enum code roll_locate(const struct config_kubernetes *config, struct arena *arena, struct roll_place *out,
		      struct err *err)
{
	out->config = config;
	out->namespace = config->namespace;
	if (config->namespace == NULL && file_read_line(OWN_NAMESPACE, arena, &out->namespace, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT,
				"cluster.kubernetes.namespace: must be configured when no service account is mounted");
	return CODE_OK;
}

static const char *remedy(int status, const char *verb, struct arena *arena)
{
	if (status == 401)
		return "; the Kubernetes API server did not accept the token or certificate";
	if (status == 403)
		return arena_printf(arena, "; the service account's role needs the verb \"%s\" for this ConfigMap",
				    verb);
	return status == 404 ? "; create it as an empty ConfigMap when you install the cluster" : "";
}

static enum code ask(const struct roll_place *place, struct kube_request *request, const char *verb, struct arena *arena,
		     const struct json **answer, struct err *err)
{
	struct kube *kube;
	int status;
	enum code rc;

	TRY(kube_find(place->config->kube_config_file, arena, &kube, err));
	request->path = kube_path(place->namespace, "configmaps", place->config->object, arena);
	request->timeout_ms = ASK_MS;
	request->keep = true;
	rc = kube_ask(place->fetcher, kube, request, arena, answer, &status, err);
	if (rc == CODE_OK || rc == CODE_CANCELLED)
		return rc;
	return err_set(err, status == 409 ? CODE_ABORTED : rc, "ConfigMap %s/%s: %s%s", place->namespace, place->config->object,
		       arena_strdup(arena, err == NULL ? "" : err->text), remedy(status, verb, arena));
}

enum code roll_read(const struct roll_place *place, struct arena *arena, struct roll *out, struct err *err)
{
	struct kube_request request = { 0 };
	const struct json *object;

	TRY(ask(place, &request, "get", arena, &object, err));
	if (roll_parse(object, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "ConfigMap %s/%s", place->namespace, place->config->object);
	return CODE_OK;
}

/* `data` has the JSON members to merge into the ConfigMap's data. The cluster record is added unless it is NULL. */
static enum code patch(const struct roll_place *place, const struct roll *seen, const struct roll_cluster *cluster,
		       struct buf *data, struct err *err)
{
	OWN_STRUCT(arena) arena = arena_new();
	OWN_BUF body = { 0 };
	struct kube_request request = { .method = "PATCH", .type = "application/merge-patch+json" };
	const char *identity = NULL;

	if (cluster != NULL)
		identity = json_object_text(arena, J_STR("id", cluster->id), J_NUM("epoch", cluster->epoch));
	json_write_object(&body, J_OBJECT("metadata", J_STR("resourceVersion", seen->version)),
			  J_OBJECT("data", J_OPT(CLUSTER, identity), J_FROM(data)));
	request.body = (struct span){ body.data, body.len };
	return ask(place, &request, "patch", arena, NULL, err);
}

static void add_row(struct buf *data, const struct roll_row *row)
{
	OWN_BUF value = { 0 };

	roll_put_row(row, &value);
	json_write(data, J_STR(row->name, buf_text(&value)));
}

enum code roll_write(const struct roll_place *place, const struct roll *seen, const struct roll_cluster *cluster,
		     const struct roll_row *row, struct err *err)
{
	OWN_BUF data = { 0 };

	add_row(&data, row);
	return patch(place, seen, cluster, &data, err);
}

enum code roll_strike(const struct roll_place *place, const struct roll *seen, const char *name, struct err *err)
{
	OWN_BUF data = { 0 };

	json_write(&data, J_NULL(name));
	return patch(place, seen, NULL, &data, err);
}

enum code roll_reserve(const struct roll_place *place, const struct roll *seen, const char *name, const char *address,
		       struct err *err)
{
	OWN_BUF data = { 0 };

	add_row(&data,
		&(struct roll_row){ .name = name, .address = address, .node_id = RESTORING, .state = ROLL_HELD });
	for (size_t i = 0; i < seen->n; i++)
		if (strcmp(seen->rows[i].name, name) != 0)
			json_write(&data, J_NULL(seen->rows[i].name));
	return patch(place, seen, &(struct roll_cluster){ .id = RESTORING }, &data, err);
}
