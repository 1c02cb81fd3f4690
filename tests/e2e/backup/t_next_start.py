# SPDX-License-Identifier: Apache-2.0
"""Would a program come back as itself, and can its newest backup be read? The tests follow each remedy."""
import contextlib
import os
import pathlib
import shutil
import socket

from agent_jobs import join, new_agent
from backup_schedules import block, files, recipient
from cluster import Cluster, Node, one_cluster
from config_samples import X509POP
from lib import SERVER, TD, check, create_entry, has, same, test, tool, until
from problems import FAST, HOST, clears, edit, problems, shows
from registrar import TELEMETRY
from s3_mock import QUIET, S3Mock


def empty(node):
    tool("find", node.data, "-mindepth", "1", "-delete")


def with_entry(w, n):
    c = Cluster(w, n, env=FAST)
    create_entry(c.nodes[0], "before", HOST, "unix:uid:1")
    for node in c.nodes:
        node.await_own_authorities()
    c.settle()
    return c


def has_remedy(node, phrase):
    def found():
        first = problems(node)[:1]
        return first and first[0]["code"] == "data_lost" and phrase in first[0]["remedy"]
    until("the first problem is data_lost, with %r" % phrase, found, 30)


def rescue(w, node, members):
    """Follows the remedy for the only copy."""
    bundle = node.cli("bundle", "show")
    has_remedy(node, "snapshot restore")
    node.cli("snapshot", "save", w.dir + "/rescued")
    for member in members:
        member.stop()
    os.rename(node.data, node.data + "-old")
    tool(SERVER, "snapshot", "restore", w.dir + "/rescued", "-config", node.conf, "-keys", node.data + "-old/keys.json")
    has("the entries", node.start().cli("entry", "show"), "/before")
    same("the CAs", node.cli("bundle", "show"), bundle)
    create_entry(node, "after", HOST, "unix:uid:1")


@test("remedy-data-lost-single")
def lost_single(w):
    """The directory itself is gone, so the keys need their own remedy first."""
    s = w.server(home="node").start()
    create_entry(s, "before", HOST, "unix:uid:1")
    shutil.rmtree(s.data)
    has("the remedy", shows(s, "key_file", "keys.json")["remedy"], "directory exists")
    os.mkdir(s.data)
    clears(s, "key_file")
    rescue(w, s, [s])


@test("remedy-data-lost-one-member", slow=True)
def lost_one_member(w):
    node = Cluster(w, 1).nodes[0]
    create_entry(node, "before", HOST, "unix:uid:1")
    empty(node)
    shows(node, "data_lost", "node/id")
    has("a write", "".join(node.cli("token", "generate", code=None)[1:]), "files in its data_dir are missing")
    rescue(w, node, [node])


@test("remedy-data-lost-one-of-three", slow=True)
def lost_one_of_three(w):
    c = with_entry(w, 3)
    other, lost = c.leader_and_follower()
    empty(lost)
    has_remedy(other, "replace it")
    lost.kill()
    other.remove(lost.name)
    shutil.rmtree(lost.data)
    has("the entries", lost.start("-join", other.token()).cli("entry", "show"), "/before")
    one_cluster(c.nodes)
    clears(other, "data_lost")


@test("remedy-data-lost-two-of-three", slow=True)
def lost_two_of_three(w):
    c = with_entry(w, 3)
    intact = c.nodes[2]
    for node in c.nodes[:2]:
        empty(node)
    has_remedy(intact, "cluster recover")
    c.nodes[0].cli("snapshot", "save", w.dir + "/rescued")
    for node in c.nodes:
        node.stop()
    tool(SERVER, "cluster", "recover", "-dataDir", intact.data, "-yes")
    has("the entries", intact.start().cli("entry", "show"), "/before")
    create_entry(intact, "after", HOST, "unix:uid:1")


@test("remedy-data-lost-all-three", slow=True)
def lost_all_three(w):
    c = with_entry(w, 3)
    for node in c.nodes:
        empty(node)
    with contextlib.suppress(TimeoutError):  # the write stalls each member's Raft log
        c.nodes[1].link(timeout=1).call("Agent.CreateJoinToken", [{"ttl": 60}])
    shows(c.nodes[1], "data_lost", "in the Raft log")
    rescue(w, c.nodes[1], c.nodes)


def repair_key_file(node):
    keys, bundle = pathlib.Path(node.data, "keys.json"), node.cli("bundle", "show")
    keys.chmod(0o666)
    has("the remedy", shows(node, "key_file", "world-writable")["remedy"], "chmod 600")
    keys.chmod(0o600)
    clears(node, "key_file")
    keys.write_text("damaged")
    has("the remedy", shows(node, "key_file", "keys.json")["remedy"], "move it away")
    keys.rename(keys.with_suffix(".damaged"))
    clears(node, "key_file")
    node.kill()
    same("the CAs", node.start().cli("bundle", "show"), bundle)


@test("remedy-key-file", slow=True)
def key_file(w):
    repair_key_file(w.server(env=FAST).start())
    repair_key_file(with_entry(w, 1).nodes[0])


@test("remedy-key-file-three", slow=True)
def key_file_three(w):
    repair_key_file(with_entry(w, 3).follower())


def is_reported(process, old, new, phrase):
    conf = pathlib.Path(process.conf)
    good = conf.read_text()
    edit(process, old, new)
    check(conf.read_text() != good, "the configuration lacks " + old)
    shows(process, "next_start", phrase)
    conf.write_text(good)
    clears(process, "next_start")


def is_accepted(process, old, new):
    """The new file clears a problem, which shows that it was checked."""
    edit(process, r"\Z", "{{")
    shows(process, "next_start", ".conf")
    edit(process, old, new)
    edit(process, r"\{\{\Z", "")
    clears(process, "next_start")


@test("next-start-same-server", slow=True, limit=600)
def same_server(w):
    s = w.server(env=FAST).start()
    data_dir, keys_path = 'data_dir = ".*?"', 'keys_path = ".*?"'
    is_reported(s, data_dir, 'data_dir = "%s/other"' % w.dir, "data_dir is now")
    check(not os.path.exists(w.dir + "/other"), "the check has created the directory")
    is_reported(s, 'trust_domain = ".*?"', 'trust_domain = "other.test"', TD)
    is_reported(s, keys_path, 'keys_path = "%s/other.json"' % w.dir, "lacks the key of this server's CA")
    is_reported(s, 'KeyManager "disk".*', 'KeyManager "memory" {}', "would create a new CA")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        is_reported(s, r'bind_port = "?\d+"?', 'bind_port = "%d"' % taken.getsockname()[1], "another process uses")
    os.symlink(s.data, w.dir + "/link")
    is_accepted(s, data_dir, 'data_dir = "%s/link"' % w.dir)
    os.mkdir(w.dir + "/keys", 0o700)
    shutil.copy(s.data + "/keys.json", w.dir + "/keys")
    is_accepted(s, keys_path, 'keys_path = "%s/keys/keys.json"' % w.dir)
    bundle = s.cli("bundle", "show")
    s.stop()
    same("the CA", s.start().cli("bundle", "show"), bundle)


@test("next-start-own-files", slow=True)
def own_files(w):
    node = Node(w, "n1", env=FAST).start("-bootstrap")
    os.chmod(node.data + "/node/peer.key", 0o644)
    shows(node, "next_start", "chmod 600")
    os.chmod(node.data + "/node/peer.key", 0o600)
    clears(node, None)
    for name in "node/id", "node/peer.key", "raft/vote":
        path = pathlib.Path(node.data, name)
        good = path.read_bytes()
        path.write_bytes(b"x" * len(good))
        shows(node, "data_lost", name)
        path.write_bytes(good)
        clears(node, None)


@test("next-start-damaged-state", slow=True)
def damaged_state(w):
    s = w.server(env=FAST).start()
    s.stop()  # until a checkpoint, the WAL has all pages, and a start does not need those in state.db
    s.start()
    # A server exits if it has to read a damaged page. These many calls let each loop cache the pages.
    is_reported(s, r"\Z", "{{", ".conf")
    with open(s.data + "/state.db", "r+b") as state:
        state.write(bytes(16 << 10))
    has("the remedy", shows(s, "data_lost", "state.db")["remedy"], "restore a backup")
    s.cli("snapshot", "save", w.dir + "/rescued", code=None)
    s.cli("status", code=None)
    check(s.alive(), "the remedy has made the server exit")


@test("next-start-same-agent", slow=True, limit=600)
def same_agent(w):
    s = w.server(plugins=X509POP % w.pop_authority()).start()
    a, data_dir = join(new_agent(w, s), s), 'data_dir = ".*?"'
    is_reported(a, data_dir, 'data_dir = "%s/other"' % w.dir, "data_dir is now")
    is_reported(a, 'directory = ".*?"', 'directory = "%s/other"' % w.dir, "lacks the agent's key")
    is_reported(a, 'trust_domain = ".*?"', 'trust_domain = "other.test"', TD)
    is_reported(a, r"\Z", TELEMETRY % s.port, "another process uses")
    attests_again = new_agent(w, s, "pop", pop=w.pop_certificate("pop")).start()
    is_accepted(attests_again, data_dir, 'data_dir = "%s/other"' % w.dir)


def finds_damage(s, newest, write):
    s.cli("snapshot", "backup")
    for damage, phrase in (lambda data: data[:100], "has 100 bytes"), (lambda data: data[::-1], "has changed"):
        name, data = newest()
        write(name, damage(data))
        shows(s, "backup_missing", phrase)
        until("a new backup is taken", lambda: newest()[0] != name, 30)
        s.cli("snapshot", "backup")
        same("problems", problems(s), [])


VERIFY_SOON = {"TREFOIL_SET": "job.speed=100,backup.verify_ms=1,backup.gap_ms=100"}


@test("backup-damaged-directory", slow=True)
def damaged_directory(w):
    s = w.server(env=VERIFY_SOON, top=block(w)).start()
    finds_damage(s, lambda: (files(w)[-1], pathlib.Path(files(w)[-1]).read_bytes()),
                 lambda name, data: pathlib.Path(name).write_bytes(data))


@test("backup-damaged-s3", slow=True)
def damaged_s3(w):
    mock = S3Mock()
    top = 'backup "s3" { recipients = ["%s"] %s }' % (recipient(w), mock.block())
    s = w.server(env=dict(QUIET, **VERIFY_SOON), top=top).start()
    finds_damage(s, lambda: (mock.backups()[-1], mock.objects[mock.backups()[-1]]), mock.objects.__setitem__)
    s.stop()
    s.env["TREFOIL_SET"] = "job.speed=100"
    reads, lists = mock.count("Get"), mock.count("List")
    s.start()
    until("the file was checked several times", lambda: mock.count("List") > lists + 3, 30)
    same("downloads", mock.count("Get"), reads)
