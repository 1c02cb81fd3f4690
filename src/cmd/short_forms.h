/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_SHORT_FORMS_H
#define CMD_SHORT_FORMS_H

#include "cli/cli.h"

/* Replaces a path or an agent's name by a whole SPIFFE ID, and asks the server only for those. `what` names the flag in
 * an error. An empty value stays empty. */
enum code short_form_expand(struct cli *cli, enum flag_form form, const char *what, const char **value,
			    struct err *err);
/* The same for all flags of a command. */
enum code short_forms_expand(struct cli *cli, const struct flag_set *set, void *options, struct err *err);

#endif
