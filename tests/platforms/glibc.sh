#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The programs of the archives on the oldest supported glibc. They run in a chroot that has no other library, so they
# cannot load this machine's glibc. The arm64 programs run under qemu-user.

needs_isolation() { # ARCH
	local why
	[ "$(uname -m)" = x86_64 ] || skip "needs an amd64 machine"
	why=$("$ROOT/tests/platforms/isolate" true 2>&1) || skip "needs user namespaces: $why"
	[ "$1" = amd64 ] || why=$("$ROOT/tests/platforms/isolate" -arm64 true 2>&1) ||
		skip "needs qemu-user and Linux 6.7 or later: $why"
}

# Unpacks the archive into archive-ARCH, and makes root-ARCH with a glibc and the two programs.
glibc_root() { # VERSION ARCH
	local archive getconf
	dist_archive "$2"
	needs_isolation "$2"
	getconf=$("$ROOT/tests/peer/tool" "glibc-$1-$2") || skip "needs glibc $1 from conda-forge"
	mkdir "archive-$2"
	tar -C "archive-$2" --strip-components=1 --no-same-owner -xf "$archive"
	cp -a "${getconf%/bin/*}" "root-$2"
	cp "archive-$2"/bin/trefoil{,-agent} "root-$2/bin"
	mkdir "root-$2/etc"
	echo '127.0.0.1 localhost partner.example.org' > "root-$2/etc/hosts"
	echo 'hosts: files dns' > "root-$2/etc/nsswitch.conf"
	wrap_programs "$2" /bin/{trefoil,trefoil-agent,getconf}
	[ "$(isolated "$2/getconf" GNU_LIBC_VERSION)" = "glibc $1" ] || fail "the chroot does not have glibc $1"
}

wrap_programs() { # ARCH PATH...: writes the scripts ARCH/NAME, which run the programs in root-ARCH
	local path
	mkdir -p "$1"
	for path in "${@:2}"; do
		printf '#!/bin/bash\nexec /usr/sbin/chroot %q %q "$@"\n' "$WORK/root-$1" "$path" > "$1/${path##*/}"
		chmod +x "$1/${path##*/}"
	done
}

mount_and_run() { # COMMAND...
	local root name
	for root in root-*; do
		for name in /proc /dev "$TMPDIR"; do
			mkdir -p "$root$name"
			mount --rbind "$name" "$root$name"
		done
	done
	exec "$@"
}

# Runs a command of this machine that can use the wrappers. $TMPDIR has the same path in each chroot.
isolated() { # COMMAND...
	local options=()
	[ ! -d root-arm64 ] || options=(-arm64)
	mkdir -p t
	TMPDIR=$WORK/t SPIRE_AGENT='' "$ROOT/tests/platforms/isolate" "${options[@]}" \
		bash -ec "$(declare -f mount_and_run); mount_and_run \"\$@\"" isolated "$@"
}

demo_on_glibc() { # ARCH
	glibc_root 2.34 "$1"
	isolated "archive-$1/demo" -server "$1/trefoil"
	# The host name makes the servers use glibc's resolver for their HTTPS requests.
	sed -i 's,https://127.0.0.1,https://partner.example.org,' "archive-$1/share/trefoil/demo-federation"
	grep -q partner.example.org "archive-$1/share/trefoil/demo-federation"
	isolated "archive-$1/demo" -server "$1/trefoil" federation
}

# The shell is this machine's, but the script asks the old system's own getconf.
old_glibc_refused() {
	glibc_root 2.28 amd64
	! isolated amd64/trefoil --version || fail "the server starts on glibc 2.28, so the minimum could be lower"
	! isolated env PATH="$WORK/amd64:$PATH" archive-amd64/install --prefix "$WORK/prefix" > output 2>&1 ||
		fail "the install script accepts glibc 2.28"
	diff - output <<< "install: this system has glibc 2.28, but Trefoil needs glibc 2.34 or later;\
 use a newer system or the container image"
	[ ! -e prefix ] || fail "the install script has created files"
}

check glibc-2.28-refused old_glibc_refused
for arch in amd64 arm64; do check "glibc-2.34-$arch" demo_on_glibc "$arch"; done
