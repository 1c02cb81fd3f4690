/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_PLACE_H
#define NET_PLACE_H

#include "base/err.h"

#include <stdbool.h>
#include <sys/types.h>

/* The place of a UNIX socket in the file system, made ready for bind(2): levels of its directory that are missing are
 * made with 0750, and the socket of a process that has ended is removed. Anything else that stands there is not ours to
 * remove: UNAVAILABLE.
 *
 * Two things are only warned of, as SPIRE takes them without a word and real installations have them. A process that
 * still listens there loses the path: so a new server takes over from one that is about to end. And others may be able
 * to replace the socket, and answer the commands in our place: in Kubernetes an emptyDir has mode 0777, and SPIRE's
 * Helm chart puts the socket into one. */
enum code place_prepare(const char *path, struct err *err);

/* Any user can create a name in a directory such as /tmp, and could pose as the server or the agent there. So on the
 * way to a socket, each name in a world-writable directory must belong to root, the current user, or an account named
 * after SPIRE or Trefoil. Otherwise: PERMISSION_DENIED with REASON_SOCKET_OWNER, or NOT_FOUND if the name is missing.
 * place_prepare applies this to the directories. A client applies it to a default path, right before it connects. */
enum code place_check_owner(const char *path, struct err *err);

/* The owner of any directory on the way to a socket could replace the socket. So each one must belong to a user that
 * place_check_owner trusts, or to one who could replace `data_dir` anyway. Otherwise: UNAVAILABLE. */
enum code place_check_directories(const char *path, const char *data_dir, struct err *err);

/* What of it can be known without changing anything. */
enum code place_check(const char *path, struct err *err);

enum code place_make_parents(const char *path, bool strict, struct err *err); /* strict: fails instead of warning */
int place_probe(const char *path, pid_t *pid); /* 0 if a process listens, even a hung one, and otherwise errno */

#endif
