/* SPDX-License-Identifier: Apache-2.0 */
#include "ca/new_pair.h"

#include "base/arena.h"
#include "base/offload.h"

#include <stdlib.h>

struct order {
	enum key_type type;
	EVP_PKEY *pair;
	enum code code;
	struct err err;
};

static void make(void *ctx)
{
	struct order *order = ctx;

	order->code = key_generate_cancellable(order->type, offload_abandoned, &order->pair, &order->err);
}

static void order_free(void *ctx)
{
	struct order *order = ctx;

	EVP_PKEY_free(order->pair);
	free(order);
}

enum code new_pair(enum key_type type, EVP_PKEY **out, struct err *err)
{
	struct order *order = xcalloc(1, sizeof *order);
	enum code rc;

	order->type = type;
	if (offload(make, order_free, order) != CODE_OK)
		return err_set(err, CODE_CANCELLED, "cannot generate a key: the server is shutting down");
	rc = order->code;
	if (rc == CODE_OK)
		*out = TAKE(order->pair);
	else if (err != NULL)
		*err = order->err;
	order_free(order);
	return rc;
}
