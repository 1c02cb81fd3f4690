/* SPDX-License-Identifier: Apache-2.0 */
/* A cause is at least as severe as its symptom, and the table has no cycle. So the most severe problem of a status
 * always leads to an alert of that severity. */
#include "api/status/cluster_causes.h"

#include "base/severity.h"
#include "base/string_list.h"
#include "config/config.h"

#include <string.h>

enum scope {
	SAME_MEMBERS, /* the cause names no member, or all members of the symptom */
	SAME_SUBJECT,
	LESS_SEVERE, /* and on the same members */
};

/* The first matching row counts. */
static const struct rule {
	const char *cause;
	const char *symptoms; /* NULL: all codes */
	enum scope scope;
} rules[] = {
	{ "data_lost", "key_file no_quorum" },
	{ "data_lost", NULL, LESS_SEVERE },
	{ "no_quorum", NULL, LESS_SEVERE },
	{ "key_file", "next_start" },
	{ "disk_low", "backup_failing log_failing maintenance_failing rotation_failing" },
	{ "upstream_ca_expires", "ca_expires rotation_failing" },
	{ "upstream_missing", "out_of_service" },
	{ "ca_expires", "out_of_service rotation_failing" },
	{ "plugin_down", "attestation_failing composer_failing feature_off next_start out_of_service "
			 "publisher_failing rotation_failing signing_failing signing_stalled upstream_unreachable" },
	{ "signing_failing", "maintenance_failing out_of_service rotation_failing signing_stalled" },
	{ "signing_stalled", "maintenance_failing rotation_failing" },
	{ "upstream_files_unusable", "next_start rotation_failing" },
	{ "upstream_unreachable", "rotation_failing" },
	{ "certificate", "feature_off next_start" },
	{ "feature_off", "next_start" },
	{ "reload_failed", "next_start" },
	{ "unreachable", "learner_waiting settings_pending" },
	{ "kubernetes_failing", "kubernetes_failing pod_certificates", LESS_SEVERE },
	{ "backup_unusable", "backup_failing backup_old", SAME_SUBJECT },
	{ "backup_old", "backup_failing", SAME_SUBJECT },
};

static bool covers_members(const Pb__ClusterProblem *cause, const Pb__ClusterProblem *symptom)
{
	const struct strings members = { .items = cause->members, .n = cause->n_members };

	for (size_t i = 0; i < symptom->n_members && members.n > 0; i++)
		if (!strings_have(&members, symptom->members[i]))
			return false;
	return true;
}

/* The problems of agents have causes on the agents' machines. */
static bool is_of_agents(const Pb__ClusterProblem *problem)
{
	return strcmp(problem->subject, "agents") == 0;
}

static bool explains(const struct rule *rule, const Pb__ClusterProblem *cause, const Pb__ClusterProblem *symptom)
{
	enum severity of_cause = severity_parse(cause->severity), of_symptom = severity_parse(symptom->severity);

	if (strcmp(rule->cause, cause->code) != 0 || is_of_agents(cause) || is_of_agents(symptom) ||
	    (rule->symptoms != NULL && !names_have(rule->symptoms, symptom->code)))
		return false;
	if (rule->scope == LESS_SEVERE ? of_cause <= of_symptom : of_cause < of_symptom)
		return false;
	return rule->scope == SAME_SUBJECT ? strcmp(cause->subject, symptom->subject) == 0
					   : covers_members(cause, symptom);
}

static const char *cause_of(const Pb__ClusterStatus *status, const Pb__ClusterProblem *symptom)
{
	for (const struct rule *rule = rules; rule < rules + sizeof rules / sizeof *rules; rule++)
		for (size_t i = 0; i < status->n_problems; i++)
			if (explains(rule, status->problems[i], symptom))
				return rule->cause;
	return "";
}

void cluster_find_causes(Pb__ClusterStatus *status)
{
	for (size_t i = 0; i < status->n_problems; i++)
		status->problems[i]->cause = cause_of(status, status->problems[i]);
}
