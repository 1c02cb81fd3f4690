/* SPDX-License-Identifier: Apache-2.0 */
/* The block log_file_rotation {} of the server and the agent. */
#include "config/config_raw.h"

static const struct option rotation_options[] = {
	OPT(LIMIT, raw_log_rotation, max_size_mb, "max_size_mb", "100",
	    "Size in MiB at which the file is rotated. With 0, only `SIGUSR2` rotates it"),
	OPT(LIMIT, raw_log_rotation, max_files, "max_files", "7", "Number of rotated files to keep. 0 keeps all"),
	OPT(INT, raw_log_rotation, max_age_days, "max_age_days", "0",
	    "At each rotation, also delete rotated files that are this many days old. 0 sets no limit"),
	END,
};
const struct section section_log_rotation = { "log_file_rotation", 1, sizeof(struct raw_log_rotation),
					      rotation_options };

enum code check_log_rotation(struct check *c, const struct raw_log_rotation *raw, struct err *err)
{
	const char *negative = raw->max_size_mb < 0 ? "max_size_mb" : raw->max_files < 0 ? "max_files" : "max_age_days";

	if (!raw->there)
		return CODE_OK;
	if (c->out->log.file == NULL)
		return err_set(err, CODE_INVALID_ARGUMENT,
			       "log_file_rotation requires log_file; set log_file, or remove the block");
	if (raw->max_size_mb < 0 || raw->max_files < 0 || raw->max_age_days < 0)
		return err_set(err, CODE_INVALID_ARGUMENT, "log_file_rotation.%s must not be negative; 0 sets no limit",
			       negative);
	c->out->log.rotation = (struct log_rotation){
		.enabled = true,
		.max_bytes = raw->max_size_mb > INT32_MAX ? 0 : (uint64_t)raw->max_size_mb << 20,
		.max_files = raw->max_files,
		.max_age_days = raw->max_age_days,
	};
	return CODE_OK;
}
