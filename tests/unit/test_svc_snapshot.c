/* SPDX-License-Identifier: Apache-2.0 */
/* Cluster.SnapshotSave and SnapshotRestore: a file on its way in pieces, and what a hostile or broken client may send
 * (V20). */
#include "cluster.pb-c.h"
#include "entry.pb-c.h"
#include "lib/harness.h"
#include "lib/test.h"
#include "store/snapshot.h"
#include "store/store.h"

#include <dirent.h>
#include <stdlib.h>
#include <unistd.h>

static struct err err;

static void create(struct harness *h, const char *id)
{
	Pb__Entry entry = PB__ENTRY__INIT;
	Pb__SPIFFEID spiffe = PB__SPIFFEID__INIT, parent = PB__SPIFFEID__INIT;
	Pb__Selector selector = PB__SELECTOR__INIT, *selectors[] = { &selector };
	Pb__EntryCreate in = PB__ENTRY_CREATE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	spiffe.trust_domain = parent.trust_domain = "example.org";
	spiffe.path = arena_printf(h->arena, "/%s", id);
	parent.path = "/parent";
	selector.type = "unix";
	selector.value = "uid:0";
	entry.id = id;
	entry.spiffe_id = &spiffe;
	entry.parent_id = &parent;
	entry.n_selectors = 1;
	entry.selectors = selectors;
	in.entry = &entry;
	command.kind_case = PB__COMMAND__KIND_ENTRY_CREATE;
	command.entry_create = &in;
	CHECK_NUM(harness_propose(h, &command)->code, CODE_OK);
}

static int count(struct harness *h)
{
	Pb__CountEntriesRequest request = PB__COUNT_ENTRIES_REQUEST__INIT;
	void *reply;

	CHECK_CODE(harness_call(h, harness_local(), "Entry.CountEntries", &request, &reply, &err), CODE_OK);
	return ((Pb__CountEntriesResponse *)reply)->count;
}

/* The file's bytes, as a client gets them. */
static uint8_t *save(struct harness *h, size_t *len)
{
	Pb__SnapshotSaveRequest request = PB__SNAPSHOT_SAVE_REQUEST__INIT;
	void *requests[] = { &request };
	struct harness_replies replies;
	uint8_t *bytes;
	size_t at = 0;

	CHECK_CODE(harness_stream(h, harness_local(), "Cluster.SnapshotSave", requests, 1, &replies, &err), CODE_OK);
	CHECK(replies.n > 0);
	*len = ((Pb__SnapshotPiece *)replies.items[0])->length;
	bytes = arena_alloc(h->arena, *len + 1);
	for (size_t i = 0; i < replies.n; i++) {
		const Pb__SnapshotPiece *piece = replies.items[i];

		CHECK(at + piece->data.len <= *len);
		memcpy(bytes + at, piece->data.data, piece->data.len);
		at += piece->data.len;
	}
	CHECK_NUM(at, *len);
	return bytes;
}

static enum code restore(struct harness *h, const uint8_t *bytes, size_t len, uint64_t said, Pb__SnapshotRestored **out)
{
	enum { PIECE = 100 };
	size_t n = (len + PIECE - 1) / PIECE;
	Pb__SnapshotPiece *pieces = arena_alloc(h->arena, (n + 1) * sizeof *pieces);
	void **requests = arena_alloc(h->arena, (n + 1) * sizeof *requests);
	struct harness_replies replies;
	enum code rc;

	for (size_t i = 0; i < n; i++) {
		size_t left = len - i * PIECE;

		pb__snapshot_piece__init(&pieces[i]);
		pieces[i].length = i == 0 ? said : 0;
		pieces[i].data = (ProtobufCBinaryData){ left < PIECE ? left : PIECE, (uint8_t *)bytes + i * PIECE };
		requests[i] = &pieces[i];
	}
	rc = harness_stream(h, harness_local(), "Cluster.SnapshotRestore", requests, n, &replies, &err);
	if (rc == CODE_OK && out != NULL)
		*out = replies.items[0];
	return rc;
}

/* Of files under the test's directory whose name holds `part`. */
static int files(const char *path, const char *part)
{
	DIR *dir = opendir(path);
	int n = 0;

	for (struct dirent *file; dir != NULL && (file = readdir(dir)) != NULL;)
		n += strstr(file->d_name, part) != NULL;
	closedir(dir);
	return n;
}

TEST(v20_a_saved_snapshot_comes_back)
{
	struct harness *h = harness_open();
	Pb__SnapshotRestored *out;
	uint8_t *bytes;
	size_t len;

	create(h, "one");
	create(h, "two");
	bytes = save(h, &len);
	create(h, "three");
	CHECK_CODE(restore(h, bytes, len, len, &out), CODE_OK);
	CHECK_NUM(out->deleted, 1);
	CHECK_NUM(out->kept, 2);
	CHECK(out->revision > 0);
	CHECK_STR(out->missing, "");
	CHECK_NUM(count(h), 2);
	CHECK_NUM(files(test_dir(), ".snapshot-"), 0);
	harness_close(h);
}

TEST(an_upload_does_not_stay_in_memory)
{
	enum { LEN = 200 << 10 };
	struct harness *h = harness_open();

	CHECK_CODE(restore(h, arena_zalloc(h->arena, LEN), LEN, LEN, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "is not a snapshot file") != NULL); /* so all of it was received */
	CHECK(harness_last_arena_used(h) < LEN / 10);
	harness_close(h);
}

TEST(v20_what_is_no_whole_snapshot_changes_nothing)
{
	struct harness *h = harness_open();
	uint8_t *bytes;
	size_t len;

	create(h, "one");
	bytes = save(h, &len);
	create(h, "two");
	CHECK_CODE(restore(h, bytes, len - 1, len, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "the snapshot upload is incomplete: received") != NULL);
	CHECK_CODE(restore(h, bytes, len, len - 1, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "longer than its declared length") != NULL);
	CHECK_CODE(restore(h, bytes, 0, 0, NULL), CODE_INVALID_ARGUMENT);
	CHECK_CODE(restore(h, bytes, len - 7, len - 7, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "is truncated") != NULL);
	bytes[len / 2] ^= 1;
	CHECK_CODE(restore(h, bytes, len, len, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "is damaged") != NULL);
	bytes[len / 2] ^= 1;
	bytes[8] = SNAPSHOT_FORMAT + 1;
	CHECK_CODE(restore(h, bytes, len, len, NULL), CODE_UNIMPLEMENTED);
	bytes[0] = 'X';
	CHECK_CODE(restore(h, bytes, len, len, NULL), CODE_INVALID_ARGUMENT);
	CHECK(strstr(err.text, "is not a snapshot file") != NULL);
	CHECK_NUM(count(h), 2);
	CHECK_NUM(files(test_dir(), ".restore-"), 0);
	harness_close(h);
}

TEST(v20_a_snapshot_of_another_trust_domain_is_refused)
{
	static const struct snapshot_taker taker = { "", "", "", 0 };
	struct harness *h = harness_open();
	const char *db = arena_printf(h->arena, "%s/other.db", test_dir());
	const char *path = arena_printf(h->arena, "%s/other.snap", test_dir());
	struct snapshot_about about;
	struct store *other;
	static uint8_t bytes[4096];
	FILE *file;
	size_t len;

	create(h, "one");
	CHECK_CODE(store_open(db, "other.org", &other, &err), CODE_OK);
	CHECK_CODE(snapshot_take(db, path, &taker, NULL, NULL, h->arena, &about, &err), CODE_OK);
	store_close(other);
	file = fopen(path, "r");
	len = fread(bytes, 1, sizeof bytes, file);
	fclose(file);
	CHECK_CODE(restore(h, bytes, len, len, NULL), CODE_FAILED_PRECONDITION);
	CHECK(strstr(err.text,
		     "belongs to trust domain 'other.org', but this server's trust domain is 'example.org'") != NULL);
	CHECK_NUM(count(h), 1);
	harness_close(h);
}

TEST(a_restore_has_few_expectations)
{
	struct harness *h = harness_open();
	Pb__SnapshotPiece piece = PB__SNAPSHOT_PIECE__INIT;
	Pb__Expectation any = PB__EXPECTATION__INIT;
	struct harness_replies replies;

	piece.expects = (Pb__Expectation *[]){ &any, &any, &any, &any };
	piece.n_expects = 4;
	CHECK_CODE(
		harness_stream(h, harness_local(), "Cluster.SnapshotRestore", (void *[]){ &piece }, 1, &replies, &err),
		CODE_INVALID_ARGUMENT);
	CHECK_STR(err.text, "a restore can have at most 3 expectations");
	harness_close(h);
}

TEST(v20_only_operators_save_and_restore)
{
	struct harness *h = harness_open();
	Pb__SnapshotSaveRequest request = PB__SNAPSHOT_SAVE_REQUEST__INIT;
	Pb__SnapshotPiece piece = PB__SNAPSHOT_PIECE__INIT;
	void *save_requests[] = { &request }, *restore_requests[] = { &piece };
	struct caller admin = harness_client("spiffe://example.org/admin", "7");
	struct harness_replies replies;

	h->config->admin_ids.n = 1;
	h->config->admin_ids.items = (const char *[]){ "spiffe://example.org/admin" };
	CHECK_CODE(harness_stream(h, admin, "Cluster.SnapshotSave", save_requests, 1, &replies, &err),
		   CODE_PERMISSION_DENIED);
	CHECK_CODE(harness_stream(h, admin, "Cluster.SnapshotRestore", restore_requests, 1, &replies, &err),
		   CODE_PERMISSION_DENIED);
	h->config->admin_ids.n = 0;
	harness_close(h);
}
