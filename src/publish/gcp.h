/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PUBLISH_GCP_H
#define PUBLISH_GCP_H

#include "base/arena.h"
#include "base/err.h"
#include "net/fetch.h"

/* Who we are to Google Cloud: an access token, asked for anew each time. By the key of a service account (RFC 7523), in
 * `file` or in the file that GOOGLE_APPLICATION_CREDENTIALS names; else by the metadata server of the instance
 * (GCE_METADATA_HOST), which knows its service account. Files of other kinds are refused by name.
 *
 * From a task of the fetcher's loop; the token, which lets objects be written, lives in the arena. */
enum code gcp_token(struct fetcher *fetcher, const char *file, struct arena *arena, const char **out, struct err *err);

/* Whether that file, or the one of the environment, is a key of a service account; OK if there is none. */
enum code gcp_check(const char *file, struct err *err);

/* What an answer with this text says is wrong: a message of an API or of the token endpoint, else how it begins. */
const char *gcp_complaint(const char *text, struct arena *arena);

#endif
