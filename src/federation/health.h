/* SPDX-License-Identifier: Apache-2.0 */
#ifndef FEDERATION_HEALTH_H
#define FEDERATION_HEALTH_H

#include "cluster.pb-c.h"
#include "server/server.h"
#include "store/view.h"

/* The state of each federated trust domain, for all commands, the console, the problems and the metrics. */

/* Fills all->domains, sorted by name, with what the state, the configuration and this node's fetches say. Unless `only`
 * is NULL, the list has exactly that trust domain. */
enum code federation_list(const struct server *server, struct view *view, const char *only, struct arena *arena,
			  Pb__ClusterFederation *all, struct err *err);
/* Adds the trust domains that have a bundle or a relationship to the list, sorts it, and removes duplicates. */
enum code federation_add_names(const struct config *config, struct view *view, struct arena *arena,
			       struct strings *list, struct err *err);
/* False if fetches from `source` say nothing about the domain, because its relationship has changed since. */
bool federation_is_same_source(const Pb__ClusterFederation *domain, const char *source);
/* Adds this node's fetches of domain->trust_domain. */
void federation_read_fetches(const struct server *server, struct arena *arena, Pb__ClusterFederation *domain);
/* Sets `state`, `problem` and `remedy` from the other fields. */
void federation_assess(Pb__ClusterFederation *domain, int64_t now_s, struct arena *arena);
Pb__ClusterFederation *federation_find(const Pb__ClusterFederation *all, const char *td); /* or NULL */

/* Only the leader reports, because only the leader fetches on schedule. */
void federation_report_problems(const struct server *server, struct loop *loop, struct reader *reader); /* a job */
void federation_fill_gauges(const struct server *server, struct view *view, struct arena *arena);
void federation_forget_gauges(void);

#endif
