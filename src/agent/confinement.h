/* SPDX-License-Identifier: Apache-2.0 */
#ifndef AGENT_CONFINEMENT_H
#define AGENT_CONFINEMENT_H

#include "config/config.h"

/* Confines the agent as far as its plugins allow, and logs what is left out. Call it before the first thread starts. */
void agent_confine(const struct config *config);

#endif
