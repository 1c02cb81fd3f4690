#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The archives of `make dist` on a bare Debian, and a second build of them.

dist_archive() { # ARCH: sets the variable `archive`
	archive=$(compgen -G "$ROOT/build/dist/trefoil-[0-9]*-linux-$1.tar.gz") || skip "needs the files of make dist"
}

# Runs in the bare system, which has no network.
archive_inside() {
	set -eux
	tar -xf /in/trefoil-*-amd64.tar.gz
	(cd trefoil-*-amd64 && ./install)
	rm -r /in trefoil-*
	trefoil --version | grep 'OpenSSL 3\.5\..* is built into'
	runuser -u nobody -- /usr/local/share/trefoil/demo
	/usr/local/share/trefoil/uninstall
	[ -z "$(find /usr/local -name '*trefoil*' -o -name 'spire-*')" ]
}

refused_inside() {
	set -eux
	tar -xf /in/trefoil-*-arm64.tar.gz
	if sh trefoil-*-arm64/install 2> error; then exit 1; fi
	[ "$(grep -c . error)" = 1 ]
	grep 'linux-amd64.tar.gz' error
	[ -z "$(find /usr/local -type f)" ]
}

archive_on_debian() { # RELEASE ARCH FUNCTION
	local archive
	needs_bare_debian
	dist_archive "$2"
	"$ROOT/tests/bare-debian" -no-sources -offline -in "$archive" "$1" "$(declare -f "$3"); $3"
}

# Runs in a bare system, so the user, the paths, the caches, the time and the installed packages are all different.
second_build_inside() {
	set -eux
	/trefoil/deploy/deps --dist
	useradd --create-home builder
	cp -r /trefoil /home/builder/elsewhere
	chown -R builder: /home/builder
	runuser -u builder -- env TZ=Asia/Tokyo CFLAGS=-O0 SOURCE_DATE_EPOCH="$1" \
		sh -c 'umask 077; make -C ~/elsewhere dist INPUTS=/in/inputs.txt'
	cp /home/builder/elsewhere/build/dist/* /out
}

dist_reproducible() {
	local archive release
	needs_bare_debian
	dist_archive amd64
	git -C "$ROOT" diff --quiet HEAD || skip "the second build uses HEAD, so commit your changes first"
	# shellcheck source=/dev/null
	release=$(. /etc/os-release && echo "$VERSION_ID")
	# The build tools must have the same versions as on this machine.
	"$ROOT/tests/bare-debian" -in "$ROOT/build/dist/inputs.txt" -out second "$release" \
		"$(declare -f second_build_inside); second_build_inside $(git -C "$ROOT" log -1 --format=%ct)"
	diff "$ROOT/build/dist/SHA256SUMS" second/SHA256SUMS && return
	diff "$ROOT"/build/dist/*-amd64.cdx.json second/*-amd64.cdx.json || true
	fail "the second build differs; if the SBOMs name different build tools, update this machine's packages"
}

# Releases are built on Debian 12. This check covers the newer compiler, and the packages of a plain deploy/deps.
image_built_on_debian_13() {
	needs_bare_debian
	"$ROOT/tests/bare-debian" 13 'set -eux; deploy/deps; make image
		tar -xOf build/trefoil-[0-9]*-image.tar index.json | grep "library/trefoil:"
		deploy/demo -server build/portable/amd64/trefoil cluster'
}

for release in 12 13; do check "archive-debian-$release" archive_on_debian "$release" amd64 archive_inside; done
check archive-arm64-refused archive_on_debian 12 arm64 refused_inside
check dist-reproducible dist_reproducible
check dist-on-debian-13 image_built_on_debian_13
