/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_STATSD_LINE_H
#define NET_STATSD_LINE_H

#include "config/config.h"

/* Formats metrics as SPIRE sends them to StatsD and DogStatsD:
 *
 *   spire_server.svid.rotate.OK.myhost:1.000000|c
 *   spire_server.svid.rotate:1|c|#status:OK,host:myhost
 */
struct statsd_format {
	const struct config *config; /* the prefix and the filters */
	const char *host;            /* value of the label `host`; NULL: no such label */
	const char *trust_domain;    /* the same for `trust_domain`, cleaned like any label value */
	struct span global_tags;     /* from statsd_global_tags */
};

/* Fills the empty buffer with the tags that Datadog's client library takes from the environment. */
void statsd_global_tags(struct buf *out);

/* Appends one line with its newline, unless the filters block the metric. `has_tags` selects DogStatsD. */
void statsd_line(const struct statsd_format *format, bool has_tags, const struct metric_update *update,
		 struct buf *out);

#endif
