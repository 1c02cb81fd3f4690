# SPDX-License-Identifier: Apache-2.0
"""Enrolled machines return to a cluster that is restored or recovered a month after its loss."""
import json
import os
import time

from backup_restores import HOUR, keygen
from clocks import DAY
from hsm import SOFTHSM, Token
from installation import WALKED, Installation
from late_restores import BackedUp, stored_bundle
from lib import check, has, same, test, until
from offline_root import Pki
from plugins import Plugin

LATE = "Warning: the CAs in this backup expired at"


@test("return-late-restore", slow=True)
def late_restore(w):
    """The cluster is lost just before `Usable until`, when the agents have new keys. One keeps running, one starts
    after the restore, and one starts when the backup's CAs are pruned. Banned agents stay out."""
    site = BackedUp(w)
    running, off, last, banned, banned_later = map(site.enroll, ("running", "off", "last", "ban1", "ban2"))
    banned.agent.kill()
    site.cli("agent", "ban", "ban1")
    site.resume_at(13 * HOUR, running, off, last, banned_later)
    until("the next CA is prepared", lambda: site.cli("bundle", "show").count("BEGIN") == 2, 30)
    backup, old_ca = site.back_up(), site.cli("bundle", "show").split("-----")[2]
    site.cli("agent", "ban", "ban2")
    until("the agent learns of its ban", lambda: not banned_later.agent.alive(), 30)
    site.resume_at(31 * HOUR, running, off, last)
    until("the agent has a CA that the backup lacks", lambda: len(stored_bundle(off)[1]) == 3, 60)
    site.lose_server()
    off.agent.kill()
    last.agent.kill()

    site.clock.set(92 * DAY)
    has("too late", site.restore(backup, code=1), "max_absence ended at", "-newCA")
    site.clock.set(30 * DAY)
    drill = json.loads(site.node.run("drill", "restore", backup, "-identity", site.identity, "-output", "json"))
    same("the drill", [drill[key] for key in ("validity", "x509_svid_verified", "agents_cannot_return")],
         ["late", True, 0])
    has("inspect", site.node.run("snapshot", "inspect", backup, "-identity", site.identity), "Restore before   : 2",
        "(the cluster must have been lost by then)")
    offline = "snapshot", "restore", backup, "-identity", site.identity, "-dry-run", "-config"
    has("snapshot restore", site.node.run(*offline, str(site.node.conf)), "Cannot return    : 0 agents")
    no_returns = w.write("off.conf", site.node.conf.read_text().replace('# max_absence = "2160h"', 'max_absence = "0"'))
    has("without returns", site.node.run(*offline, no_returns, code=1), "whose max_absence is not 0")
    said = site.restore_and_start(backup)
    has("the restore", said, LATE, "Cannot return: 0 agents", "Deadline for agents")
    check("has passed" not in said, said)
    site.serves(running)
    site.bring_back(off)
    site.is_refused(banned)
    site.is_refused(banned_later)

    site.resume_pruning_at(33 * DAY)
    until("the backup's CAs are pruned", lambda: old_ca not in site.cli("bundle", "show"), 30)
    site.bring_back(last)
    check("handover" not in site.cli("ca", "list", "-output", "json") + site.cli("status", "-all"), "a listed record")
    site.node.server.stop()
    site.node.run("export", "spire", "-config", str(site.node.conf), "-to", w.dir + "/spire.db")


@test("return-late-restore-upstream", slow=True)
def late_restore_upstream(w):
    """An old image of an agent's disk is refused before the restore, and after the real agent's return. The restore
    counts an agent that was absent for too long."""
    site = BackedUp(w, init=("-upstream", Pki(w).installed))
    retired = site.enroll("retired")
    site.resume_at(70 * DAY)
    host = site.enroll()
    backup = site.back_up()
    host.agent.kill()
    images = [site.image(host, name) for name in ("image1", "image2")]
    site.resume_at(70 * DAY + 5 * HOUR, host)
    site.is_refused(images[0])
    site.cut_power()
    site.lose_server()

    site.clock.set(100 * DAY)
    same("the count", json.loads(site.restore(backup, "-dry-run", "-output", "json"))["agents_cannot_return"], 1)
    has("the restore", site.restore_and_start(backup), "Cannot return: 1 agent (")
    has("agent show", site.cli("agent", "show", retired.name), "(this time has passed)")
    site.bring_back(host)
    check(WALKED not in host.agent.log(), "the agent has needed a CA handover")
    site.is_refused(images[1])


@test("return-outdated-backup", slow=True)
def outdated_backup(w):
    """The cluster has run beyond `Usable until`. The agent refuses the restored cluster, and keeps its bundle."""
    site = BackedUp(w)
    host = site.enroll()
    backup = site.back_up()
    site.resume_at(2 * DAY, host)
    site.cut_power()
    site.lose_server()
    site.clock.set(30 * DAY)
    before, mark = stored_bundle(host), len(host.agent.log())
    has("the restore", site.restore_and_start(backup), LATE, "Otherwise, use a newer backup")
    site.start_agent(host)
    until("the agent refuses", lambda: "Cannot follow the CA handovers" in host.agent.log()[mark:], 30,
          (lambda: WALKED in host.agent.log()[mark:], host.agent.log))
    same("the agent's bundle", stored_bundle(host), before)


@test("return-late-recovery", slow=True)
def late_recovery(w):
    """The survivor has missed changes of the bundle, so its sequence number is below the agent's."""
    site = Installation(w, 3)
    host = site.enroll()
    survivor = site.nodes[2]
    known = int(json.loads(survivor.ask("bundle", "show", "-output", "json"))["sequence_number"])
    survivor.server.kill()
    for _ in range(6):
        site.cli("localauthority", "jwt", "prepare")
    until("the agent has the changes", lambda: stored_bundle(host)[0] >= known + 6, 60)
    site.cut_power()
    site.clock.set(30 * DAY)
    survivor.run("cluster", "recover", "-dataDir", survivor.data, "-yes")
    site.start_servers([survivor])
    site.start_agent(host)
    site.serves(host)
    has("the agent's log", host.agent.log(), WALKED)


def returns_with(w, key_manager):
    """After a month off, and after a late restore."""
    site = BackedUp(w, key_manager)
    host = site.enroll()
    site.resume_at(30 * DAY, host)
    backup = site.back_up()
    site.cut_power()
    site.lose_server()
    site.clock.set(60 * DAY)
    has("the restore", site.restore_and_start(backup), LATE)
    site.bring_back(host)
    same("the walks", host.agent.log().count(WALKED), 2)


@test("return-encrypted-keys", slow=True)
def encrypted_keys(w):
    returns_with(w, 'KeyManager "disk" { plugin_data { keys_path = "%s/n1\'s files/data/keys.json" '
                    'encryption_key_file = "%s" } }' % (w.dir, keygen(w, "keys.key")[0]))


@test("return-external-key-manager", slow=True)
def external_key_manager(w):
    returns_with(w, Plugin(w, "KeyManager").block)


@test("return-pkcs11", needs="softhsm")
def pkcs11(w):
    token = Token(w)
    os.environ.update(token.env)
    returns_with(w, 'KeyManager "pkcs11" { plugin_data { module_path = "%s" token_label = "%s" pin_file = "%s" } }' %
                 (SOFTHSM, token.label, token.pin_file))


@test("return-after-emergency-rotation", slow=True)
def emergency_rotation(w):
    """The reports name the agent that is offline, and advise no new token."""
    site = Installation(w)
    host = site.enroll("away")
    site.cut_power()
    site.clock.set(5 * HOUR)
    site.start_servers()
    agent = json.loads(site.cli("agent", "show", "away", "-output", "json"))
    same("the end of the absence", agent["trefoil"]["can_return_until"], int(agent["x509svid_expires_at"]) + 90 * DAY)
    has("agent show", site.cli("agent", "show", "away"),
        time.strftime("Can return until  : %Y-%m-%d %H:%M:%S", time.localtime(agent["trefoil"]["can_return_until"])))
    result = json.loads(site.cli("ca", "rotate", "-emergency", "-yes", "-bundleWait", "1s", "-svidWait", "1s",
                                 "-output", "json"))
    same("the agents that are offline", result["offline_agents"], ["spiffe://%(trust_domain)s%(path)s" % agent["id"]])
    warnings = "\n".join(result["warnings"]) + site.nodes[0].stderr
    same("the plan and the result name it", warnings.count("these agents are offline, and can return: away."), 2)
    check("and token" not in warnings, warnings)
    site.start_agent(host)
    site.serves(host)
