/* SPDX-License-Identifier: Apache-2.0 */
/* What `run` and `validate` have in common. */
#include "cmd/run_flags.h"

void write_notes(const struct config_notes *notes)
{
	for (size_t i = 0; i < notes->n; i++)
		log_write(notes->items[i].level, notes->items[i].msg, notes->items[i].pairs);
}
