# SPDX-License-Identifier: Apache-2.0
"""The container image of `make dist` and `make image`. The tests do the work of the container runtime themselves."""
import hashlib
import json
import os
import shutil
import tarfile

from dist import ARCHS, DIST, VERSION, build, plugin_archive, released, unpack_archive
from lib import OUR_AGENT, OWN_UID, ROOT, TD, check, create_entry, free_port, has, run, same, test, tool
from packages import agent_conf

USER = 1000
IMAGE = ROOT + "/deploy/dist/image"

# Runs a command as the usual Helm chart does: with a read-only root, and volumes for the files that the server writes.
CONTAINER = r"""
cd "$ROOT"
mkdir -p proc dev
mount --bind . . && cd "$ROOT"
mount --rbind /proc proc && mount --rbind /dev dev
mount -t tmpfs none tmp && chmod 1777 tmp && mkdir -p tmp/spire-server/private
for v in config:run/spire/config data:run/spire/data socket:tmp/spire-server/private; do
    mount --bind "$VOLUMES/${v%%:*}" "${v#*:}"
done
cp /etc/hosts "$VOLUMES/hosts" && echo "127.0.0.1 only-in-hosts.example.org" >> "$VOLUMES/hosts"
touch etc/hosts && mount --bind "$VOLUMES/hosts" etc/hosts
mount -o remount,ro,bind .
exec env -i "$IMAGE_PATH" /usr/sbin/chroot --userspec=1000:1000 . "$@"
"""


def unpack(archive, folder, arch="amd64"):
    """Writes the files of one architecture to the folder, checks each digest, and returns the image's configuration."""
    with tarfile.open(archive) as t:
        blobs = {m.name: t.extractfile(m).read() for m in t.getmembers() if m.isfile()}

    def path_of(descriptor):
        return "blobs/" + descriptor["digest"].replace(":", "/")

    def blob(descriptor):
        data = blobs[path_of(descriptor)]
        same("digest and size", ("sha256:" + hashlib.sha256(data).hexdigest(), len(data)),
             (descriptor["digest"], descriptor["size"]))
        return data
    (top,) = json.loads(blobs["index.json"])["manifests"]
    choices = json.loads(blob(top)).get("manifests", [top])
    (chosen,) = [choice for choice in choices if choice["platform"]["architecture"] == arch]
    manifest = json.loads(blob(chosen))
    (docker,) = json.loads(blobs["manifest.json"])
    same("the names", [top["annotations"]["io.containerd.image.name"]],
         ["docker.io/library/" + name for name in docker["RepoTags"]])
    if chosen is choices[0]:
        same("the layers for docker load", docker["Layers"], [path_of(layer) for layer in manifest["layers"]])
    os.mkdir(folder)
    for layer in manifest["layers"]:
        with open(folder + ".layer", "wb") as f:
            f.write(blob(layer))
        tool("tar", "-xzpf", f.name, "-C", folder, "--numeric-owner")
        os.unlink(f.name)
    return json.loads(blob(manifest["config"]))


def read(path):
    with open(path, "rb") as f:
        return f.read()


@test("image-contents", needs="root make dist skopeo")
def contents(w):
    """Each architecture has the archive's programs, Debian 13, and what scanners and licenses require."""
    archive = released("-image.tar")
    for arch in ARCHS:
        root, tree = "%s/%s" % (w.dir, arch), unpack_archive(w, arch)
        image = unpack(archive, root, arch)
        same("the architecture", image["architecture"], arch)
        same("the entry point", [image["config"][key] for key in ("Entrypoint", "User", "WorkingDir")],
             [["/opt/spire/bin/spire-server", "run"], "1000:1000", "/opt/spire"])
        programs = [os.path.join(base, name) for base, _, names in os.walk(root) for name in names
                    if os.access(os.path.join(base, name), os.X_OK) and ".so" not in name]
        same("the programs", sorted(programs), ["%s/opt/spire/bin/%s" % (root, name) for name in
                                                ("spire-agent", "spire-server", "trefoil", "trefoil-agent")])
        for name in "trefoil", "trefoil-agent":
            check(read(root + "/opt/spire/bin/" + name) == read(tree + "/bin/" + name), name + " is not the archive's")
        has("the system", read(root + "/etc/os-release").decode(), 'VERSION_ID="13"')
        has("OpenSSL's record", read(root + "/var/lib/dpkg/status.d/libssl-dev").decode(),
            "Source: openssl\n", "Version: 3.5.", "Architecture: " + arch)
        for notice in "libc6/copyright", "trefoil/third-party/openssl.txt", "trefoil/sbom.cdx.json":
            check(read("%s/usr/share/doc/%s" % (root, notice)), notice + " is empty")
        for folder in "opt/spire", "run/spire/data", "var/lib/trefoil", "tmp/spire-server/private":
            same("the owner of " + folder, os.stat("%s/%s" % (root, folder)).st_uid, USER)
        seen = tool("skopeo", "--override-arch", arch, "inspect", "--config", "oci-archive:" + archive)
        same("the architecture that skopeo selects", json.loads(seen)["architecture"], arch)
    seen = tool("skopeo", "inspect", "--config", "docker-archive:" + archive)
    same("the architecture for docker load", json.loads(seen)["architecture"], "amd64")


@test("image-runs", limit=300, agent=True, needs="root make dist")
def runs(w):
    """The server runs as user 1000 with a read-only root. The image's agent attests, and a workload gets an SVID."""
    root, endpoint = w.dir + "/root", free_port()
    config = unpack(released("-image.tar"), root)["config"]
    w.server(name="partner", home="partner",
             server='federation { bundle_endpoint { address = "127.0.0.1" port = %d } }' % endpoint).start()
    s = w.server(home="socket")
    partner = {"bundle_endpoint_url": "https://only-in-hosts.example.org:%d" % endpoint,
               "bundle_endpoint_profile": [{"https_web": {}}]}
    server = {"trust_domain": TD, "data_dir": "/run/spire/data", "bind_address": "127.0.0.1", "bind_port": str(s.port),
              "log_level": "DEBUG", "jwt_issuer": "$ISSUER", "federation": {"federates_with": {"other.org": partner}}}
    plugins = {"KeyManager": [{"disk": {"plugin_data": {"keys_path": "/run/spire/data/keys.json"}}}],
               "NodeAttestor": [{"join_token": {"plugin_data": {}}}]}
    for volume in "config", "data", "socket":
        os.makedirs("%s/%s" % (w.dir, volume), exist_ok=True)
        os.chown("%s/%s" % (w.dir, volume), USER, USER)
    w.write("config/server.conf", json.dumps({"server": server, "plugins": plugins}))
    os.chmod(w.dir, 0o755)
    s.argv = ["unshare", "-m", "sh", "-e", "-c", CONTAINER, "sh", *config["Entrypoint"], "-expandEnv", "-config",
              "/run/spire/config/server.conf"]
    s.env = {"ROOT": root, "VOLUMES": w.dir, "IMAGE_PATH": config["Env"][0]}
    s.start()
    has("the server's user", read("/proc/%d/status" % s.pid).decode(), "Uid:\t1000\t1000\t1000\t1000")
    same("the owner of the database", os.stat(w.dir + "/data/state.db").st_uid, USER)
    # This error shows that libcurl works, that /etc/hosts is read, and that the image's roots are used.
    s.wait_log("x509: unable to get local issuer certificate", 20)

    inside = ["nsenter", "-t", str(s.pid), "-m", "--root", "--wd"]
    same("the health check", run(inside + ["-S", "1000", "-G", "1000", "/opt/spire/bin/spire-server", "healthcheck"]),
         (0, "Server is healthy.\n", ""))
    node = "spiffe://example.org/node"
    token = json.loads(s.cli("token", "generate", "-spiffeID", node, "-output", "json"))["value"]
    create_entry(s, "web", node, OWN_UID)
    a = w.agent(s, binary=OUR_AGENT)
    w.write("config/agent.conf", agent_conf(dir="/tmp/agent", sock="/run/spire/data/agent.sock",
                                            address="only-in-hosts.example.org", port=s.port))
    a.argv = inside + ["/opt/spire/bin/spire-agent", "run", "-config", "/run/spire/config/agent.conf"]
    a.sock, a.env = w.dir + "/data/agent.sock", {"RUNTIME_DIRECTORY": "/tmp"}
    a.start(token).wait_x509("web")
    same("the exit status after SIGTERM", s.stop(), 0)


def plugins_of(w):
    """A directory like that of deploy/plugins, with a small program in place of SPIRE's plugins."""
    os.mkdir(w.dir + "/plugins")
    shutil.copy("/bin/true", w.dir + "/plugins/spire-plugins")
    return w.dir + "/plugins"


@test("image-make", limit=400, needs="root make dist")
def make_image(w):
    """`make image` builds this machine's architecture, with a name and plugins. The umask has no effect."""
    released("-image.tar")
    archive = w.dir + "/image.tar"
    out = build("sh", "-c", 'umask 077; exec make -s -C "$0" image "$@"', ROOT, "INPUTS=%s/inputs.txt" % DIST,
                "IMAGE=" + archive, "TAG=mine:1", "PLUGINS=" + plugins_of(w))
    has("the output", out, archive + ": mine:1 for amd64, ", "sha256:")
    base, _, programs = unpack(archive, w.dir + "/mine")["rootfs"]["diff_ids"]
    same("the other layers", [base, programs], unpack(released("-image.tar"), w.dir + "/all")["rootfs"]["diff_ids"])
    tool("/usr/sbin/chroot", "--userspec=1000:1000", w.dir + "/mine", "/opt/spire/lib/trefoil/plugins/spire-plugins")


@test("image-plugins", limit=400, needs="root make dist plugins")
def image_plugins(w):
    """In an image from a plugin archive, the server runs a plugin as user 1000."""
    released("-image.tar")
    archive, root = w.dir + "/image.tar", w.dir + "/root"
    build(IMAGE, "-p", plugin_archive(w), archive, env={**os.environ, "INPUTS": DIST + "/inputs.txt"})
    unpack(archive, root)
    check(os.path.exists(root + "/usr/share/doc/trefoil-plugins/sbom.cdx.json"), "the image lacks the plugins' SBOM")
    os.chmod(w.write("root/server.conf", 'server { trust_domain = "example.org" data_dir = "/run/spire/data" }\n'
                     'plugins { KeyManager "memory" {} NodeAttestor "http_challenge" { plugin_data {} } }\n'), 0o644)
    out = tool("unshare", "--mount", "--net", "sh", "-ec",
               'mkdir -p $0/proc $0/dev; mount -t proc proc $0/proc; mount --rbind /dev $0/dev; TMPDIR=/tmp '
               '/usr/sbin/chroot --userspec=1000:1000 $0 /opt/spire/bin/trefoil validate /server.conf 2>&1', root)
    has("validate", out, "is valid", "The plugins are from SPIRE")


@test("image-refused", limit=30, needs="dpkg")
def refused(w):
    plugins, archive = plugins_of(w), w.dir + "/trefoil-%s-image.tar" % VERSION
    for args, text in (
            (["-t", "Trefoil:1", archive],
             "invalid image name 'Trefoil:1': expected NAME:TAG, with NAME in lower case"),
            (["-p", w.dir, archive], "no plugins found in {0}; build them with deploy/plugins -o {0}".format(w.dir)),
            (["-p", plugins, archive, "arm64"],
             "the plugins in %s are for amd64, but the image is for arm64" % plugins),
            ([archive, "i386"], "there is no portable build for the architecture 'i386'; use amd64 or arm64")):
        same(" ".join(args), run([IMAGE, *args]), (1, "", "dist: %s\n" % text))
    same("the files afterwards", os.listdir(w.dir), ["plugins"])
