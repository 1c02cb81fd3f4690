/* SPDX-License-Identifier: Apache-2.0 */
/* A command that sets an entry field waits until every member supports the field (V12). */
#include "lib/trio.h"

#include "proto/entry_fields.h"
#include "raft/admission.h"
#include "raft/member_reports.h"
#include "raft/member_table.h"

enum { HINT = 14, HINT_FEATURE = 1 << 20, DNS_FEATURE = 1 << 21 };

/* Replaces the product's table: in this program, the hint and the DNS names are new fields. */
const struct entry_field entry_fields[32] = {
	[HINT] = { .feature = HINT_FEATURE },
	[ENTRY_DNS_NAMES] = { .feature = DNS_FEATURE },
};

TEST(a_command_needs_the_features_of_the_fields_that_it_sets)
{
	Pb__Entry entry = PB__ENTRY__INIT;
	const Pb__Command commands[] = {
		{ .kind_case = PB__COMMAND__KIND_ENTRY_CREATE, .entry_create = &(Pb__EntryCreate){ .entry = &entry } },
		{ .kind_case = PB__COMMAND__KIND_ENTRY_UPDATE, .entry_update = &(Pb__EntryUpdate){ .entry = &entry } },
		{ .kind_case = PB__COMMAND__KIND_TOKEN_CREATE, .token_create = &(Pb__TokenCreate){ .alias = &entry } },
	};

	CHECK_NUM(store_features() & (HINT_FEATURE | DNS_FEATURE), HINT_FEATURE | DNS_FEATURE);
	for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
		entry = (Pb__Entry)PB__ENTRY__INIT;
		entry.admin = true;
		CHECK_NUM(command_needs(&commands[i]), 0);
		entry.hint = "h";
		CHECK_NUM(command_needs(&commands[i]), HINT_FEATURE);
		entry.dns_names = &entry.hint;
		entry.n_dns_names = 1;
		CHECK_NUM(command_needs(&commands[i]), HINT_FEATURE | DNS_FEATURE);
	}
	CHECK_NUM(command_needs(&(Pb__Command){ .kind_case = PB__COMMAND__KIND_RESTORE }), HINT_FEATURE | DNS_FEATURE);
}

/* Makes the member's last report look like that of a version without the feature. */
static void withdraw_feature(struct replica *r, uint64_t member, uint64_t feature)
{
	struct member_report *report;

	pthread_mutex_lock(&r->lock);
	report = (struct member_report *)member_reports_get(r, member);
	if (report != NULL)
		report->features &= ~feature;
	for (size_t i = 0; i < r->members->n; i++)
		if (r->members->rows[i]->id == member)
			r->members->rows[i]->features &= ~feature;
	pthread_mutex_unlock(&r->lock);
}

TEST(v12_a_field_that_a_member_does_not_know_is_not_proposed)
{
	Pb__Entry entry = PB__ENTRY__INIT;
	const Pb__Command create = { .kind_case = PB__COMMAND__KIND_ENTRY_CREATE,
				     .entry_create = &(Pb__EntryCreate){ .entry = &entry } };
	struct err err = { 0 };
	struct trio trio;
	struct replica *r;

	make_trio(&trio);
	r = trio.nodes[0].replica;
	entry.hint = "h";
	CHECK_CODE(admission_check(r, &create, &err), CODE_OK);
	stop(&trio.nodes[2]);
	/* A report that was already in flight can restore the bit. */
	for (int64_t end_ms = clock_mono_ms() + WAIT_MS; admission_check(r, &create, &err) == CODE_OK;) {
		CHECK(clock_mono_ms() < end_ms);
		withdraw_feature(r, 3, HINT_FEATURE);
	}
	CHECK_NUM(err.code, CODE_UNAVAILABLE);
	CHECK(strstr(err.text, "member 'n3' (version " VERSION ") does not support this change") != NULL);
	entry.hint = "";
	entry.dns_names = &entry.hint;
	entry.n_dns_names = 1;
	CHECK_CODE(admission_check(r, &create, &err), CODE_OK);
	end_trio(&trio);
}
