/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_BATCH_MESSAGE_H
#define CMD_BATCH_MESSAGE_H

#include "cli/cli.h"
#include "proto/field.h"
#include "proto/pb.h"
#include "types.pb-c.h"

/* Each of SPIRE's batch requests has its items in field 1, and each response has results that begin with a status. */

static inline void *batch_request(const ProtobufCMessageDescriptor *type, const void **items, size_t n,
				  struct arena *arena)
{
	void *request = pb_new(type, arena);

	*(const void ***)field_value(request, &type->fields[0]) = items;
	*field_count(request, &type->fields[0]) = n;
	return request;
}

static inline const Pb__Status *batch_status(const ProtobufCMessage *reply, size_t i) /* NULL: there is none */
{
	size_t n;
	ProtobufCMessage **results = field_items(reply, &reply->descriptor->fields[0], &n);

	return i < n ? *(Pb__Status **)field_value(results[i], &results[i]->descriptor->fields[0]) : NULL;
}

/* Whether this result makes the command fail. With JSON output, SPIRE's commands exit with 0 whatever the results. */
static inline bool batch_has_failed(const struct cli *cli, const Pb__Status *status)
{
	return (status == NULL || status->code != CODE_OK) && !(cli_json(cli) && flags_are_spires());
}

/* For a batch of one item: prints the reply if the output is JSON, and returns the verdict. */
static inline enum code batch_finish_one(struct cli *cli, const ProtobufCMessage *reply, struct err *err)
{
	const Pb__Status *status = batch_status(reply, 0);

	if (cli_json(cli))
		TRY(cli_print_json(reply, err));
	if (!batch_has_failed(cli, status))
		return CODE_OK;
	return err_set(err, CODE_UNKNOWN, "%s",
		       status != NULL ? status->message : "the server's response contains no result");
}

#endif
