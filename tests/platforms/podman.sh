#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Follows "Run a server in a container" of docs/deploy/container-image.md with a real container engine.

# Keeps Podman's images and containers in the check's directory.
private_podman() {
	podman --root "$WORK/root" --runroot "$WORK/run" --tmpdir "$WORK/tmp" --storage-driver vfs --runtime runc \
		--cgroup-manager cgroupfs --events-backend none "$@"
}

podman_clean_up() {
	private_podman logs trefoil || true
	private_podman rm --all --force --volumes
	find /sys/fs/cgroup -depth -type d -path "*/$cgroup*" -exec rmdir {} + || true
}

image_in_podman() {
	local archive version
	[ "$(id -u)" = 0 ] || skip "needs root"
	command -v podman && command -v runc || skip "needs podman and runc"
	archive=$(compgen -G "$ROOT/build/dist/trefoil-[0-9]*-image.tar") || skip "needs the files of make dist"
	version=$(sed -n 's/^VERSION *:= *//p' "$ROOT/Makefile") cgroup=trefoil-test-$$
	trap podman_clean_up EXIT
	private_podman load -i "$archive"
	install -m 644 "$ROOT/deploy/server.conf" .
	# Podman's default limits are higher than some machines allow.
	private_podman run -d --name trefoil --network none --pull never --cgroup-parent "/$cgroup" \
		--ulimit nofile=4096:4096 --ulimit nproc=4096:4096 -v trefoil:/var/lib/trefoil \
		-v ./server.conf:/etc/spire/server/server.conf:ro "trefoil:$version" \
		-config /etc/spire/server/server.conf
	podman_await_server
	private_podman exec trefoil trefoil entry create -parentID spiffe://example.org/host \
		-spiffeID spiffe://example.org/web -selector unix:uid:1000
	private_podman kill trefoil
	private_podman wait trefoil
	private_podman start trefoil
	podman_await_server
	private_podman exec trefoil trefoil entry show | grep spiffe://example.org/web
}

podman_await_server() {
	local deadline=$((SECONDS + 120))
	until private_podman exec trefoil trefoil healthcheck; do
		[ $SECONDS -lt $deadline ] || fail "the server in the container did not become healthy"
		sleep 0.2
	done
}

check image-podman image_in_podman
