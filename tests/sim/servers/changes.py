# SPDX-License-Identifier: Apache-2.0
"""Membership changes for the random scenario. A change begins in a healthy cluster, faults hit it at any moment, and
finish() repeats it until it has taken effect."""
from sim import OK, Call, Fail, Node

NODES_MAX = 15  # world.h


class Change:
    def __init__(self, operator, node):
        self.operator, self.sim, self.node = operator, operator.sim, node

    def ask(self):
        """Sends the request to a random member, and returns the Call."""
        node = self.sim.dice.choice([n for n in self.operator.with_role("voter") if n is not self.node])
        return Call(node, "Cluster." + type(self).__name__, {"name": self.node.name})

    def begin(self):
        self.ask()

    def finish(self):
        def succeeds():
            call = self.ask()
            self.sim.say("%s %s: %s %s", type(self).__name__, self.node.name, call.wait(70), call.text)
            if "transfer leadership first" in call.text:
                Call(self.node, "Cluster.Transfer", {}).wait(30)
            return call.code == OK
        self.sim.until("%s %s" % (type(self).__name__, self.node.name), succeeds, 150, every=1)


class Promote(Change):
    pass


class Demote(Change):
    pass


class Remove(Change):
    def begin(self):
        self.node.may_exit = True
        super().begin()

    def finish(self):
        super().finish()
        self.sim.kill(self.node)
        self.sim.cluster.nodes.remove(self.node)


class Join(Change):
    def begin(self):
        request = {"ttl_s": 24 * 3600, "signer": self.node.role == "signer"}
        self.node.flags = "-join", self.sim.leader().call("Cluster.Token", request)["token"]
        self.node.may_exit = True  # it gives up if no member answers, or if a clock is wrong
        self.sim.cluster.nodes.append(self.node)
        self.sim.start(self.node)

    def finish(self):
        def has_joined():
            self.sim.revive()
            try:
                return self.node.member(self.node.name)["role"] != "learner"
            except (OSError, Fail, StopIteration):
                return False
        self.sim.until("%s has joined" % self.node.name, has_joined, 150, every=0.5)
        self.node.may_exit = False


class Move(Change):
    def begin(self):
        self.sim.kill(self.node)
        self.node.move()
        self.sim.start(self.node)

    def finish(self):
        pass


class RotateKey(Change):
    def begin(self):
        Call(self.node, "Cluster.RotateKey", {"force": self.sim.dice.random() < 0.5})

    def finish(self):
        pass


class Operator:
    """Chooses changes that keep three to five voters running."""

    def __init__(self, sim, env):
        self.sim, self.env, self.change, self.load = sim, env, None, None

    def with_role(self, role):
        return [n for n in self.sim.cluster.nodes if n.role == role]

    def non_voters(self):
        return [n for n in self.sim.cluster.nodes if n.role != "voter"]

    def new_node(self, role):
        node = Node(self.sim, "n%d" % (len(self.sim.servers) + 1), env=self.env)
        node.role = role
        return node

    def choose(self):
        dice, nodes = self.sim.dice, self.sim.cluster.nodes
        voters, others = self.with_role("voter"), self.non_voters()
        choices = [(Move, self.sim.leader()), (Move, dice.choice(nodes)), (RotateKey, dice.choice(nodes))]
        if len(voters) > 3:
            choices += [(Remove, voters[0]), (Remove, dice.choice(voters)), (Demote, dice.choice(voters))]
        if others:
            choices += [(Promote if len(voters) < 5 else Remove, dice.choice(others))] * 2
        if len(nodes) < 5 and len(self.sim.servers) < NODES_MAX - 3:  # three may be needed for replace()
            choices += [(Join, "voter"), (Join, "voter"), (Join, "signer")]
        kind, subject = dice.choice(choices)
        return kind(self, self.new_node(subject) if kind is Join else subject)

    def begin(self, change=None):
        self.change = change or self.choose()
        self.sim.say("begin: %s %s", type(self.change).__name__, self.change.node.name)
        if self.load is not None:  # a signer refuses writes
            self.load.move_to([n for n in self.with_role("voter") if not isinstance(self.change, Demote) or
                               n is not self.change.node])
        self.change.begin()

    def recover(self):
        """Heals all faults, and completes the change."""
        self.sim.revive()
        if self.change is not None:
            self.change.finish()
        self.change = None
        self.sim.recover()
        members = {m["name"]: m for m in self.sim.leader().status()["members"]}
        for node in self.sim.cluster.nodes:  # the autopilot also moves votes, while a voter is absent
            node.role = "voter" if members[node.name]["voter"] else members[node.name]["role"]

    def perform(self, change):
        self.begin(change)
        self.recover()

    def replace(self, old):
        self.perform(Join(self, self.new_node("voter")))
        self.perform(Remove(self, old))
