/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_MIGRATE_IMPORT_REPORT_H
#define CMD_MIGRATE_IMPORT_REPORT_H

#include "preflight/preflight.h"
#include "takeover/import.h"

struct import_report {
	struct import import;
	const char *kind;    /* of its source */
	const char *refused; /* why the server would not start; NULL if it would */
	struct config_notes notes;
	const struct preflight_warning *warnings;
	const char *before;  /* it was done already, "from ... at ..."; else NULL */
	enum { IMPORT_IMPOSSIBLE, IMPORT_POSSIBLE, IMPORT_DONE } outcome;
};

void import_report_print(const struct import_report *report);
void import_report_print_json(const struct import_report *report);

#endif
