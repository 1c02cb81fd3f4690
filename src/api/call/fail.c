/* SPDX-License-Identifier: Apache-2.0 */
/* The lines of the log about what failed, in the words of SPIRE's handlers (spire-operation.md 7). */
#include "api/call/call.h"

#include "base/gotext.h"
#include "base/reason.h"
#include "base/task.h"

#include <ctype.h>
#include <string.h>

void call_log_failure(struct call *call, enum code code, const char *msg, const char *inner)
{
	/* A client that has left is no error of ours, nor is one that asks whether there is a cluster. */
	enum log_level level = task_cancelled() || call->err->reason == REASON_NO_CLUSTER ? LOG_DEBUG : LOG_ERROR;
	char *text;

	if (!log_enabled(level))
		return;
	if (code == CODE_INVALID_ARGUMENT) {
		text = arena_printf(call->arena, "Invalid argument: %s", msg);
	} else {
		text = arena_strdup(call->arena, msg);
		text[0] = (char)toupper((unsigned char)text[0]);
	}
	CALL_LOG(call, level, text, KV("error", code == CODE_NOT_FOUND ? NULL : inner));
}

void call_log_err(struct call *call, const struct err *err)
{
	size_t len = strlen(err->text);

	if (err->msg_len > 0 && err->msg_len + 2 <= len)
		call_log_failure(call, err->code, arena_strndup(call->arena, err->text, err->msg_len),
				 err->text + err->msg_len + 2);
	else
		call_log_failure(call, err->code, err->text, NULL);
}

enum code call_failed(struct call *call, enum code rc, const char *msg)
{
	switch (rc) {
	case CODE_UNAVAILABLE:
	case CODE_DEADLINE_EXCEEDED:
	case CODE_CANCELLED:
	case CODE_RESOURCE_EXHAUSTED:
	case CODE_PERMISSION_DENIED: /* the right to do it was taken meanwhile */
		return err_wrap(call->err, rc, "%s", msg);
	default:
		return err_wrap(call->err, CODE_INTERNAL, "%s", msg);
	}
}

enum code call_bad_token(struct call *call, const char *msg, const char *token)
{
	err_set(call->err, CODE_INTERNAL, "could not parse token '%s'", token);
	call_log_failure(call, CODE_INTERNAL, msg, go_status_text(call->arena, CODE_INVALID_ARGUMENT, call->err->text));
	call->logged = true;
	return err_wrap(call->err, CODE_INTERNAL, "%s", msg);
}
