# SPDX-License-Identifier: Apache-2.0
"""A key keeps the type of the key that it succeeds. t_takeover_live.py has the imports."""
import json
import pathlib
import re
import shutil

from cluster import Cluster
from key_types import key_types
from lib import SERVER, same, test, tool

P256, P384 = (256, 256, "ES256"), (384, 384, "ES384")


def set_types(server, keys=""):
    config = pathlib.Path(server.conf)
    config.write_text(re.sub(r'\w+_key_type = ".*?"', "", config.read_text()).replace("server {", "server {" + keys, 1))
    return server


def rotate(server):
    for kind in "x509", "jwt":
        prepared = json.loads(server.cli("localauthority", kind, "prepare", "-output", "json"))["prepared_authority"]
        server.cli("localauthority", kind, "activate", "-authorityID", prepared["authority_id"])


@test("key-types-settings")
def settings(w):
    s = w.server().start()
    same("a new trust domain", key_types(s), P256)
    for keys, want in (('ca_key_type = "ec-p384"', P384), ("", P384),
                       ('jwt_key_type = "ec-p256"', (384, 384, "ES256")), ("", (384, 384, "ES256")),
                       ('ca_key_type = "ec-p384"', P384), ('ca_key_type = "ec-p256"', P256)):
        s.stop()
        rotate(set_types(s, keys).start())
        same("after a rotation with %r" % keys, key_types(s), want)


@test("key-types-lost-keys", slow=True)
def lost_keys(w):
    s = w.server(server='ca_key_type = "ec-p384"').start()
    s.stop()
    set_types(s).start().cli("ca", "rotate", "-emergency", "-yes", "-svidWait", "1s")
    same("after an emergency rotation", key_types(s), P384)
    s.cli("snapshot", "save", w.dir + "/snapshot")
    s.stop()
    shutil.rmtree(s.data)
    tool(SERVER, "snapshot", "restore", w.dir + "/snapshot", "-config", s.conf, "-newCA")
    same("after a restore without keys", key_types(s.start()), P384)


@test("key-types-cluster", slow=True)
def cluster(w):
    c = Cluster(w, 1, server='ca_key_type = "ec-p384"')
    c.more["server"] = ""
    joined = c.join()
    same("a node that has joined", key_types(joined), P384)
    for node in c.nodes:
        node.stop()
    tool(SERVER, "cluster", "recover", "-dataDir", joined.data, "-yes")
    joined.start().cli("ca", "rotate", "-emergency", "-yes", "-svidWait", "1s")
    same("after a recovery and a rotation", key_types(joined), P384)
