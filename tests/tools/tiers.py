# SPDX-License-Identifier: Apache-2.0
"""The test tiers and their steps. tests/tools/runner.py runs them, and tests/README.md describes them."""
import glob
import os
from typing import NamedTuple

from records import HARNESS, PRODUCT, UNIT_HARNESS

CORES = len(os.sched_getaffinity(0))


class Step(NamedTuple):
    """A shell command that prints a line for each test: "ok NAME", "FAIL NAME: why" or "skip NAME: why".

    The steps of one lane run in order, and the lanes run side by side. Steps that keep all cores busy share the lane
    "cpu". Steps that mostly wait have other lanes, so that the machine computes while they wait.
    """
    name: str
    command: str
    lane: str = "cpu"
    after: tuple = ()     # the names of the steps that must have passed
    single: bool = False  # the command is one test, and its exit status is the result
    awaits: tuple = ()    # the steps that must have finished, with any result, if the run has them
    reads: str = ""       # a pattern for the paths that decide the result; "": all. None: the step always runs
    harness: str = ""     # "e2e" or "unit": tests/tools/records.py knows the inputs of each test
    items: tuple = ()     # the tests to run, as more arguments

    def line(self):
        return " ".join((self.command, *self.items))


class Tier(NamedTuple):
    packages: str  # the option of deploy/deps
    steps: list
    peers: str = ""  # the programs that tests/peer/tool must provide


def build(mode, targets="all"):
    return Step("build-" + mode, "make -j%d MODE=%s %s" % (CORES, mode, targets), single=True, reads=None)


def end_to_end(*fields, **more):
    return Step(*fields, harness="e2e", **more)


def unit(name, flags, *fields, **more):
    return Step(name, "tests/unit/run -v " + flags, *fields, harness="unit", **more)


def simulation(name, mode, seeds):
    program = "build/%s/tests/simulator" % mode
    return Step(name, "make -s -j%d MODE=%s %s && %s -s $SEED -n %d" % (CORES, mode, program, program, seeds),
                after=("build-" + mode,), single=True, reads=PRODUCT + "|tests/(sim|lib)/")


def exploration(name, test, size):
    program = "build/release/tests/test_" + test
    return Step(name, "make -s %s && %s %s" % (program, size, program), after=("build-release",), single=True,
                reads=UNIT_HARNESS + "|tests/unit/test_" + test)


def lint(name, reads=None, lane="lint", **more):
    return Step("lint-" + name, "tests/lint " + name, lane, reads=reads and reads + "|tests/lint", **more)


def get_peers(name, peers):
    return Step(name, 'for name in %s; do if why=$(tests/peer/tool $name 2>&1); then echo "ok $name"; '
                      'else echo "skip $name: $(tail -n 1 <<< "$why")"; fi; done' % peers, reads=None)


RELEASE, ASAN, TSAN = build("release"), build("asan"), build("tsan")
PLATFORM_PEERS = "qemu glibc-2.28-amd64 glibc-2.34-amd64 glibc-2.34-arm64"
KUBELET_PEERS = "containerd coredns csi helm kube kube-controllers kube-scheduler kubectl kubelet trust " \
                "spire 0.6.0 0.6.0-agent vm python-tools"
PEERS = "spire plugins ghostunnel pebble pilot-agent load trust envoy moto py-spiffe consul kube kubectl openssl " \
        "kube-controllers controller-manager vault promtool prometheus helm helm3 0.6.0 " \
        "glibc-2.34-amd64 containerd coredns csi kube-scheduler kubelet podcert exchange oidc-provider " \
        "actionlint cosign java-spiffe rust-spiffe trivy haproxy python-tools"
GET_PEERS = get_peers("peers", PEERS)
WITH_RELEASE, WITH_ASAN, WITH_PEERS = (RELEASE.name,), (ASAN.name,), (RELEASE.name, GET_PEERS.name)

# Go programs need less CPU if they seldom collect garbage, and have no idle threads that look for work.
LEAN_GO = "GOGC=400 GOMEMLIMIT=1GiB GOMAXPROCS=1"
E2E = "%s tests/e2e/run -v" % LEAN_GO
GOLDEN = "%s tests/golden/run -v -j %d" % (LEAN_GO, CORES)
SERVER, AGENT = "build/release/trefoil", "build/release/trefoil-agent"
OUR_AGENT = "SPIRE_AGENT=$PWD/build/release/spire-agent"
STOCK_AGENT = "SPIRE_AGENT=$(tests/peer/stock)/spire-agent"
# The suites have fixed waits and SVIDs that live for 10 s, so they take precedence over the steps beside them.
SUITES = "nice -n -10 tests/peer/suites -j %d" % (2 * CORES)

# Tests of the default tier that also use stock SPIRE when it is there.
MORE_WITH_STOCK = "recover-quorum-lost restore-new-cluster"
# End-to-end tests that run a second time on a build with a sanitizer: hostile input, and threads that hand work over.
UNDER_ASAN = "key-process-killed backup-without-keys monitor-reloaded-file " \
             "abuse config-hostile config-broken-state kill9-writers agent-join-token agent-x509pop agent-as-stock " \
             "agent-told agent-caller-dies federation-hostile federation-endpoint-abuse trust-go-spiffe-reads " \
             "samedomain-broken-into pod-certificates-versions pod-certificates-config pod-identities " \
             "exchange-invalid-tokens mistakes-report-limits"
UNDER_TSAN = "key-process-killed " \
             "days-kills plugin-killed pod-certificates-versions pod-identities exchange-keys"
# The soak tier adds these.
MORE_UNDER_ASAN = "config kill-and-go-on"
MORE_UNDER_TSAN = "cluster-leader-killed cluster-members states-alone"
# SPIRE's suites that also run with our agent.
AGENT_SUITES = "force-rotation-upstream-authority force-rotation-jwt-authority envoy-sds-v3 fetch-x509-svids " \
               "delegatedidentity sync-authorized-entries"
# Liveness cases for a busy machine: a hung disk, a blocked log, a cut link, a hung plugin, a rollback and a clone.
GRAY = "sync-hangs/leader log-blocked/leader link-cut/leader plugin-hangs/follower restored/follower cloned/follower"

# End-to-end tests that also run with the programs of `make dist`, because they exercise the built-in libraries.
PORTABLE = "backup-s3 backup-s3-failures backup-s3-moto publish-s3-dots federation-hostile pkcs11-agent " \
           "takeover-01-sqlite agent-x509pop cluster-leader-killed"
WITH_PORTABLE = "SERVER=build/portable/amd64/trefoil"
# Debian's ccache has a link for each compiler. Only the release tier builds for arm64 too.
DIST = Step("dist", "PATH=/usr/lib/ccache:$PATH make dist ARCHS=$DIST_ARCHS", single=True, reads=None)

# The archives contain newer libraries than Debian 12 has. These steps run the code that calls them, under ASan.
SYSROOT = Step("sysroot", "tests/shipped -sysroot", single=True, reads=None)
SHIPPED = Step("build-shipped", "tests/shipped", single=True, reads=None)
SHIPPED_UNITS = "tls* conn h2 grpc* channel endpoint fetch* http* roots acme webacme link link_hostile x509 csr jw* " \
                "key svid pem_file age store store_crash store_page_cache store_wal_writes checkpoint* snapshot " \
                "view copy"
SHIPPED_E2E = "federation-renegotiation federation-hostile federation-web federation-endpoint-abuse backup-s3 " \
              "backup-s3-failures publish-s3 exchange-keys abuse threat-http2-floods limits-logged kill9-writers " \
              "snapshot-save cluster-leader-killed agent-x509pop consumers-go"


def unit_files(patterns):
    return " ".join(sorted(os.path.basename(path)[len("test_"):-len(".c")] for pattern in patterns.split()
                           for path in glob.glob("%s/../unit/test_%s.c" % (os.path.dirname(__file__), pattern))))


GOLDEN_FILES = PRODUCT + "|tests/golden/"
SCENARIO_FILES = HARNESS + "|tests/(sim|crash)/|tests/e2e/(lib/|run)"

SCRIPTS = r"(.*/)?[^./]+$"  # their names have no extension
PYTHON_TOOLS = "tests/peer/pins/python-tools"
# They start at once, beside the build. The end-to-end tests wait for them, and would otherwise leave them little CPU.
QUICK_LINT = [
    *map(lint, "format json columns confined fuzzed map layout cited planted".split()),
    lint("python", SCRIPTS + r"|.*\.py$|" + PYTHON_TOOLS),
    lint("shell", r"(?!.*\.([ch]|py|md|go)$)"),
    lint("types", r"(?!tests/)(%s|.*\.py$)|%s" % (SCRIPTS, PYTHON_TOOLS)),
    lint("actions", r"\.github/|tests/peer/pins/"),
]
# These check what differs from the commit of tests/base. They run make or a compiler, so they use the builds' lane.
CHANGE_LINT = [lint("c", lane="cpu"), lint("go", lane="cpu")]
UNUSED = lint("unused", PRODUCT + "|tests/tools/unused", "cpu", after=WITH_ASAN)

OWN = [
    Step("layers", "make layers", single=True),
    Step("named", "tests/tools/named", single=True),
    Step("links", "tests/tools/links", single=True),
    Step("words", "tests/tools/words", single=True),
    Step("published", "tests/peer/publish -check"),
    RELEASE,
    end_to_end("e2e", "%s -own -j %d" % (E2E, 8 * CORES), "e2e", WITH_RELEASE, awaits=(QUICK_LINT[-1].name,)),
    Step("golden", "%s %s -own %s" % (OUR_AGENT, GOLDEN, SERVER), "golden", WITH_RELEASE, reads=GOLDEN_FILES),
    unit("unit", "-release -own -j %d" % (8 * CORES), after=WITH_RELEASE),
    simulation("sim", "release", 4),
]

FUZZ = Step("fuzz", "tests/fuzz/run -n 1000 -seed $SEED", after=WITH_ASAN, reads=UNIT_HARNESS + "|tests/fuzz/")
SLOW = [
    RELEASE,
    unit("unit-slow", "-release -slow", after=WITH_RELEASE),
    Step("golden-slow", "%s %s -slow %s" % (OUR_AGENT, GOLDEN, SERVER), "golden", WITH_RELEASE, reads=GOLDEN_FILES),
    ASAN,
    unit("unit-asan", "", after=WITH_ASAN),
    exploration("membership", "membership_explore", "MEMBERS=5"),
    simulation("sim-asan", "asan", 1),
    end_to_end("e2e-slow", "%s -slow -j %d" % (E2E, 4 * CORES), "e2e", WITH_RELEASE),
    Step("sim-servers", "tests/sim/servers/run -t 0 -first $SEED", after=WITH_RELEASE, reads=SCENARIO_FILES),
    FUZZ,
    Step("crash", "tests/crash/run -n 12 -seed $SEED", "more", WITH_ASAN, reads=SCENARIO_FILES),
]

GOLDEN_STOCK = Step("golden-stock-agent", "%s %s %s agent-purge agent-stock agent-workload nested" % (
    STOCK_AGENT, GOLDEN, SERVER), "more", WITH_PEERS, reads=GOLDEN_FILES + "|tests/peer/")
INTEROP = [
    RELEASE,
    ASAN,
    GET_PEERS,
    DIST,
    end_to_end("e2e-interop", "%s -interop -j %d" % (E2E, 4 * CORES), "e2e", WITH_PEERS, awaits=(DIST.name,)),
    # It follows e2e-interop in this lane, and takes precedence over the other lanes: Kubernetes has fixed deadlines.
    end_to_end("kubelets", "nice -n -10 env %s kubelets-install" % E2E, "e2e", WITH_PEERS + (DIST.name,)),
    Step("suites", SUITES, "suites", WITH_PEERS),
    Step("suites-our-agent", "%s -agent %s %s" % (SUITES, AGENT, AGENT_SUITES), "suites", WITH_PEERS),
    Step("suites-stock-server", "%s -agent %s -server stock join-token" % (SUITES, AGENT), "suites", WITH_PEERS),
    end_to_end("e2e-stock", "%s -j %d %s" % (E2E, CORES, MORE_WITH_STOCK), "more", WITH_PEERS),
    GOLDEN_STOCK,
    end_to_end("e2e-asan", "SERVER=build/asan/trefoil %s -j %d %s" % (E2E, CORES, UNDER_ASAN), "more",
               WITH_PEERS + WITH_ASAN),
    end_to_end("e2e-portable", "%s %s -j %d %s" % (WITH_PORTABLE, E2E, CORES, PORTABLE), "more",
               WITH_PEERS + (DIST.name,)),
    Step("platforms", "tests/platforms/run archive-debian-12 glibc-2.34-amd64 image-podman", "more", (DIST.name,)),
    Step("jepsen-checkers", "go test -C jepsen ./...", "more", single=True),
    Step("jepsen", "jepsen/run -sample 10 -seconds 6 -seed $SEED", "more", WITH_PEERS),
    Step("jepsen-apply", "jepsen/run -workload apply -mix -nemesis kill-leader,partition-leader,pause -seconds 6 "
         "-seed $SEED -out build/jepsen/apply", "more", WITH_RELEASE),
    # With these seeds, release 0.3.0 allows a restart that costs the quorum, and prints advice that is unsafe.
    Step("jepsen-operator", "jepsen/run -workload operator -mix -nemesis link-cut,disk-frozen,lost -seconds 25 "
         "-workers 4 -seed 13 -out build/jepsen/operator", "more", WITH_RELEASE),
    Step("jepsen-remedies", "jepsen/run -workload remedies -mix -nemesis lost,sync-hangs,peer-port -seconds 15 "
         "-workers 4 -seed 2 -out build/jepsen/remedies", "more", WITH_RELEASE),
    Step("jepsen-trust", "jepsen/run -workload revoke,federate -mix -nemesis kill-leader,partition-leader,pause "
         "-seconds 10 -workers 3 -seed $SEED -out build/jepsen/trust", "more", WITH_RELEASE),
    Step("jepsen-gray", "jepsen/run gray -untimed -j 6 %s" % GRAY, "more", WITH_RELEASE),
]

# CI must finish within 70 minutes on two cores with empty caches. Stock SPIRE's build alone takes 11 of them.
CI_PEERS = "spire plugins trust py-spiffe envoy trivy promtool haproxy 0.6.0"
CI_NEEDS = ",".join((CI_PEERS + " root systemd landlock age softhsm git dpkg ssh-keygen nginx shipped "
                     "system-libcurl jq").split())
CI_SUITES = "nested-rotation join-token entries spire-server-cli evict-agent rotation force-rotation-jwt-authority"
# moto is not in CI_NEEDS, so that CI runs only these of its tests.
CI_CLOUD = "docs-cloud-kms cloud-one-node-fails"
# The same holds for Helm and Chromium. An edit to the manual or to a help text can break these two tests.
CI_GENERATED = "helm-generated docs-site"
CI_ALL_PEERS = CI_PEERS + " moto helm helm3 python-tools"
GET_CI_PEERS = get_peers("peers-ci", CI_ALL_PEERS)
WITH_CI_PEERS = (RELEASE.name, GET_CI_PEERS.name)
CI = [
    *QUICK_LINT,
    *OWN,
    *CHANGE_LINT,
    GET_CI_PEERS,  # before the ASan build, which then uses the CPU while the tests with SPIRE wait
    SYSROOT,
    *SLOW,
    UNUSED,
    SHIPPED,
    unit("unit-shipped", "-shipped " + unit_files(SHIPPED_UNITS), after=(SHIPPED.name,)),
    end_to_end("e2e-shipped", "SERVER=build/portable/asan/trefoil %s -j %d %s" % (E2E, 2 * CORES, SHIPPED_E2E),
               after=(SHIPPED.name, GET_CI_PEERS.name)),
    end_to_end("e2e-ci", "%s -interop -with %s -j %d" % (E2E, CI_NEEDS, 4 * CORES), "e2e", WITH_CI_PEERS,
               awaits=(SYSROOT.name,)),
    end_to_end("e2e-asan-ci", "SERVER=build/asan/trefoil %s -with %s -j %d %s" % (E2E, CI_NEEDS, CORES, UNDER_ASAN),
               "e2e", WITH_CI_PEERS + WITH_ASAN),
    end_to_end("e2e-cloud-ci", "%s -j %d %s" % (E2E, CORES, CI_CLOUD), "e2e", WITH_CI_PEERS),
    end_to_end("e2e-generated-ci", "%s -j %d %s" % (E2E, CORES, CI_GENERATED), "e2e", WITH_CI_PEERS),
    Step("suites-ci", "%s %s" % (SUITES, CI_SUITES), "suites", WITH_CI_PEERS, awaits=("e2e-ci",)),
    GOLDEN_STOCK._replace(name="golden-stock-ci", lane="golden", after=WITH_CI_PEERS),
]

TSAN_STEPS = [
    TSAN,
    # In this lane it follows e2e-interop, whose many processes would leave these slow programs too little CPU.
    unit("unit-tsan", "-tsan", "e2e", (TSAN.name,)),
    GET_PEERS,
    end_to_end("e2e-tsan", "SERVER=build/tsan/trefoil %s -j %d %s" % (E2E, CORES, UNDER_TSAN),
               after=(TSAN.name, GET_PEERS.name)),
]

# Checks that compile Trefoil several more times. Run them before a release.
RELEASE_STEPS = [
    RELEASE,
    DIST,
    end_to_end("e2e-portable-all", "%s %s -own -slow -j %d" % (WITH_PORTABLE, E2E, 4 * CORES), after=(DIST.name,)),
    end_to_end("e2e-dist-all", "%s dist-files dist-sbom image-contents" % E2E, after=(RELEASE.name, DIST.name)),
    end_to_end("kubelets-all", "%s -kubelets -j %d" % (E2E, min(CORES, 4)), after=(RELEASE.name, DIST.name)),
    # Beside other tests, an emulated kubelet misses its deadlines.
    end_to_end("kubelets-vm", "%s -vm" % E2E, after=(RELEASE.name, DIST.name)),
    # Only with the archive's OpenSSL is a handshake too large for these links.
    Step("jepsen-mtu", "jepsen/run gray -server build/portable/amd64/trefoil mtu/leader mtu/follower",
         after=(DIST.name,)),
    Step("platforms-all", "tests/platforms/run", after=(DIST.name,)),
]

SOAK = [
    RELEASE,
    ASAN,
    TSAN,
    GET_PEERS,
    Step("unit-tsan-soak", "tests/unit/run -tsan -all", after=(TSAN.name,)),
    Step("e2e-tsan-soak", "SERVER=build/tsan/trefoil %s -j %d %s" % (E2E, CORES, MORE_UNDER_TSAN),
         after=(TSAN.name, GET_PEERS.name)),
    Step("e2e-asan-soak", "SERVER=build/asan/trefoil %s -j %d %s" % (E2E, CORES, MORE_UNDER_ASAN),
         after=WITH_PEERS + WITH_ASAN),
    Step("golden-cluster", "%s %s -cluster 3 %s" % (STOCK_AGENT, GOLDEN, SERVER), after=WITH_PEERS),
    Step("unit-soak", "tests/unit/run config hcl store_random topics", after=WITH_ASAN),
    exploration("rollout-soak", "rollout", "ROLLOUT_FULL=1"),
    exploration("rotation-soak", "rotation_model", "ROTATION_FAULTS=2"),
    Step("fuzz-soak", "tests/fuzz/run -n 1000000 -seed $SEED", after=WITH_ASAN),
    simulation("sim-soak", "asan", 2000),
    Step("sim-servers-soak", "tests/sim/servers/run -t 900 -first $SEED", after=WITH_RELEASE),
    Step("crash-soak", "tests/crash/run", after=WITH_ASAN),
    Step("e2e-soak", "%s -long -j %d" % (E2E, 3 * CORES), after=WITH_PEERS),
    Step("planted-soak", "jepsen/canary all | sed -u 's/^found /ok /'", after=WITH_RELEASE + WITH_ASAN),
    Step("jepsen-soak", "jepsen/run -seed $SEED", after=WITH_PEERS),
    *(Step("jepsen-operators-%d-soak" % n, "jepsen/run -workload operator,remedies -mix -nodes %d -seconds 600 "
           "-workers 4 -seed $((SEED + %d)) -out build/jepsen/operators-%d" % (n, n, n), after=WITH_RELEASE)
      for n in (3, 4, 5)),
    Step("jepsen-trust-soak", "jepsen/run -workload revoke,federate -mix -nemesis kill-leader,partition-leader,pause "
         "-seconds 600 -workers 3 -seed $SEED -out build/jepsen/trust", after=WITH_RELEASE),
    # These two judge times, so they run in the lane "cpu", where no other step runs beside them.
    Step("jepsen-gray-soak", "jepsen/run gray", after=WITH_RELEASE),
    Step("jepsen-calm-soak", "jepsen/run calm", after=WITH_RELEASE),
]

COVERED = build("coverage", "all test-programs")


def covered(name, command, lane="cpu", after=(), single=False):
    """A step on the build with coverage counters, which go into the step's own folder."""
    name = "coverage-" + name
    settings = "export SERVER=$PWD/build/coverage/trefoil LLVM_PROFILE_FILE=$PWD/build/coverage/profiles/%s/%s" % (
        name, "%c%m.profraw")
    return Step(name, "%s; %s" % (settings, command), lane, (COVERED.name, *after), single)


COVERAGE = [
    COVERED,
    covered("e2e", "%s -own -slow -j %d" % (E2E, 6 * CORES), "e2e"),
    covered("golden", "SPIRE_AGENT=$PWD/build/coverage/spire-agent %s $SERVER" % GOLDEN, "golden"),
    covered("unit", "tests/unit/run -v -coverage"),
    covered("sim", "build/coverage/tests/simulator -s $SEED -n 4", single=True),
    covered("sim-servers", "tests/sim/servers/run -t 0 -first $SEED"),
]

TIERS = {
    "own": Tier("--tests", OWN),
    "slow": Tier("--tests", SLOW),
    "interop": Tier("--interop", INTEROP, PEERS),
    "tsan": Tier("--interop", TSAN_STEPS, PEERS),
    "lint": Tier("--interop", [*QUICK_LINT, ASAN, UNUSED, *CHANGE_LINT]),
    "release": Tier("--release", RELEASE_STEPS, PLATFORM_PEERS + " " + KUBELET_PEERS),
    "soak": Tier("--interop", SOAK, PEERS),
    "coverage": Tier("--coverage", COVERAGE),
    "ci": Tier("--interop", CI, CI_ALL_PEERS),
    "gate": Tier("--interop", QUICK_LINT + OWN + CHANGE_LINT),  # tests/tools/gate.py adds the affected tests
}
