/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MONITOR_INSIDE_H
#define MONITOR_INSIDE_H

#include "config/hcl_flatten.h"
#include "monitor/monitor.h"
#include "plugin_host/process.h"

#include <sys/stat.h>

_Noreturn void monitor_serve(const struct monitor_options *options, pid_t server, int control);
_Noreturn void files_serve(int control);
void files_connect(int fd); /* in the server */
const char *files_program_of(pid_t pid, struct arena *arena);

/* policy.c: what the server may do with files. It may read all but the secrets, and write only its own files. A `real`
 * path has no symbolic link before its last component. */
enum code policy_configure(const struct config *config, bool *has_new_secrets, struct err *err);
bool policy_is_secret(const char *real, const struct stat *st, struct arena *arena);
bool policy_is_writable(const char *real, struct arena *arena);
int policy_ruleset(void);                      /* the part that Landlock can express; -1: no Landlock */
struct hcl_leaves policy_trusted_values(void); /* of the configuration file and the built-in plugins' data files */

/* programs.c */
struct strings program_describe(const struct process_options *options, struct arena *arena);
_Noreturn void program_run(const struct config *config, const struct monitor_message *request, pid_t server);

#endif
