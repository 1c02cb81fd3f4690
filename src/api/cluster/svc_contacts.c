/* SPDX-License-Identifier: Apache-2.0 */
#include "api/handlers/svc.h"

enum code cluster_agent_contacts(struct call *call, const void *request __attribute__((unused)),
				 void *reply __attribute__((unused)))
{
	return err_set(call->err, CODE_UNIMPLEMENTED, "this call is not implemented");
}
