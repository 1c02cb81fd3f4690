/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_JOB_KINDS_H
#define BASE_JOB_KINDS_H

#include <stdbool.h>

/* The kinds of background jobs. Each one needs a row in docs/reference/health.md, and a test that makes it fail. */
enum job_kind {
	/* both programs */
	JOB_NEXT_START,
	JOB_CERTIFICATE,
	JOB_PLUGIN,
	JOB_PLUGIN_CONFIG,
	JOB_METRICS,
	JOB_FILE_RESTORED,
	/* the server */
	JOB_DATA_FILES,
	JOB_KEY_FILE,
	JOB_RELOAD,
	JOB_FEATURE,
	JOB_SIGNING,
	JOB_ROTATION,
	JOB_COMPOSER,
	JOB_UPSTREAM,
	JOB_UPSTREAM_MISSING,
	JOB_APPROVAL,
	JOB_PUBLISHER,
	JOB_FEDERATION,
	JOB_UNUSABLE_CA,
	JOB_ACME,
	JOB_NODE_ATTESTOR,
	JOB_ATTESTOR_CA,
	JOB_ISSUER_KEYS,
	JOB_ISSUER_TOKENS,
	JOB_ISSUER_RULES,
	JOB_KUBERNETES,
	JOB_POD_CERTIFICATES,
	JOB_BACKUP_FILE,
	JOB_HISTORY,
	JOB_FORMER_MEMBER,
	JOB_MAINTENANCE,
	/* the agent */
	JOB_ATTESTOR_SERVICE,
	JOB_WORKLOAD_ATTESTOR,
	JOB_CLOCK,
	JOB_CACHE,
	JOB_BOOTSTRAP,
	JOB_SVID,
	JOB_STORE,
	JOB_AGENT,
	JOB_FILES_WAITING,
	JOB_FILES_FAILING,
	JOB_KINDS
};

/* When failures are a problem. */
enum job_rule {
	JOB_RETRIED,   /* after 30 seconds without a success */
	JOB_REQUESTS,  /* likewise, with at least three of them, until 10 minutes after the last one */
	JOB_CONDITION, /* at once */
	JOB_EVENT,     /* at once, for 10 minutes */
};

extern const struct job_kind_info {
	const char *code; /* in `status`, in metrics and between versions, so it never changes */
	enum job_rule rule;
	const char *summary; /* the subject and the cause follow */
	const char *remedy;
	bool degrades; /* only for the program's own faults: a service outside must not hold up an upgrade */
} job_kinds[JOB_KINDS];

enum job_kind job_kind_of(const char *code); /* JOB_KINDS: this version does not know it */

#endif
