/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CMD_MIGRATE_ENTRY_YAML_H
#define CMD_MIGRATE_ENTRY_YAML_H

#include "base/err.h"
#include "types.pb-c.h"

/* Prints one YAML document for `apply`: a ClusterStaticEntry, or SPIRE's format if the resource lacks a field. */
enum code entry_yaml_print(const Pb__Entry *entry, const char *name, struct err *err);

#endif
