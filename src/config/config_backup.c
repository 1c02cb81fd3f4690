/* SPDX-License-Identifier: Apache-2.0 */
/* backup "NAME" {}: the schedule, retention, encryption and destination of backups. The preflight checks the recipients
 * and the directory. */
#include "config/backup.h"

#include "base/fault.h"
#include "base/metric.h"
#include "base/span_text.h"
#include "base/url.h"
#include "config/config_raw.h"

#include <string.h>

enum { INTERVAL_MIN_S = 60, NAME_MAX_LEN = 63, RECIPIENTS_MAX = 256, KEEP_DAILY_MAX = 36500 };

struct raw_backup_s3 {
	bool there;
	struct config_backup_s3 keys;
};

struct raw_backup {
	bool there;
	const char *label;
	const char *interval, *directory;
	int64_t keep, keep_daily;
	struct strings recipients;
	enum tri encrypt, include_keys;
	struct raw_backup_s3 s3;
};

static const struct option s3_options[] = {
	OPT(STRING, raw_backup_s3, keys.region, "region", NULL, "AWS region of the bucket. Required"),
	OPT(STRING, raw_backup_s3, keys.bucket, "bucket", NULL, "Name of the bucket. Required"),
	OPT(STRING, raw_backup_s3, keys.prefix, "prefix", NULL, "Folder in the bucket, such as `prod/`"),
	OPT(STRING, raw_backup_s3, keys.endpoint, "endpoint", NULL,
	    "URL of an S3-compatible service to use instead of AWS, without the bucket's name. Requests use path-style "
	    "addresses"),
	OPT(STRING, raw_backup_s3, keys.access_key_id, "access_key_id", NULL,
	    "AWS access key ID. Default: the credentials from the environment or the instance metadata"),
	OPT(STRING, raw_backup_s3, keys.secret_access_key, "secret_access_key", NULL,
	    "AWS secret access key for `access_key_id`"),
	END,
};
static const struct section section_backup_s3 = { "backup s3", 0, sizeof(struct raw_backup_s3), s3_options, true };

static const struct option options[] = {
	OPT(STRING, raw_backup, interval, "interval", "1h",
	    "Time between backups, at least `1m`. A node also takes a backup whenever a CA is prepared"),
	OPT(LIMIT, raw_backup, keep, "keep", "24", "Number of this node's newest backups to keep. 0 keeps all"),
	OPT(LIMIT, raw_backup, keep_daily, "keep_daily", "14",
	    "Number of days (UTC) whose last backup is also kept. 0 keeps no daily backups"),
	OPT(STRINGS, raw_backup, recipients, "recipients", NULL,
	    "age public keys (`age1...`). Each matching private key can decrypt the backups. Required unless `encrypt` "
	    "is false"),
	OPT(BOOL, raw_backup, encrypt, "encrypt", "true",
	    "Encrypt the backups. Unencrypted backups cannot include the keys"),
	OPT(BOOL, raw_backup, include_keys, "include_keys", NULL,
	    "Include this node's private CA keys and JWT keys. Default: the value of `encrypt`"),
	OPT(STRING, raw_backup, directory, "directory", NULL,
	    "Directory to write the backups to. Set either this key or the block `s3`"),
	BLOCK(BLOCK, raw_backup, s3, "s3", &section_backup_s3, "S3 bucket to write the backups to"),
	END,
};
const struct section section_backup = { "backup", 0, sizeof(struct raw_backup), options };

#define INVALID(err, ...) err_set((err), CODE_INVALID_ARGUMENT, __VA_ARGS__)
#define LETTERS_AND_DIGITS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

static bool consists_of(const char *text, const char *characters)
{
	return text[0] != '\0' && text[strspn(text, characters)] == '\0';
}

static enum code check_schedule(struct check *c, const struct raw_backup *raw, struct config_backup *out,
				struct err *err)
{
	TRY(read_seconds("interval", raw->interval, &out->interval_s, err));
	if (out->interval_s < fault_number("backup.interval_min_s", INTERVAL_MIN_S))
		return INVALID(err, "interval must be at least 1m, got %s", go_quoted(c->arena, raw->interval));
	if (raw->keep < 0 || raw->keep_daily < 0)
		return INVALID(err, "keep and keep_daily must not be negative");
	out->keep = raw->keep;
	/* OPTION_LIMIT distinguishes an explicit 0 from a missing key. */
	out->keep_daily = raw->keep_daily == INT64_MAX ? 0 : raw->keep_daily;
	if (out->keep_daily > KEEP_DAILY_MAX)
		out->keep_daily = KEEP_DAILY_MAX;
	return CODE_OK;
}

static enum code check_encryption(const struct raw_backup *raw, struct config_backup *out, struct err *err)
{
	bool encrypt = raw->encrypt != TRI_FALSE;

	if (encrypt && raw->recipients.n == 0)
		return INVALID(err, "recipients must list at least one age public key; create one with `" NAME
				    " snapshot keygen FILE`");
	if (raw->recipients.n > RECIPIENTS_MAX)
		return INVALID(err, "recipients lists %zu keys; the limit is %d", raw->recipients.n, RECIPIENTS_MAX);
	if (!encrypt && raw->recipients.n > 0)
		return INVALID(err, "recipients cannot be combined with encrypt = false; remove one of them");
	if (!encrypt && raw->include_keys == TRI_TRUE)
		return INVALID(err,
			       "include_keys cannot be combined with encrypt = false, because anyone who reads the "
			       "backup could issue SVIDs; set recipients instead of encrypt = false");
	out->recipients = raw->recipients;
	out->include_keys = encrypt && raw->include_keys != TRI_FALSE;
	return CODE_OK;
}

/* "/prod//eu" becomes "prod/eu/". */
static enum code clean_prefix(struct check *c, const char *given, const char **out, struct err *err)
{
	char *rest = arena_strdup(c->arena, given != NULL ? given : "");
	OWN_BUF prefix = { 0 };

	for (const char *part = strsep(&rest, "/"); part != NULL; part = strsep(&rest, "/")) {
		if (strcmp(part, ".") == 0 || strcmp(part, "..") == 0)
			return INVALID(err, "s3.prefix must not contain the folder \".\" or \"..\"");
		if (part[0] != '\0')
			buf_printf(&prefix, "%s/", part);
	}
	*out = arena_strdup(c->arena, buf_text(&prefix));
	return CODE_OK;
}

static enum code check_s3(struct check *c, const struct config_backup_s3 *raw, struct config_backup *out,
			  struct err *err)
{
	struct config_backup_s3 *s3 = arena_memdup(c->arena, raw, sizeof *raw);
	const char **optional[] = { &s3->endpoint, &s3->access_key_id, &s3->secret_access_key };

	for (size_t i = 0; i < sizeof optional / sizeof optional[0]; i++)
		if (*optional[i] != NULL && **optional[i] == '\0')
			*optional[i] = NULL;
	if (s3->region == NULL || !consists_of(s3->region, LETTERS_AND_DIGITS "-_"))
		return INVALID(err, "s3.region must be the bucket's region, such as \"us-east-1\"");
	if (s3->bucket == NULL || !consists_of(s3->bucket, LETTERS_AND_DIGITS "-_."))
		return INVALID(err, "s3.bucket must be the name of a bucket, without s3:// and without a folder; put "
				    "the folder into s3.prefix");
	if ((s3->access_key_id == NULL) != (s3->secret_access_key == NULL))
		return INVALID(err, "s3.access_key_id and s3.secret_access_key must be set together");
	if (s3->endpoint != NULL && !url_is_endpoint(s3->endpoint))
		return INVALID(err, "s3.endpoint must be an http or https URL with a host, and without credentials or "
				    "a query");
	TRY(clean_prefix(c, raw->prefix, &s3->prefix, err));
	out->s3 = s3;
	return CODE_OK;
}

static enum code check_destination(struct check *c, const struct raw_backup *raw, struct config_backup *out,
				   struct err *err)
{
	bool has_directory = raw->directory != NULL && raw->directory[0] != '\0';

	if (has_directory == raw->s3.there)
		return INVALID(err, has_directory ? "set either directory or s3 {}; for both, use two backup blocks"
						  : "set either directory or s3 {}");
	if (!has_directory)
		return check_s3(c, &raw->s3.keys, out, err);
	if (strstr(raw->directory, "://") != NULL)
		return INVALID(err, "directory must be a path and not a URL; for a bucket, use the block s3 {}");
	return absolute_path(c->arena, raw->directory, &out->directory, err);
}

static enum code check_backup(struct check *c, const struct raw_backup *raw, struct config_backup *out, struct err *err)
{
	if (!consists_of(raw->label, LETTERS_AND_DIGITS "-_") || strlen(raw->label) > NAME_MAX_LEN)
		return INVALID(err, "the name must have 1 to %d letters, digits, '-' or '_'", NAME_MAX_LEN);
	out->name = raw->label;
	TRY(check_schedule(c, raw, out, err));
	TRY(check_encryption(raw, out, err));
	return check_destination(c, raw, out, err);
}

static bool same_destination(const struct config_backup *a, const struct config_backup *b)
{
	if (a->s3 == NULL || b->s3 == NULL)
		return same_text(a->directory, b->directory);
	return same_text(a->s3->endpoint, b->s3->endpoint) && same_text(a->s3->bucket, b->s3->bucket) &&
	       same_text(a->s3->prefix, b->s3->prefix);
}

static bool same_metric_label(const char *a, const char *b)
{
	OWN_BUF label_a = { 0 }, label_b = { 0 };

	metric_put_clean(&label_a, a);
	metric_put_clean(&label_b, b);
	return strcmp(buf_text(&label_a), buf_text(&label_b)) == 0;
}

static enum code check_distinct(const struct config_backup *backups, size_t n, struct err *err)
{
	for (size_t i = 0; i < n; i++)
		for (size_t k = 0; k < i; k++) {
			if (strcmp(backups[i].name, backups[k].name) == 0)
				return INVALID(err, "backup \"%s\" is configured twice; give each block a unique name",
					       backups[i].name);
			if (same_metric_label(backups[i].name, backups[k].name))
				return INVALID(
					err,
					"backup \"%s\" and backup \"%s\" would share their metrics, in which '-' "
					"becomes '_'; rename one of them",
					backups[k].name, backups[i].name);
			if (same_destination(&backups[i], &backups[k]))
				return INVALID(
					err,
					"backup \"%s\" and backup \"%s\" have the same destination, so each would "
					"delete the other's files; use different directories or prefixes",
					backups[k].name, backups[i].name);
		}
	return CODE_OK;
}

enum code check_backups(struct check *c, struct err *err)
{
	const struct raw_backup *raw = c->raw->backups.items;
	size_t n = c->raw->backups.n;
	struct config_backup *backups = arena_zalloc(c->arena, n * sizeof *backups);

	for (size_t i = 0; i < n; i++)
		if (check_backup(c, &raw[i], &backups[i], err) != CODE_OK)
			return err_wrap(err, CODE_INVALID_ARGUMENT, "backup %s", go_quoted(c->arena, raw[i].label));
	TRY(check_distinct(backups, n, err));
	c->out->backups = backups;
	c->out->n_backups = n;
	return CODE_OK;
}

enum code config_backup_find(const struct config *config, const char *name, const struct config_backup **out,
			     struct err *err)
{
	OWN_BUF names = { 0 };

	if (config->n_backups == 0)
		return err_set(err, CODE_FAILED_PRECONDITION,
			       "the server's configuration has no backup block; turn on backups with `" NAME
			       " snapshot schedule` (docs/operate/backup-restore.md)");
	for (size_t i = 0; i < config->n_backups; i++) {
		*out = &config->backups[i];
		if (name[0] == '\0' ? config->n_backups == 1 : strcmp((*out)->name, name) == 0)
			return CODE_OK;
		buf_printf(&names, "%s%s", i == 0 ? "" : ", ", (*out)->name);
	}
	if (name[0] == '\0')
		return INVALID(err, "the configuration has several backup blocks; choose one with -name: %s",
			       buf_text(&names));
	return err_set(err, CODE_NOT_FOUND, "the configuration has no backup block named \"%.64s\"; the names are: %s",
		       name, buf_text(&names));
}
