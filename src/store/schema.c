/* SPDX-License-Identifier: Apache-2.0 */
/* The schema of the state file and every statement that is ever run on it.
 *
 * An entry's key is the number of its parent (above) and its own sequence number (32 bits below): the entries of one
 * parent lie side by side in order of creation, and every index of entries ends in 8 bytes. A parent gets its number
 * with its first entry and loses it with its last one. Entries under /spire/server (node aliases) have a row in `alias`
 * besides: under one of their selectors, so that an agent's selectors find those that may apply to it. A parent is
 * `named` while an entry that is no alias has its id. Each such entry has a row in `edge`, which leads from the entry's
 * parent to the parent that it names. What an entry says stands in its blob alone (the message as it is sent);
 * the columns beside it are what is searched. */
#include "store/db.h"

const char schema_text[] =
	"CREATE TABLE meta(one INTEGER PRIMARY KEY CHECK(one = 1), trust_domain TEXT NOT NULL, applied INTEGER NOT NULL, stamp_ms INTEGER NOT NULL, digest BLOB NOT NULL, parents INTEGER NOT NULL, entries INTEGER NOT NULL, agents INTEGER NOT NULL, bundles INTEGER NOT NULL, relationships INTEGER NOT NULL, n_entries INTEGER NOT NULL, n_agents INTEGER NOT NULL, n_bundles INTEGER NOT NULL, n_requests INTEGER NOT NULL, members INTEGER NOT NULL, term INTEGER NOT NULL);"
	/* the configuration as of the applied index: the consensus library's, in no digest */
	"CREATE TABLE conf(one INTEGER PRIMARY KEY CHECK(one = 1), at INTEGER NOT NULL, blob BLOB NOT NULL);INSERT INTO conf VALUES(1, 0, x'');CREATE TABLE cluster(one INTEGER PRIMARY KEY CHECK(one = 1), id TEXT NOT NULL, epoch INTEGER NOT NULL);INSERT INTO cluster VALUES(1, '', 0);CREATE TABLE member(id INTEGER PRIMARY KEY, blob BLOB NOT NULL);CREATE TABLE join_secret(hash BLOB PRIMARY KEY, blob BLOB NOT NULL) WITHOUT ROWID;CREATE TABLE origin(boot INTEGER PRIMARY KEY, blob BLOB NOT NULL);"

	"CREATE TABLE parent(n INTEGER PRIMARY KEY, id TEXT NOT NULL, named INTEGER NOT NULL);CREATE UNIQUE INDEX parent_id ON parent(id);CREATE INDEX parent_named ON parent(id) WHERE named;CREATE TABLE entry(key INTEGER PRIMARY KEY, seq INTEGER NOT NULL, id TEXT NOT NULL, spiffe_id TEXT NOT NULL, similar INTEGER NOT NULL, admin INTEGER NOT NULL, downstream INTEGER NOT NULL, expires_at INTEGER NOT NULL, blob BLOB NOT NULL);CREATE UNIQUE INDEX entry_seq ON entry(seq);CREATE UNIQUE INDEX entry_id ON entry(id);CREATE INDEX entry_spiffe_id ON entry(spiffe_id, similar);CREATE INDEX entry_rights ON entry(spiffe_id, admin, downstream) WHERE admin + downstream;CREATE INDEX entry_expires ON entry(expires_at) WHERE expires_at;CREATE TABLE alias(key INTEGER PRIMARY KEY, selector TEXT NOT NULL);CREATE INDEX alias_selector ON alias(selector);CREATE TABLE federates(td TEXT NOT NULL, key INTEGER NOT NULL, PRIMARY KEY(td, key)) WITHOUT ROWID;"

	"CREATE TABLE agent(id TEXT PRIMARY KEY, seq INTEGER NOT NULL, attestation_type TEXT NOT NULL, version TEXT NOT NULL, serial TEXT NOT NULL, not_before INTEGER NOT NULL, not_after INTEGER NOT NULL, new_serial TEXT NOT NULL, new_not_before INTEGER NOT NULL, new_not_after INTEGER NOT NULL, can_reattest INTEGER NOT NULL, incarnation INTEGER NOT NULL) WITHOUT ROWID;CREATE UNIQUE INDEX agent_seq ON agent(seq);CREATE INDEX agent_not_after ON agent(not_after);CREATE TABLE agent_selectors(agent INTEGER PRIMARY KEY, blob BLOB NOT NULL);CREATE TABLE token(hash BLOB PRIMARY KEY, expires_at INTEGER NOT NULL) WITHOUT ROWID;"

	"CREATE TABLE bundle(td TEXT PRIMARY KEY, seq INTEGER NOT NULL, version INTEGER NOT NULL, blob BLOB NOT NULL) WITHOUT ROWID;CREATE UNIQUE INDEX bundle_seq ON bundle(seq);CREATE TABLE relationship(td TEXT PRIMARY KEY, seq INTEGER NOT NULL, blob BLOB NOT NULL) WITHOUT ROWID;CREATE UNIQUE INDEX relationship_seq ON relationship(seq);CREATE TABLE journal(node TEXT PRIMARY KEY, blob BLOB NOT NULL) WITHOUT ROWID;"

	"CREATE TABLE request(caller TEXT NOT NULL, id BLOB NOT NULL, item INTEGER NOT NULL, digest BLOB NOT NULL, stamp_ms INTEGER NOT NULL, outcome BLOB NOT NULL, PRIMARY KEY(caller, id, item)) WITHOUT ROWID;CREATE INDEX request_stamp ON request(stamp_ms);CREATE TABLE request_count(caller TEXT PRIMARY KEY, n INTEGER NOT NULL) WITHOUT ROWID;";

const char *const schema_upgrades[FORMAT_NEWEST + 1] = {
	[FORMAT_LOGINS] = "CREATE TABLE login(id TEXT PRIMARY KEY, blob BLOB NOT NULL) WITHOUT ROWID",
	/* history.c describes its tables. */
	[FORMAT_HISTORY] =
		"CREATE TABLE role(name TEXT PRIMARY KEY, blob BLOB NOT NULL) WITHOUT ROWID;"
		"CREATE TABLE role_member(member TEXT NOT NULL, name TEXT NOT NULL, PRIMARY KEY(member, name))"
		" WITHOUT ROWID;"
		"CREATE TABLE history_state(one INTEGER PRIMARY KEY CHECK(one = 1), blob BLOB NOT NULL);"
		"CREATE TABLE history_owner(owner INTEGER PRIMARY KEY, size INTEGER NOT NULL, oldest INTEGER NOT NULL);"
		"CREATE TABLE history_change(number INTEGER PRIMARY KEY, owner INTEGER NOT NULL,"
		" token INTEGER NOT NULL, stamp_ms INTEGER NOT NULL, incomplete INTEGER NOT NULL, author TEXT NOT NULL,"
		" note TEXT NOT NULL, first_record INTEGER NOT NULL);"
		"CREATE INDEX history_change_token ON history_change(token, owner) WHERE token <> 0;"
		"CREATE TABLE history_record(number INTEGER PRIMARY KEY, change INTEGER NOT NULL,"
		" stamp_ms INTEGER NOT NULL, kind INTEGER NOT NULL, action INTEGER NOT NULL, name TEXT NOT NULL,"
		" old_value BLOB NOT NULL, new_value BLOB NOT NULL, later INTEGER NOT NULL);"
		"CREATE INDEX history_record_change ON history_record(change) WHERE later;"
		"CREATE INDEX history_record_deleted ON history_record(name) WHERE action = 2",
	[FORMAT_SETTINGS] = "CREATE TABLE settings(one INTEGER PRIMARY KEY CHECK(one = 1), text TEXT NOT NULL)",
};

/* selector_index.c describes it. 256 is SELECTOR_BLOCK. */
const char schema_selector_index[] =
	"CREATE TABLE IF NOT EXISTS selector_block(block INTEGER PRIMARY KEY, records BLOB NOT NULL);"
	"CREATE TRIGGER IF NOT EXISTS selector_block_stale AFTER DELETE ON entry"
	" BEGIN DELETE FROM selector_block WHERE block >= old.seq / 256; END";

/* derived.h describes it. */
const char schema_derived[] =
	"ALTER TABLE meta ADD COLUMN derived_digest BLOB;"
	"CREATE INDEX agent_banned ON agent(seq) WHERE serial = '';"
	"CREATE TABLE edge(key INTEGER PRIMARY KEY, child INTEGER NOT NULL, expires_at INTEGER NOT NULL);"
	"CREATE TABLE entry_block(block INTEGER PRIMARY KEY, terms BLOB NOT NULL);"
	"CREATE TABLE history_block(block INTEGER PRIMARY KEY, terms BLOB NOT NULL);"
	"CREATE TABLE term(term INTEGER NOT NULL, owner INTEGER NOT NULL, PRIMARY KEY(term, owner)) WITHOUT ROWID";

#define TABLE(NAME, name, values, key)                                                                                 \
	[SQL_##NAME##_PUT] = "INSERT INTO " #name " VALUES(" values ")",                                               \
	[SQL_##NAME##_GET] = "SELECT * FROM " #name " WHERE " key,                                                     \
	[SQL_##NAME##_DROP] = "DELETE FROM " #name " WHERE " key

/* The records of a change but its first one. */
#define LATER_RECORDS "SELECT * FROM history_record WHERE later AND change = ?1 AND number > ?2 ORDER BY number"
#define ENTRY_COLUMNS "SELECT seq, key, blob FROM entry "
#define EXPIRING_COLUMNS "SELECT seq, key, blob, expires_at FROM entry "
#define OF_PARENT " BETWEEN ?1 << 32 AND (?1 << 32) + 4294967295"
#define EDGES_OF_PARENTS                                                                                               \
	"INSERT INTO edge SELECT key, n, expires_at FROM parent CROSS JOIN entry ON entry.spiffe_id = parent.id"       \
	" WHERE NOT EXISTS (SELECT 1 FROM alias WHERE alias.key = entry.key) AND "
#define AGENT_COLUMNS                                                                                                  \
	"SELECT id, seq, attestation_type, version, serial, not_before, not_after, new_serial, new_not_before,"        \
	" new_not_after, can_reattest, incarnation FROM agent "

static const char *const texts[SQL_COUNT] = {
	TABLE(PARENT, parent, "?,?,?", "n = ?"),
	TABLE(ENTRY, entry, "?,?,?,?,?,?,?,?,?", "key = ?"),
	TABLE(ALIAS, alias, "?,?", "key = ?"),
	TABLE(FEDERATES, federates, "?,?", "td = ? AND key = ?"),
	TABLE(AGENT, agent, "?,?,?,?,?,?,?,?,?,?,?,?", "id = ?"),
	TABLE(AGENT_SELECTORS, agent_selectors, "?,?", "agent = ?"),
	TABLE(TOKEN, token, "?,?", "hash = ?"),
	TABLE(BUNDLE, bundle, "?,?,?,?", "td = ?"),
	TABLE(RELATIONSHIP, relationship, "?,?,?", "td = ?"),
	TABLE(JOURNAL, journal, "?,?", "node = ?"),
	TABLE(REQUEST, request, "?,?,?,?,?,?", "caller = ? AND id = ? AND item = ?"),
	TABLE(REQUEST_COUNT, request_count, "?,?", "caller = ?"),
	TABLE(MEMBER, member, "?,?", "id = ?"),
	TABLE(JOIN, join_secret, "?,?", "hash = ?"),
	TABLE(ORIGIN, origin, "?,?", "boot = ?"),
	TABLE(LOGIN, login, "?,?", "id = ?"),
	TABLE(ROLE, role, "?,?", "name = ?"),
	TABLE(ROLE_MEMBER, role_member, "?,?", "member = ? AND name = ?"),
	TABLE(HISTORY_STATE, history_state, "?,?", "one = ?"),
	TABLE(HISTORY_OWNER, history_owner, "?,?,?", "owner = ?"),
	TABLE(HISTORY_CHANGE, history_change, "?,?,?,?,?,?,?,?", "number = ?"),
	TABLE(HISTORY_RECORD, history_record, "?,?,?,?,?,?,?,?,?", "number = ?"),
	TABLE(SETTINGS, settings, "?,?", "one = ?"),

	[SQL_BEGIN] = "BEGIN IMMEDIATE",
	[SQL_COMMIT] = "COMMIT",
	[SQL_META_GET] =
		"SELECT trust_domain, applied, stamp_ms, digest, parents, entries, agents, bundles, relationships, n_entries, n_agents, n_bundles, n_requests, members, term FROM meta",
	[SQL_META_SET] =
		"UPDATE meta SET trust_domain = ?1, applied = ?2, stamp_ms = ?3, digest = ?4, parents = ?5, entries = ?6, agents = ?7, bundles = ?8, relationships = ?9, n_entries = ?10, n_agents = ?11, n_bundles = ?12, n_requests = ?13, members = ?14, term = ?15 WHERE one = 1",
	[SQL_TABLE_EXISTS] = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ?",
	[SQL_VIEW] = "SELECT applied, n_entries, n_agents, n_bundles FROM meta WHERE one = 1",

	[SQL_PARENT_BY_ID] = "SELECT n, named FROM parent WHERE id = ?",
	[SQL_PARENT_NUMBER] = "SELECT n FROM parent WHERE id = ?", /* reads only the index */
	[SQL_PARENT_HAS_CHILD] = "SELECT 1 FROM entry WHERE key BETWEEN ?1 << 32 AND (?1 << 32) + 4294967295 LIMIT 1",
	[SQL_ENTRY_BY_ID] = ENTRY_COLUMNS "WHERE id = ?",
	[SQL_ENTRY_IDS_BETWEEN] = "SELECT id FROM entry WHERE id >= ?1 AND id < ?2",
	[SQL_ENTRY_KEYS_BY_ID] = "SELECT key FROM entry WHERE id >= ?1 AND id < ?2",
	[SQL_ENTRY_NEIGHBORS] =
		"SELECT (SELECT n FROM parent WHERE id = ?1), EXISTS(SELECT 1 FROM entry WHERE id = ?2),"
		" EXISTS(SELECT 1 FROM entry WHERE spiffe_id = ?3 AND similar = ?4),"
		" EXISTS(SELECT 1 FROM parent WHERE id = ?3)",
	[SQL_ENTRY_SIMILAR] = ENTRY_COLUMNS
	"WHERE spiffe_id = ?1 AND similar = ?2 AND key BETWEEN ?3 << 32 AND (?3 << 32) + 4294967295",
	[SQL_ENTRY_BY_SPIFFE_ID] = EXPIRING_COLUMNS "WHERE spiffe_id = ?",
	[SQL_ENTRY_BY_SPIFFE_ID_AFTER] = "SELECT seq, key, blob, similar FROM entry"
					 " WHERE spiffe_id = ?1 AND (similar, key) > (?2, ?3) ORDER BY similar, key",
	[SQL_ENTRY_BY_SPIFFE_ID_PREFIX] = ENTRY_COLUMNS "WHERE spiffe_id >= ?1 AND spiffe_id < ?2",
	[SQL_ENTRY_SPIFFE_IDS_BETWEEN] = "SELECT key FROM entry WHERE spiffe_id >= ?1 AND spiffe_id < ?2",
	[SQL_ENTRY_RIGHTS] = "SELECT max(admin), max(downstream) FROM entry WHERE spiffe_id = ? AND admin + downstream",
	[SQL_ENTRY_RIGHTS_AT] = "SELECT max(admin), max(downstream) FROM entry INDEXED BY entry_rights"
				" WHERE spiffe_id = ?1 AND admin + downstream AND (expires_at = 0 OR expires_at > ?2)",
	[SQL_ENTRY_CHILDREN] = EXPIRING_COLUMNS "WHERE key" OF_PARENT,
	[SQL_ENTRY_CHILDREN_AFTER] =
		ENTRY_COLUMNS "WHERE key > (?1 << 32) + ?2 AND key <= (?1 << 32) + 4294967295 ORDER BY key",
	[SQL_ENTRY_ALL] = ENTRY_COLUMNS "WHERE seq > ? ORDER BY seq",
	[SQL_ENTRY_DOWNSTREAM_KEYS] = "SELECT key FROM entry WHERE admin + downstream AND downstream",
	[SQL_ENTRY_ROW] = ENTRY_COLUMNS "WHERE key = ?",
	[SQL_ENTRY_KEYS_BY_SPIFFE_ID] = "SELECT key FROM entry WHERE spiffe_id = ?",
	[SQL_ENTRY_EXPIRED] =
		"SELECT key FROM entry WHERE expires_at AND expires_at < ? ORDER BY expires_at, key LIMIT ?",
	[SQL_ENTRY_IS_NAMED] = "SELECT 1 FROM entry WHERE spiffe_id = ? AND NOT EXISTS "
			       "(SELECT 1 FROM alias WHERE alias.key = entry.key) LIMIT 1",
	[SQL_ALIAS_BY_SELECTOR] = "SELECT entry.key, entry.spiffe_id, entry.blob, entry.expires_at"
				  " FROM alias JOIN entry ON entry.key = alias.key WHERE alias.selector = ?",
	[SQL_ALIAS_FILED] = "SELECT count(*) FROM (SELECT 1 FROM alias WHERE selector = ? LIMIT 1000)",
	[SQL_FEDERATES_COUNT] = "SELECT count(*) FROM federates WHERE td = ?",
	[SQL_FEDERATES_KEYS] = "SELECT key FROM federates WHERE td = ?",
	[SQL_FEDERATES_NEXT] = "SELECT key FROM federates WHERE td = ?1 AND key > ?2 ORDER BY key LIMIT 1",
	[SQL_SELECTOR_BLOCK_PUT] = "REPLACE INTO selector_block VALUES(?,?)",
	[SQL_SELECTOR_BLOCK_GET] = "SELECT records FROM selector_block WHERE block = ?",
	[SQL_SELECTOR_BLOCK_LAST] = "SELECT block FROM selector_block ORDER BY block DESC LIMIT 1",
	[SQL_SELECTOR_BLOCK_DROP_EMPTY] = "DELETE FROM selector_block WHERE block = ?1 AND NOT EXISTS"
					  " (SELECT 1 FROM entry WHERE seq BETWEEN ?1 * 256 AND ?1 * 256 + 255)",

	[SQL_DERIVED_IS_CURRENT] = "SELECT 1 FROM meta WHERE one = 1 AND derived_digest = digest",
	[SQL_DERIVED_CONFIRM] = "UPDATE meta SET derived_digest = digest WHERE one = 1",
	[SQL_EDGE_PUT] = "INSERT INTO edge VALUES(?,?,?)",
	[SQL_EDGE_DROP] = "DELETE FROM edge WHERE key = ?",
	[SQL_EDGES_FROM] = "SELECT child, expires_at FROM edge WHERE key" OF_PARENT,
	[SQL_EDGES_PUT_ALL] = EDGES_OF_PARENTS "named",
	[SQL_EDGES_PUT_TO] = EDGES_OF_PARENTS "n = ?",
	[SQL_EDGES_DROP_TO] = "DELETE FROM edge WHERE key IN (SELECT key FROM entry WHERE spiffe_id = ?)",
	[SQL_TERM_PUT] = "INSERT OR IGNORE INTO term VALUES(?,?)",
	[SQL_TERM_DROP] = "DELETE FROM term WHERE term = ? AND owner = ?",
	[SQL_TERM_OWNERS] = "SELECT owner FROM term WHERE term = ? AND owner > ? ORDER BY owner",
	[SQL_TERM_COUNT] = "SELECT count(*) FROM (SELECT 1 FROM term WHERE term = ? LIMIT 100)",
	[SQL_ENTRY_BLOCK_PUT] = "REPLACE INTO entry_block VALUES(?,?)",
	[SQL_ENTRY_BLOCK_DROP] = "DELETE FROM entry_block WHERE block = ?",
	[SQL_ENTRY_BLOCKS_FROM] = "SELECT block, terms FROM entry_block WHERE block >= ? ORDER BY block",
	[SQL_HISTORY_BLOCK_PUT] = "REPLACE INTO history_block VALUES(?,?)",
	[SQL_HISTORY_BLOCK_DROP] = "DELETE FROM history_block WHERE block = ?",
	/* Whether the row has more than ?2 bytes for each record. 256 is HISTORY_BLOCK. */
	[SQL_HISTORY_BLOCK_EXCEEDS] = "SELECT 1 FROM history_block WHERE block = ?1 AND length(terms) > ?2 * (SELECT"
				      " count(*) FROM history_record WHERE number BETWEEN ?1 * 256 AND ?1 * 256 + 255)",
	[SQL_HISTORY_BLOCKS_FROM] = "SELECT block, terms FROM history_block WHERE block >= ? ORDER BY block",

	/* An UPDATE rewrites the index of each column that it sets, even if the value stays the same. */
	[SQL_AGENT_UPDATE] = "UPDATE agent SET attestation_type = ?3, version = ?4, serial = ?5, not_before = ?6,"
			     " new_serial = ?8, new_not_before = ?9, new_not_after = ?10, can_reattest = ?11,"
			     " incarnation = ?12 WHERE id = ?1 AND +seq = ?2 AND +not_after = ?7",
	[SQL_AGENT_ALL] = AGENT_COLUMNS "WHERE seq > ? ORDER BY seq",
	[SQL_AGENT_SELECTORS_ALL] = "SELECT id, seq, blob FROM agent_selectors CROSS JOIN agent ON seq = agent",
	[SQL_AGENT_BANNED] = AGENT_COLUMNS "INDEXED BY agent_banned WHERE serial = '' AND seq > ? ORDER BY seq",
	/* A scan of the table is faster than a lookup for each row of an index. */
	[SQL_AGENT_REATTESTABLE] = "SELECT count(*), coalesce(min(+not_after), 0) FROM agent "
				   "WHERE can_reattest & 1 AND +not_after > ? AND serial <> ''",
	[SQL_TOKEN_COUNT] = "SELECT count(*) FROM token WHERE expires_at > ?",
	[SQL_AGENT_EXPIRED] = "SELECT id FROM agent WHERE not_after < ?1 AND serial <> '' AND (can_reattest & 1 OR ?2) "
			      "ORDER BY not_after, id LIMIT ?3",

	[SQL_BUNDLE_ALL] = "SELECT seq, td, blob FROM bundle WHERE seq > ? ORDER BY seq",
	[SQL_BUNDLE_VERSION] = "SELECT version FROM bundle WHERE td = ?",
	[SQL_RELATIONSHIP_ALL] = "SELECT seq, td, blob FROM relationship WHERE seq > ? ORDER BY seq",
	[SQL_JOURNAL_ALL] = "SELECT node, blob FROM journal ORDER BY node",
	[SQL_MEMBER_ALL] = "SELECT id, blob FROM member ORDER BY id",
	[SQL_ORIGIN_ALL] = "SELECT boot, blob FROM origin ORDER BY boot",
	[SQL_LOGIN_ALL] = "SELECT blob FROM login ORDER BY id",
	[SQL_CONF_GET] = "SELECT at, blob FROM conf",
	[SQL_CONF_SET] = "UPDATE conf SET at = ?, blob = ?",
	[SQL_CLUSTER_GET] = "SELECT id, epoch FROM cluster",
	[SQL_CLUSTER_SET] = "UPDATE cluster SET id = ?, epoch = ?",

	[SQL_ROLE_ALL] = "SELECT blob FROM role ORDER BY name",
	[SQL_ROLES_OF_MEMBER] = "SELECT blob FROM role_member JOIN role USING(name) WHERE member = ? ORDER BY name",

	[SQL_HISTORY_CHANGE_BY_TOKEN] = "SELECT number FROM history_change INDEXED BY history_change_token "
					"WHERE token = ? AND owner = ? AND token <> 0",
	[SQL_HISTORY_CHANGES_BEFORE] = "SELECT * FROM history_change WHERE number < ? ORDER BY number DESC",
	[SQL_HISTORY_OLDEST_CHANGE] = "SELECT * FROM history_change WHERE number > ? ORDER BY number LIMIT 1",
	[SQL_HISTORY_OLDEST_OF_OWNER] =
		"SELECT * FROM history_change WHERE number >= ? AND owner = ? ORDER BY number LIMIT 1",
	[SQL_HISTORY_LARGEST_OWNER] = "SELECT * FROM history_owner ORDER BY size DESC, owner LIMIT 1",
	[SQL_HISTORY_RECORDS_AFTER] = "SELECT * FROM history_record WHERE number > ? ORDER BY number",
	[SQL_HISTORY_RECORDS_OF_CHANGE] =
		"SELECT * FROM history_record WHERE number > ?2 AND number = "
		"(SELECT first_record FROM history_change WHERE number = ?1) UNION ALL " LATER_RECORDS,
	[SQL_HISTORY_LATER_RECORDS] = LATER_RECORDS,
	[SQL_HISTORY_LATER_RECORDS_DROP] = "DELETE FROM history_record WHERE later AND change = ? AND number <= ?",
	[SQL_HISTORY_DELETIONS_OF] = "SELECT * FROM history_record WHERE name = ? AND action = 2",
	/* The changes from ?1 on, before the first one that has later records. */
	[SQL_HISTORY_SINGLE_CHANGES] =
		"SELECT * FROM history_change WHERE number >= ?1 AND number < coalesce((SELECT min(change)"
		" FROM history_record WHERE later AND change >= ?1), 1 << 62) ORDER BY number",
	[SQL_HISTORY_CHANGES_DROP] = "DELETE FROM history_change WHERE number BETWEEN ? AND ?",
	[SQL_HISTORY_RECORDS_DROP] = "DELETE FROM history_record WHERE number BETWEEN ? AND ?",

	[SQL_REQUEST_EXPIRED] =
		"SELECT caller, id, item FROM request WHERE stamp_ms <= ?1 ORDER BY stamp_ms, caller, id, item LIMIT ?2",
};

const char *sql_text(enum sql sql)
{
	return texts[sql];
}
