/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/health.h"

#include "cli/print.h"

#include "health.pb-c.h"

#include <stdio.h>

static enum code check(struct cli *cli, const struct health_options *o, const struct health_subject *subject, struct err *err)
{
	Pb__HealthCheckRequest request = PB__HEALTH_CHECK_REQUEST__INIT;
	const ProtobufCEnumValue *name;
	Pb__HealthCheckResponse *reply;
	enum code rc;

	if (o->verbose && !cli_json(cli))
		printf("Checking %s health...\n", subject->name);
	rc = subject->call(cli, RPC(Check, &request, &reply), err);
	if (rc != CODE_OK) {
		if (o->verbose)
			show_error("Failed to check health: ", err->text);
		return err_set(err, CODE_UNAVAILABLE, "unable to determine health");
	}
	name = protobuf_c_enum_descriptor_get_value(&pb__health_check_response__serving_status__descriptor,
						    (int)reply->status);
	if (reply->status != PB__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING)
		return err_set(err, CODE_UNAVAILABLE, "%s returned status \"%s\"", subject->name,
			       name != NULL ? name->name : "unknown");
	return CODE_OK;
}

enum code health_report(struct cli *cli, const struct health_options *options, const struct health_subject *subject, struct err *err)
{
	enum code rc = check(cli, options, subject, err);

	if (cli_json(cli))
		print_object(stdout, J_BOOL("healthy", rc == CODE_OK));
	else if (rc == CODE_OK)
		printf("%s is healthy.\n", subject->capital);
	return rc;
}

const struct health_subject health_server = { "server", "Server", cli_call };
