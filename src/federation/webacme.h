/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_WEBACME_H
#define FEDERATION_WEBACME_H

#include "base/err.h"
#include "ca/key_manager.h"
#include "net/identity.h"
#include "server/server.h"

/* The bundle endpoint's certificate by ACME (profile https_web with acme; spire-operation.md 4.1), in data_dir/bundle-acme. Its keys are
 * in the KeyManager ("bundle-acme-account", "bundle-acme-" and the domain), or beside it if the KeyManager keeps private ones to itself.
 * The folder is 0700, files in it are 0600. Renewed 30 days before its end, or in the last third of a shorter life. What fails is told
 * in a line and tried again after a minute, two, ... an hour; the certificate that is there stays meanwhile, and before
 * the first one a self-signed one is shown, which nobody accepts. On one thread. */
struct webacme;

struct webacme *webacme_new(struct server *server);
/* Reads what is there, or makes it, and keeps it up as a task of the loop. `open`: can the CA reach the endpoint now?
 * Errors name the key or the file. */
enum code webacme_start(struct webacme *webacme, struct loop *loop, struct key_manager *keys, bool (*open)(void *ctx),
			void *ctx, struct err *err);
void webacme_free(struct webacme *webacme); /* after the loop; NULL is fine */

struct identity *webacme_identity(void *webacme);  /* what is shown to clients: a reference */
struct identity *webacme_challenge(void *webacme); /* and to a CA that validates; NULL: nothing is under way */

#endif
