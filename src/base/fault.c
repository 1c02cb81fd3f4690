/* SPDX-License-Identifier: Apache-2.0 */
/* Fault points. One can be armed at a time. */
#include "base/fault.h"

#include "base/log.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static _Atomic bool armed;
static char point[64]; /* written before `armed` is set */
static bool kills;
static _Atomic unsigned passes_left; /* 1: the next pass fails */
static _Atomic bool fired;

static void arm(const char *name, unsigned nth, bool kill_there)
{
	atomic_store(&armed, false);
	snprintf(point, sizeof point, "%s", name);
	kills = kill_there;
	atomic_store(&fired, false);
	atomic_store(&passes_left, nth);
	atomic_store(&armed, nth > 0);
}

bool fault_at(const char *name)
{
	if (!atomic_load_explicit(&armed, memory_order_acquire))
		return false;
	if (name == NULL || strcmp(name, point) != 0)
		return false;
	if (atomic_fetch_sub(&passes_left, 1) != 1)
		return false; /* before it, or (wrapped) after it */
	atomic_store(&fired, true);
	if (kills)
		kill(getpid(), SIGKILL);
	return true;
}

void fault_arm(const char *name, unsigned nth)
{
	arm(name, nth, false);
}

void fault_disarm(void)
{
	atomic_store(&armed, false);
}

bool fault_fired(void)
{
	return atomic_load(&fired);
}

/* --- numbers --- */

enum { NUMBERS_MAX = 8 };
static struct {
	char name[64];
	_Atomic long value;
} numbers[NUMBERS_MAX];
static _Atomic unsigned n_numbers;

long fault_number(const char *name, long usual)
{
	for (unsigned i = atomic_load(&n_numbers); i > 0; i--)
		if (strcmp(numbers[i - 1].name, name) == 0)
			return numbers[i - 1].value;
	return usual;
}

void fault_number_set(const char *name, long value)
{
	unsigned n = atomic_load(&n_numbers);

	for (unsigned i = 0; i < n; i++) {
		if (strcmp(numbers[i].name, name) == 0) {
			numbers[i].value = value;
			return;
		}
	}
	if (n == NUMBERS_MAX)
		abort();
	snprintf(numbers[n].name, sizeof numbers[n].name, "%s", name);
	numbers[n].value = value;
	atomic_store(&n_numbers, n + 1);
}

/* --- the environment --- */

#define SET_VARIABLE "TREFOIL_SET"
#define FAULT_VARIABLE "TREFOIL_FAULT"

static bool allowed;

/* A test that silently injects nothing would prove nothing. */
static _Noreturn void exit_malformed(const char *variable, const char *expected)
{
	fprintf(stderr, "%s=%s: expected %s\n", variable, getenv(variable), expected);
	_exit(2);
}

static void set_numbers(const char *text)
{
	char name[64];
	long value;

	for (int used = 0; *text != '\0'; text += used + (text[used] == ',')) {
		if (sscanf(text, "%63[^=]=%ld%n", name, &value, &used) != 2 || strchr(",", text[used]) == NULL)
			exit_malformed(SET_VARIABLE, "name=number,...");
		fault_number_set(name, value);
	}
}

static void arm_point(const char *text)
{
	char name[64];
	unsigned nth;
	int used = 0;

	if (sscanf(text, "%63[^:]:%u%n", name, &nth, &used) != 2 || nth == 0 ||
	    (text[used] != '\0' && strcmp(text + used, ":kill") != 0))
		exit_malformed(FAULT_VARIABLE, "point:n or point:n:kill");
	arm(name, nth, text[used] != '\0');
}

void fault_allow(void)
{
	const char *numbers_text = getenv(SET_VARIABLE), *point_text = getenv(FAULT_VARIABLE);

	allowed = true;
	if (numbers_text != NULL)
		set_numbers(numbers_text);
	if (point_text != NULL)
		arm_point(point_text);
}

bool fault_is_allowed(void)
{
	return allowed;
}

void fault_log(void)
{
	const char *numbers_text = getenv(SET_VARIABLE), *point_text = getenv(FAULT_VARIABLE);

	if (allowed)
		log_warn("Fault injection is enabled; never use " FAULT_FLAG " in production",
			 KV("limits", numbers_text), KV("fault", point_text));
	else if (numbers_text != NULL || point_text != NULL)
		log_warn("Ignoring " SET_VARIABLE " and " FAULT_VARIABLE "; they are for tests and need " FAULT_FLAG);
}
