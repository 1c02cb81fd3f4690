/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLI_INTERRUPT_H
#define CLI_INTERRUPT_H

#include <stdbool.h>
#include <stdint.h>

/* Ctrl-C and SIGTERM, for commands that would leave something half done. All others just end. */

/* From now on the first one is only noted: the command looks, and cleans up. A second one ends it at once. */
void interrupt_defer(void);
bool interrupted(void);           /* from any thread */
void interrupt_sleep(int64_t ms); /* or until then */
void interrupt_deliver(void);     /* ends the process by the signal, if one was noted: so a shell's loop ends, too */

/* A file that goes when a signal ends the process. NULL: none any more. */
void interrupt_removes(const char *path);

/* A text for standard error if a signal terminates the process. NULL: none any more. */
void interrupt_prints(const char *text);

#endif
