/* SPDX-License-Identifier: Apache-2.0 */
#include "base/severity.h"

#include "base/string_list.h"

#include <string.h>

/* States that an operator may have chosen, or that an operation passes through. */
static const char advice[] =
	"api_unreachable asked_for_leader autopilot_paused autopilot_settings_differ drill "
	"former_peer_key key_manager_differs mixed_versions old_version orphaned_authority "
	"rotation_unfinished settings_differ settings_overridden shared_node upstream_root_differs zone_majority";

static const char critical[] = "backup_unusable data_lost key_file no_quorum state_differs";

/* These begin as warnings, and degrade the cluster when the harm is near. */
static const char critical_if_degrading[] = "agents_missing ca_expires disk_low upstream_ca_expires";

enum severity severity_of(const char *code, bool degrades, bool is_critical)
{
	if (is_critical || names_have(critical, code) || (degrades && names_have(critical_if_degrading, code)))
		return SEVERITY_CRITICAL;
	return !degrades && names_have(advice, code) ? SEVERITY_ADVICE : SEVERITY_WARNING;
}

const char *severity_name(enum severity severity)
{
	static const char *const names[] = { "advice", "warning", "critical" };

	return names[severity];
}

enum severity severity_parse(const char *name)
{
	for (enum severity severity = SEVERITY_ADVICE; severity <= SEVERITY_CRITICAL; severity++)
		if (strcmp(name, severity_name(severity)) == 0)
			return severity;
	return SEVERITY_WARNING;
}
