#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Builds from source on a bare Debian, as docs/install.md describes. The checks use HEAD, and not uncommitted changes.
# One compilation for each release serves both checks.

# Runs in the bare system. An ordinary user clones and builds, and root installs.
debian_build_inside() {
	set -eux
	as_user() { runuser -u builder -- "$@"; }
	apt-get update -q
	apt-get install -qy --no-install-recommends git
	useradd --create-home builder
	chown -R builder: /in/trefoil.git
	cd /home/builder
	as_user git clone -q file:///in/trefoil.git trefoil
	cd trefoil
	deploy/deps
	as_user make -j"$(nproc)"
	make install
	[ -z "$(find . ! -user builder)" ]

	# A failure here concerns only the check of the packages.
	{ deploy/deps --packages && as_user make deb && cp build/deb/*.deb /out/; } > /out/deb.log 2>&1 || true

	cd /
	rm -r /home/builder/trefoil /in/trefoil.git
	if as_user /usr/local/share/trefoil/demo > /out/demo.log 2>&1; then touch /out/demo-passed; fi
	/usr/local/share/trefoil/uninstall
	find /usr/local -name '*trefoil*' -o -name 'spire-*' > /out/left-behind
}

debian_build() { # RELEASE: leaves the results in $SHARED/debian-RELEASE
	git init -q --bare -b main trefoil.git
	git -C trefoil.git fetch -q --depth 1 "file://$ROOT" HEAD:main
	"$ROOT/tests/bare-debian" -no-sources -in trefoil.git -out "$SHARED/debian-$1" "$1" \
		"$(declare -f debian_build_inside); debian_build_inside"
}

debian_source() { # RELEASE
	needs_bare_debian
	once "debian-build-$1" debian_build "$1"
	cd "$SHARED/debian-$1" || return
	cat demo.log left-behind
	[ -e demo-passed ] || fail "the demo of the installation failed"
	[ ! -s left-behind ] || fail "uninstall left files in /usr/local"
}

# Runs in a second bare system, which has no compiler and no backports.
debian_packages_inside() {
	set -eux
	cd /in
	apt-get update -q
	apt-get install -qy --no-install-recommends ./*.deb
	for name in trefoil trefoil-agent; do ldd /usr/bin/$name | grep libcrypto; done
	runuser -u nobody -- /usr/share/trefoil/demo
	apt-get purge -qy trefoil trefoil-agent
	[ ! -e /usr/share/trefoil ]
}

debian_packages() { # RELEASE
	needs_bare_debian
	once "debian-build-$1" debian_build "$1"
	local built=$SHARED/debian-$1
	cat "$built/deb.log"
	compgen -G "$built/trefoil_*+deb$1_*.deb" || fail "make deb did not build a package for Debian $1"
	"$ROOT/tests/bare-debian" -no-sources -in "$built"/trefoil_*.deb -in "$built"/trefoil-agent_*.deb "$1" \
		"$(declare -f debian_packages_inside); debian_packages_inside"
}

for release in 12 13; do
	check "source-debian-$release" debian_source "$release"
	check "deb-debian-$release" debian_packages "$release"
done

# After an upgrade of the system, Debian 13 has the packages for Debian 12. Their units move from /lib to /usr/lib.
debian_upgrade_inside() {
	set -eux
	apt-get update -q
	for release in 12 13; do
		apt-get install -qy --no-install-recommends /in/debian-$release/trefoil{,-agent}_*.deb
		for name in trefoil trefoil-agent; do
			dpkg-query -W -f '${Version}' $name | grep "+deb$release$"
			$name --version
			[ -f /usr/lib/systemd/system/$name.service ]
		done
	done
}

debian_upgrade() {
	needs_bare_debian
	once debian-build-12 debian_build 12
	once debian-build-13 debian_build 13
	"$ROOT/tests/bare-debian" -no-sources -in "$SHARED/debian-12" -in "$SHARED/debian-13" 13 \
		"$(declare -f debian_upgrade_inside); debian_upgrade_inside"
}

check deb-upgrade-12-to-13 debian_upgrade
