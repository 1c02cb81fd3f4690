#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# The arm64 programs under qemu-user. glibc.sh has the helper functions, and runs the demo of the arm64 archive.
# An emulator on amd64 keeps the strong memory ordering of amd64, so only the tier tsan can find a missing barrier.

# Runs as the image's user, with the image's loader and libraries.
image_inside() {
	local user=(unshare --map-user=1000 --map-group=1000 --root=root-arm64 --wd=/opt/spire) server
	"${user[@]}" /opt/spire/bin/spire-agent --version
	"${user[@]}" /opt/spire/bin/spire-server run -config /run/spire/config/server.conf &
	server=$!
	# shellcheck disable=SC2064 # the variable is local
	trap "kill -9 $server" EXIT
	until "${user[@]}" /opt/spire/bin/spire-server healthcheck; do
		kill -0 $server
		[ $SECONDS -lt 300 ]
		sleep 0.5
	done
	"${user[@]}" /opt/spire/bin/spire-server x509 mint -spiffeID spiffe://example.org/job | grep CERTIFICATE
	kill $server
	wait $server
	trap - EXIT
}

arm64_image() {
	local image layer
	image=$(compgen -G "$ROOT/build/dist/trefoil-[0-9]*-image.tar") || skip "needs the files of make dist"
	command -v skopeo jq > /dev/null || skip "needs skopeo and jq"
	needs_isolation arm64
	skopeo --insecure-policy --override-arch arm64 copy "oci-archive:$image" dir:image
	mkdir root-arm64
	for layer in $(jq -r '.layers[].digest' image/manifest.json); do
		tar -C root-arm64 --no-same-owner -xpf "image/${layer#*:}"
	done
	[ -e root-arm64/lib/ld-linux-aarch64.so.1 ] || fail "the image has no loader for arm64"
	cat > root-arm64/run/spire/config/server.conf <<- END
		server { trust_domain = "example.org" data_dir = "/run/spire/data" bind_address = "127.0.0.1" }
		plugins {
		  KeyManager "disk" { plugin_data { keys_path = "/run/spire/data/keys.json" } }
		  NodeAttestor "join_token" { plugin_data {} }
		}
	END
	# Debian 13's libraries sign their return addresses if the processor can, also on the stacks of tasks.
	QEMU_CPU=max,pauth-impdef=on isolated bash -ec "$(declare -f image_inside); image_inside"
}

# In the cluster demo, each node changes its architecture at each restart, and so opens the other one's data.
arm64_mixed() {
	glibc_root 2.34 amd64
	glibc_root 2.34 arm64
	mkdir mixed
	echo arm64 | tee mixed/n1.conf > mixed/n3.conf
	echo amd64 > mixed/n2.conf
	cat > mixed/trefoil <<- 'END'
		#!/bin/bash
		here=${0%/*} arch=amd64
		if [ "$1" = run ]; then
			arch=$(< "$here/${3##*/}")
			echo "$arch" >> "$here/starts"
			if [ "$arch" = amd64 ]; then echo arm64; else echo amd64; fi > "$here/${3##*/}"
		fi
		exec "$here/../$arch/trefoil" "$@"
	END
	chmod +x mixed/trefoil
	cp arm64/trefoil-agent mixed
	isolated archive-amd64/demo -server mixed/trefoil cluster
	[ "$(sort -u mixed/starts | wc -l)" = 2 ] || fail "the nodes had only one architecture"
}

# The releases wrote this data on amd64.
arm64_released_data() {
	local data
	glibc_root 2.34 arm64
	for data in "$ROOT"/tests/released/*.tar.gz; do
		isolated "$ROOT/tests/released/data" -check arm64/trefoil "$data"
	done
}

arm64_unit() {
	[ -e "$ROOT/build/portable/inputs.txt" ] || skip "needs the files of make dist"
	needs_isolation arm64
	PATH=/usr/lib/ccache:$PATH "$ROOT/tests/unit/run" -arm64 -v | tee results || true
	echo "$(grep -c '^ok ' results) passed, $(grep -c '^skip ' results) skipped"
	grep -q '^ok ' results && ! grep '^FAIL ' results
}

check arm64-image arm64_image
check arm64-mixed arm64_mixed
check arm64-released-data arm64_released_data
check arm64-unit arm64_unit
