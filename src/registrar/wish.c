/* SPDX-License-Identifier: Apache-2.0 */
#include "registrar/wish.h"

#include "base/string_list.h"
#include "config/plugin.h"
#include "proto/pb.h"

#include <string.h>

enum { ID_MAX = 2048 };

bool wish_is_left_alone(const struct config_registrar *rules, const struct pod_said *pod)
{
	if (pod->id[0] == '\0') /* a static pod has no service account */
		return !strings_have(&rules->identity_namespaces, pod->namespace) || pod->mirror[0] != '\0';
	return strings_have(&rules->disabled_namespaces, pod->namespace);
}

/* --- the SPIFFE ID --- */

/* YAML's "|" leaves a line's end. */
static const char *trim(const char *text, size_t len, struct arena *arena)
{
	static const char blank[] = " \t\r\n";

	while (len > 0 && strchr(blank, text[0]) != NULL) {
		text++;
		len--;
	}
	while (len > 0 && strchr(blank, text[len - 1]) != NULL)
		len--;
	return arena_strndup(arena, text, len);
}

/* A whole ID, or its path with or without the first slash. */
static enum code read_id(const char *td, const char *text, struct arena *arena, struct spiffe_id *out, struct err *err)
{
	const char *said = trim(text, strlen(text), arena);

	if (strlen(said) > ID_MAX)
		return err_set(err, CODE_INVALID_ARGUMENT, "it is longer than %d characters", ID_MAX);
	if (strstr(said, "://") == NULL)
		said = arena_printf(arena, "spiffe://%s/%s", td, said + (said[0] == '/'));
	return id_parse(said, arena, out, err);
}

static bool is_allowed(const struct config_registrar *rules, const char *namespace, const char *path)
{
	for (size_t i = 0; i < rules->n_allow; i++) {
		const struct strings *paths = &rules->allow[i].paths;

		for (size_t k = 0; k < paths->n && strcmp(rules->allow[i].namespace, namespace) == 0; k++) {
			size_t len = strlen(paths->items[k]);

			if (strcmp(paths->items[k], path) == 0 ||
			    (paths->items[k][len - 1] == '/' && strncmp(paths->items[k], path, len) == 0 && path[len] != '\0'))
				return true;
		}
	}
	return false;
}

enum code wish_id(const struct config_registrar *rules, const char *td, const struct pod_said *pod, struct arena *arena, struct spiffe_id *out,
		  const char **remedy, struct err *err)
{
	const char *own = arena_printf(arena, "/ns/%s/sa/%s", pod->namespace, pod->account);
	const char *usual = arena_printf(arena, "set the annotation to \"spiffe://%s%s\"", td, own);

	*remedy = usual;
	if (pod->mirror[0] != '\0') {
		*remedy = "create an entry manually, with the selectors k8s:ns and k8s:pod-name";
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "static pods are not supported: they have no service account, and the kubelet uses a "
			       "different UID for them");
	}
	if (read_id(td, pod->id[0] != '\0' ? pod->id : own, arena, out, err) != CODE_OK)
		return err_wrap(err, CODE_INVALID_ARGUMENT, "the annotation is not a valid SPIFFE ID");
	if (strcmp(out->td, td) != 0)
		return err_set(err, CODE_PERMISSION_DENIED,
			       "the SPIFFE ID is in trust domain \"%s\", but this server signs for \"%s\"", out->td,
			       td);
	if (id_path_is_reserved(out->path))
		return err_set(err, CODE_PERMISSION_DENIED, "paths under /spire are reserved for servers and agents");
	if (out->path[0] == '\0')
		return err_set(err, CODE_PERMISSION_DENIED, "the SPIFFE ID has no path");
	if (strcmp(out->path, own) == 0 || is_allowed(rules, pod->namespace, out->path))
		return CODE_OK;
	*remedy = arena_printf(arena,
			       "%s, or allow the path for this namespace with registrar { kubernetes { allow = { "
			       "\"%s\" = [\"%s\"] } } }",
			       usual, pod->namespace, out->path);
	return err_set(err, CODE_PERMISSION_DENIED,
		       "a pod in namespace \"%s\" with service account \"%s\" may only use the path %s", pod->namespace,
		       pod->account, own);
}

/* --- other trust domains --- */

struct strings wish_federates(const struct pod_said *pod, const char *td, struct arena *arena, const char **why)
{
	size_t room = 2;
	struct strings out = { 0 };
	struct err err = { 0 };

	*why = NULL;
	if (strlen(pod->federates) >= POD_TEXT_MAX) {
		*why = "the list is too long";
		return out;
	}
	for (const char *at = pod->federates; *at != '\0'; at++)
		room += *at == ',';
	out.items = arena_alloc(arena, room * sizeof *out.items);
	for (const char *at = pod->federates, *end; *at != '\0'; at = *end == '\0' ? end : end + 1) {
		const char *name;

		end = strchrnul(at, ',');
		name = trim(at, (size_t)(end - at), arena);
		if (name[0] == '\0')
			continue;
		if (id_parse_td(name, arena, &name, &err) != CODE_OK)
			*why = arena_printf(arena, "%s: %s", go_quoted(arena, trim(at, (size_t)(end - at), arena)),
					    err.text);
		else if (strcmp(name, td) != 0)
			out.items[out.n++] = name;
	}
	out.n = strings_sort_unique(out.items, out.n);
	return out;
}

/* --- the entry --- */

static Pb__SPIFFEID *new_id(const char *td, const char *path, struct arena *arena)
{
	Pb__SPIFFEID *id = pb_new(&pb__spiffeid__descriptor, arena);

	id->trust_domain = td;
	id->path = path;
	return id;
}

Pb__Entry *wish_entry(const struct wish *wish, struct arena *arena)
{
	Pb__Entry *entry = pb_new(&pb__entry__descriptor, arena);

	entry->id = wish->entry_id;
	entry->spiffe_id = new_id(wish->td, wish->path, arena);
	entry->parent_id = new_id(wish->td, wish->parent_path, arena);
	entry->selectors = arena_alloc(arena, sizeof *entry->selectors);
	entry->selectors[0] = pb_new(&pb__selector__descriptor, arena);
	entry->selectors[0]->type = "k8s";
	entry->selectors[0]->value = arena_printf(arena, "pod-uid:%s", wish->pod_uid);
	entry->n_selectors = 1;
	entry->federates_with = wish->federates.items;
	entry->n_federates_with = wish->federates.n;
	return entry;
}

static bool is_id(const Pb__SPIFFEID *id, const char *td, const char *path)
{
	return id != NULL && strcmp(id->path, path) == 0 && strcmp(id->trust_domain, td) == 0;
}

bool wish_is_alike(const struct wish *wish, const Pb__Entry *entry)
{
	static const char selector[] = "pod-uid:";

	return is_id(entry->spiffe_id, wish->td, wish->path) && is_id(entry->parent_id, wish->td, wish->parent_path) && entry->n_selectors == 1 &&
	       strcmp(entry->selectors[0]->type, "k8s") == 0 && strncmp(entry->selectors[0]->value, selector, sizeof selector - 1) == 0 &&
	       strcmp(entry->selectors[0]->value + sizeof selector - 1, wish->pod_uid) == 0;
}

bool wish_is_met(const struct wish *wish, const Pb__Entry *entry)
{
	if (!wish_is_alike(wish, entry) || entry->n_federates_with != wish->federates.n)
		return false;
	for (size_t i = 0; i < wish->federates.n; i++) /* the state has them in order, too */
		if (strcmp(entry->federates_with[i], wish->federates.items[i]) != 0)
			return false;
	return true;
}
