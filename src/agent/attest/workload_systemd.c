/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestor "systemd": the unit of a process and its file, as the system's manager tells them. */
#include "agent/attest/dbus.h"
#include "agent/attest/workload.h"

#include "base/clock.h"

#define SYSTEMD "org.freedesktop.systemd1"
enum { ANSWER_MS = 10 * 1000, ANSWERS_MAX = 1 << 20 };

static enum code add_property(struct dbus *bus, const char *unit, const char *property, const char *kind, struct buf *selectors, struct err *err)
{
	const struct dbus_call get = { SYSTEMD, unit, "org.freedesktop.DBus.Properties", "Get", "ss", .texts = { SYSTEMD ".Unit", property } };
	OWN_BUF value = { 0 };

	if (dbus_call(bus, &get, &value, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "error getting value for %s", property);
	texts_add(selectors, "systemd:%s:%s", kind, buf_text(&value));
	return CODE_OK;
}

static enum code attest(const struct workload_attestor *attestor, const struct workload *workload, struct buf *selectors, struct err *err)
{
	struct task_conn_options to = { .pool = workload->pool, .semaphore = attestor->self, .max = ANSWERS_MAX };
	const struct dbus_call find = { SYSTEMD, "/org/freedesktop/systemd1", SYSTEMD ".Manager", "GetUnitByPID", "u", (uint32_t)workload->pid };
	OWN_DBUS bus = { 0 };
	OWN_BUF unit = { 0 };

	if (workload->pid <= 0) /* to systemd 0 means the one who asks */
		return err_set(err, CODE_INVALID_ARGUMENT, "invalid process ID %d", (int)workload->pid);
	to.deadline_ms = clock_mono_ms() + ANSWER_MS;
	if (dbus_open(to, &bus, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "failed to open dbus connection");
	if (dbus_call(&bus, &find, &unit, err) != CODE_OK)
		return err_wrap(err, CODE_INTERNAL, "failed to get unit by pid %d", (int)workload->pid);
	TRY(add_property(&bus, buf_text(&unit), "Id", "id", selectors, err));
	return add_property(&bus, buf_text(&unit), "FragmentPath", "fragment_path", selectors, err);
}

static enum code check(struct check *c, void *data __attribute__((unused)), struct err *err __attribute__((unused)))
{
	workload_attestor_add(c, &(struct workload_attestor){ .name = "systemd",
							      .attest = attest,
							      .probe = attest,
							      .self = task_conn_semaphore(c->arena) });
	return CODE_OK;
}

PLUGIN(workload_systemd) = { .type = "WorkloadAttestor", .name = "systemd", .check = check };
