/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_METRIC_HELP_H
#define BASE_METRIC_HELP_H

/* The HELP text of a metric, by the name that metric_get takes. The longest matching pattern wins. Never NULL: external
 * plugins choose their own names, so an unknown name is described as a plugin's metric. */
const char *metric_help(const char *name);

/* Returns the name with SPIRE's dots ("svid.rotate" for "svid_rotate"), or else `name`. */
const char *metric_dotted_name(const char *name);

#endif
