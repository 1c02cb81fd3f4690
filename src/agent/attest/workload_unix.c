/* SPDX-License-Identifier: Apache-2.0 */
/* WorkloadAttestor "unix": the effective user and groups of a process, and its program. */
#include "agent/attest/names.h"
#include "agent/attest/workload.h"

#include "base/clock.h"
#include "base/offload.h"
#include "base/reason.h"
#include "ca/crypto.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { GROUP_BYTES = 64 }; /* memory for one group while its name is looked up */
enum { HASH_CHUNK = 64 << 10, HASH_JOB_MS = 20 };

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

struct id_kind {
	const char *id, *name; /* the first words of the selectors */
};

static void add_id(struct buf *selectors, struct id_kind kind, unsigned id, const char *name)
{
	texts_add(selectors, "unix:%s:%u", kind.id, id);
	if (name != NULL)
		texts_add(selectors, "unix:%s:%s", kind.name, name);
}

/* `gids` gets the effective group, and then the supplementary groups. */
static enum code read_ids(const struct workload *workload, unsigned *uid, struct buf *gids, struct err *err)
{
	OWN_BUF status = { 0 };
	char *uid_line, *gid_line, *groups;

	TRY(workload_read(workload, "status", &status, err));
	uid_line = line_of(buf_text(&status), "\nUid:");
	gid_line = line_of(buf_text(&status), "\nGid:");
	groups = line_of(buf_text(&status), "\nGroups:");
	if (uid_line == NULL || gid_line == NULL)
		return err_set(err, CODE_INTERNAL, "the process's status file in /proc has no Uid or Gid line");
	*uid = second_number(uid_line);
	buf_append(gids, &(unsigned){ second_number(gid_line) }, sizeof(unsigned));
	while (groups != NULL && groups[0] != '\0' && groups[0] != '\n') {
		if (isdigit((unsigned char)groups[0]))
			buf_append(gids, &(unsigned){ (unsigned)strtoul(groups, &groups, 10) }, sizeof(unsigned));
		else
			groups++;
	}
	return CODE_OK;
}

/* A failed lookup of a name leaves the other selectors valid: it sets `*missing`. */
static enum code add_ids(const struct workload *workload, struct buf *selectors, struct err *missing, struct err *err)
{
	static const struct id_kind user = { "uid", "user" }, group = { "gid", "group" };
	static const struct id_kind supplementary = { "supplementary_gid", "supplementary_group" };
	struct names_query groups = { .group = true, .everywhere = workload->wants_names };
	OWN_STRUCT(arena) arena = arena_new();
	const char *user_name = NULL, **group_names;
	OWN_BUF gids = { 0 };
	unsigned uid;

	TRY(read_ids(workload, &uid, &gids, err));
	groups.ids = (const unsigned *)(const void *)gids.data;
	groups.n = gids.len / sizeof *groups.ids;
	TRY(workload_reserve(workload, selectors->len + groups.n * GROUP_BYTES, err));
	group_names = arena_zalloc(arena, groups.n * sizeof *group_names);
	names_of_ids(&(struct names_query){ false, workload->wants_names, &uid, 1 }, arena, &user_name, missing);
	names_of_ids(&groups, arena, group_names, missing);
	TRY(workload_reserve(workload, selectors->len + groups.n * GROUP_BYTES, err));
	add_id(selectors, user, uid, user_name);
	for (size_t i = 0; i < groups.n; i++)
		add_id(selectors, i == 0 ? group : supplementary, groups.ids[i], group_names[i]);
	return CODE_OK;
}

/* --- the program --- */

/* The caller chooses the size of its executable, and perhaps its file system. So worker threads hash it in short jobs,
 * which take turns with the jobs of other callers. Each job opens the file again, which holds no descriptor in between
 * and fails once the process has exited. */
struct hashing {
	struct buf path;
	struct stat file; /* as the first job found it */
	int64_t limit, offset;
	EVP_MD_CTX *context;
	bool is_complete;
	int error; /* an errno; EFBIG: the file exceeds the limit */
};

static int check_file(struct hashing *h, int fd)
{
	struct stat now;

	if (fstat(fd, &now) != 0)
		return errno;
	if (h->offset == 0)
		h->file = now;
	if (now.st_dev != h->file.st_dev || now.st_ino != h->file.st_ino)
		return ESTALE; /* the process has executed another program */
	return now.st_size > h->limit ? EFBIG : 0;
}

static void hash_some(void *ctx)
{
	struct hashing *h = ctx;
	int64_t until_ms = clock_mono_ms() + HASH_JOB_MS;
	int fd = open(buf_text(&h->path), O_RDONLY | O_CLOEXEC);
	uint8_t *chunk;

	h->error = fd < 0 ? errno : check_file(h, fd);
	chunk = xmalloc(HASH_CHUNK);
	while (h->error == 0 && !h->is_complete) {
		ssize_t got = pread(fd, chunk, HASH_CHUNK, h->offset);

		h->error = got < 0 ? errno : got > h->limit - h->offset ? EFBIG : 0;
		h->is_complete = got == 0;
		if (got > 0) {
			EVP_DigestUpdate(h->context, chunk, (size_t)got);
			h->offset += got;
		}
		if (clock_mono_ms() >= until_ms)
			break;
	}
	free(chunk);
	if (fd >= 0)
		close(fd);
}

static void hashing_free(void *ctx)
{
	struct hashing *h = ctx;

	EVP_MD_CTX_free(h->context);
	buf_done(&h->path);
	free(h);
}

static enum code finish_digest(struct hashing *h, struct buf *selectors, struct err *err)
{
	uint8_t digest[EVP_MAX_MD_SIZE];
	OWN_BUF hex = { 0 };
	unsigned len = 0;

	if (h->error == EFBIG)
		return err_because(err, CODE_INTERNAL, REASON_TOO_LARGE,
				   "SHA256 digest: workload %s exceeds size limit (%" PRId64 ")", buf_text(&h->path),
				   h->limit);
	if (h->error != 0)
		return err_errno(err, CODE_INTERNAL, h->error, "SHA256 digest: read", buf_text(&h->path));
	EVP_DigestFinal_ex(h->context, digest, &len);
	buf_hex(&hex, digest, len);
	texts_add(selectors, "unix:sha256:%s", buf_text(&hex));
	return CODE_OK;
}

static enum code add_digest(const struct workload *workload, int64_t limit, struct buf *selectors, struct err *err)
{
	struct hashing *h = xcalloc(1, sizeof *h);
	enum code rc;

	workload_path(workload, "exe", &h->path);
	h->limit = limit == 0 ? INT64_MAX : limit;
	h->context = EVP_MD_CTX_new();
	EVP_DigestInit_ex(h->context, digest_md(DIGEST_SHA256), NULL);
	while (h->error == 0 && !h->is_complete)
		if (offload(hash_some, hashing_free, h) != CODE_OK)
			return err_set(err, CODE_CANCELLED, "context canceled");
	rc = finish_digest(h, selectors, err);
	hashing_free(h);
	return rc;
}

static enum code add_program(const struct unix_keys *keys, const struct workload *workload, struct buf *selectors,
			     struct err *err)
{
	OWN_BUF link = { 0 };
	OWN_BUF path = { 0 };
	ssize_t len;

	buf_reserve(&path, PATH_MAX);
	len = readlink(workload_path(workload, "exe", &link), (char *)path.data, PATH_MAX);
	if (len < 0)
		return err_errno(err, CODE_INTERNAL, errno, "path lookup: readlink", buf_text(&link));
	texts_add(selectors, "unix:path:%.*s", (int)len, (const char *)path.data);
	return keys->size_limit < 0 ? CODE_OK : add_digest(workload, keys->size_limit, selectors, err);
}

static enum code attest(const struct workload_attestor *attestor, const struct workload *workload,
			struct buf *selectors, struct err *err)
{
	const struct unix_keys *keys = attestor->keys;
	struct err missing;

	missing.code = CODE_OK;
	TRY(add_ids(workload, selectors, &missing, err));
	if (keys->discover_path == TRI_TRUE)
		TRY(add_program(keys, workload, selectors, err));
	return missing.code == CODE_OK ? CODE_OK : err_set(err, CODE_ABORTED, "%s", missing.text);
}

static enum code check(struct check *c, void *data, struct err *err __attribute__((unused)))
{
	const struct unix_keys *keys = data;

	workload_attestor_add(c, &(struct workload_attestor){ .name = "unix",
							      .keys = data,
							      .attest = attest,
							      .reads_programs = keys->discover_path == TRI_TRUE });
	return CODE_OK;
}

PLUGIN(workload_unix) = { .type = "WorkloadAttestor", .name = "unix", .keys = { .size = sizeof(struct unix_keys), .options = options }, .check = check };
