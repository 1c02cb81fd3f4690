/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KUBE_KUBECONFIG_FIELDS_H
#define KUBE_KUBECONFIG_FIELDS_H

#include "kube/kubeconfig.h"

/* Typed access to the mappings of a kubeconfig, for kubeconfig*.c. Errors name the file, the line and the mapping. */

struct section {
	const char *path; /* of the kubeconfig */
	struct arena *arena;
	struct err *err;
	const struct json *json; /* a mapping, or JSON_NULL */
	const char *what;        /* such as `user "admin"` */
};

enum field_type { FIELD_TEXT, FIELD_BOOL, FIELD_TEXTS, FIELD_LIST, FIELD_MAPPING, FIELD_ANY };

struct field {
	const char *name; /* NULL in the last row */
	enum field_type type;
};

/* Fails if the section is not a mapping, or if a member has the wrong type. Warns of members that `fields` lacks. */
enum code section_check(const struct section *s, const struct field *fields);
/* Returns the section for a value within `s`. */
struct section section_within(const struct section *s, const struct json *json, const char *what);

/* After section_check. NULL or false if the member is absent, null or empty. */
const struct json *section_get(const struct section *s, const char *name);
const char *section_text(const struct section *s, const char *name);
bool section_flag(const struct section *s, const char *name);

/* Resolves a file name against the directory of the kubeconfig. */
const char *section_path(const struct section *s, const char *name);

/* These report at the line of the member `key`, or of the section if it has no such member. `key` may be NULL. */
#define section_fail(s, key, ...) (section_set_error(s, key, __VA_ARGS__), err_same_code(CODE_INVALID_ARGUMENT))
void section_set_error(const struct section *s, const char *key, const char *fmt, ...)
	__attribute__((format(printf, 3, 4)));
/* Puts the place of the member `key` before the error that another function has set. */
#define section_wrap(s, key) section_fail(s, key, "%s of %s: %s", key, (s)->what, (s)->err->text)
/* A kubeconfig is read for each request, so each distinct warning is logged only once. */
void section_warn(const struct section *s, const char *key, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

/* kubeconfig_exec.c: reads the member `exec` of a user, and finds its program. `roots` is the cluster's CA. */
enum code kubeconfig_read_exec(const struct section *user, const struct section *cluster, struct span roots,
			       const struct exec_plugin **out);

#endif
