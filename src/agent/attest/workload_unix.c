/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestor "unix": the effective user and groups of a process, and its program. */
#include "agent/attest/names.h"
#include "agent/attest/workload.h"

#include "base/offload.h"
#include "ca/crypto.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

struct unix_keys {
	enum tri discover_path;
	int64_t size_limit;
};

static const struct option options[] = {
	OPT(BOOL, unix_keys, discover_path, "discover_workload_path", "false",
	    "Add the selectors `unix:path` and `unix:sha256`: the path and the SHA-256 digest of the workload's "
	    "executable"),
	OPT(INT, unix_keys, size_limit, "workload_size_limit", NULL,
	    "Maximum size in bytes of an executable to hash for `unix:sha256`. Attestation fails for a larger "
	    "executable. 0 (the default) means no limit; a negative value disables the selector"),
	END,
};

/* --- user and groups --- */

/* The process chooses its name, which stands before these; but the kernel escapes a line's end in it. */
static char *line_of(const char *status, const char *label)
{
	char *at = strstr(status, label);

	return at == NULL ? NULL : at + strlen(label);
}

static unsigned second_number(char *line)
{
	strtoul(line, &line, 10);
	return (unsigned)strtoul(line, NULL, 10);
}

static void add_id(const struct workload *workload, struct buf *selectors, const char *prefix, bool group, unsigned id)
{
	const char *name = name_of_id(group, id, workload->wants_names);

	texts_add(selectors, "unix:%s%s:%u", prefix, group ? "gid" : "uid", id);
	if (name != NULL)
		texts_add(selectors, "unix:%s%s:%s", prefix, group ? "group" : "user", name);
}

static enum code add_ids(const struct workload *workload, struct buf *selectors, struct err *err)
{
	OWN_BUF status = { 0 };
	char *uids, *gids, *groups;

	TRY(workload_read(workload, "status", &status, err));
	uids = line_of(buf_text(&status), "\nUid:");
	gids = line_of(buf_text(&status), "\nGid:");
	groups = line_of(buf_text(&status), "\nGroups:");
	if (uids == NULL || gids == NULL)
		return err_set(err, CODE_INTERNAL, "the process's status file in /proc has no Uid or Gid line");
	add_id(workload, selectors, "", false, second_number(uids));
	add_id(workload, selectors, "", true, second_number(gids));
	while (groups != NULL && strspn(groups + strspn(groups, " \t"), "0123456789") > 0)
		add_id(workload, selectors, "supplementary_", true, (unsigned)strtoul(groups, &groups, 10));
	return CODE_OK;
}

/* --- the program --- */

struct hashing {
	struct buf path;
	int64_t limit;
	enum code code;
	struct err err;
	uint8_t digest[32], piece[64 << 10];
};

/* Beside the loop: the caller may have chosen its file system, too. */
static void hash(void *ctx)
{
	struct hashing *h = ctx;
	int fd = open(buf_text(&h->path), O_RDONLY | O_CLOEXEC);
	EVP_MD_CTX *context = EVP_MD_CTX_new();
	ssize_t got = -1;
	int64_t len = 0;

	EVP_DigestInit_ex(context, digest_md(DIGEST_SHA256), NULL);
	while (fd >= 0 && len <= h->limit && (got = read(fd, h->piece, sizeof h->piece)) > 0) {
		EVP_DigestUpdate(context, h->piece, (size_t)got);
		len += got;
	}
	if (got < 0)
		h->code = err_errno(&h->err, CODE_INTERNAL, errno, "SHA256 digest: read", buf_text(&h->path));
	else if (len > h->limit)
		h->code = err_set(&h->err, CODE_INTERNAL, "SHA256 digest: workload %s exceeds size limit (%" PRId64 ")", buf_text(&h->path), h->limit);
	EVP_DigestFinal_ex(context, h->digest, NULL);
	EVP_MD_CTX_free(context);
	if (fd >= 0)
		close(fd);
}

static void hashing_free(void *ctx)
{
	buf_done(&((struct hashing *)ctx)->path);
	free(ctx);
}

static enum code add_digest(const struct workload *workload, int64_t limit, struct buf *selectors, struct err *err)
{
	struct hashing *h = xcalloc(1, sizeof *h);
	OWN_BUF hex = { 0 };
	enum code rc;

	workload_path(workload, "exe", &h->path);
	h->limit = limit == 0 ? INT64_MAX : limit;
	TRY(offload(hash, hashing_free, h));
	buf_hex(&hex, h->digest, sizeof h->digest);
	texts_add(selectors, "unix:sha256:%s", buf_text(&hex));
	*err = h->err;
	rc = h->code;
	hashing_free(h);
	return rc;
}

static enum code attest(const struct workload_attestor *attestor, const struct workload *workload, struct buf *selectors, struct err *err)
{
	const struct unix_keys *keys = attestor->keys;
	OWN_BUF link = { 0 };
	OWN_BUF path = { 0 };
	ssize_t len;

	TRY(add_ids(workload, selectors, err));
	if (keys->discover_path != TRI_TRUE)
		return CODE_OK;
	buf_reserve(&path, PATH_MAX);
	len = readlink(workload_path(workload, "exe", &link), (char *)path.data, PATH_MAX);
	if (len < 0)
		return err_errno(err, CODE_INTERNAL, errno, "path lookup: readlink", buf_text(&link));
	texts_add(selectors, "unix:path:%.*s", (int)len, (const char *)path.data);
	return keys->size_limit < 0 ? CODE_OK : add_digest(workload, keys->size_limit, selectors, err);
}

static enum code check(struct check *c, void *data, struct err *err __attribute__((unused)))
{
	workload_attestor_add(c, &(struct workload_attestor){ .name = "unix", .keys = data, .attest = attest });
	return CODE_OK;
}

PLUGIN(workload_unix) = { .type = "WorkloadAttestor", .name = "unix", .keys = { .size = sizeof(struct unix_keys), .options = options }, .check = check };
