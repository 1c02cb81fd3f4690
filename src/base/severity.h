/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SEVERITY_H
#define BASE_SEVERITY_H

#include <stdbool.h>

/* How urgent a problem of the server or the agent is. All views show this result, and the alerts only repeat it. */
enum severity {
	SEVERITY_ADVICE,   /* never alerts */
	SEVERITY_WARNING,  /* alerts if it lasts */
	SEVERITY_CRITICAL, /* pages */
};

/* `is_critical`: the problem's own check has found that, as with JOB_CRITICAL. */
enum severity severity_of(const char *code, bool degrades, bool is_critical);

const char *severity_name(enum severity severity); /* in JSON, in metrics and between versions */
enum severity severity_parse(const char *name);    /* an unknown name is a warning */

#endif
