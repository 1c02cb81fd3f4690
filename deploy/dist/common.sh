#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2034
# Definitions for the scripts of this directory. README.md describes the scripts.
set -eu -o pipefail
shopt -s inherit_errexit
export LC_ALL=C TZ=UTC
umask 022

HERE=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
ROOT=$(cd "$HERE/../.." && pwd)
VERSION=$(sed -n 's/^VERSION *:= *//p' "$ROOT/Makefile")
OLDEST_GLIBC=2.34
CACHE=${DIST_CACHE:-${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/trefoil-dist}
WORK=$ROOT/build/portable
# Without these options an archive would record the time, the user and the order of the directory.
TAR=(tar --format=posix '--pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime' --sort=name
	--numeric-owner --hard-dereference)

die() { echo "dist: $*" >&2; exit 1; }
usage() { sed -n '3,/^\./s/^# \?//p' "$0" >&2; exit 2; }

triplet() { # ARCH: prints the prefix of its compiler
	case $1 in
	amd64) echo x86_64-linux-gnu ;;
	arm64) echo aarch64-linux-gnu ;;
	*) die "there is no portable build for the architecture '$1'; use amd64 or arm64" ;;
	esac
}

# Prints the first mirror that this machine's apt uses for Debian 12 or 13, or for their security updates.
own_mirror() { # SUFFIX
	# shellcheck disable=SC2016 # apt expands these
	apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' 2> /dev/null |
		awk -v suite="^(bookworm|trixie)$1\$" '$1 ~ suite && !found++ { sub(/\/$/, "", $2); print $2 }' || true
}

mirror() { # debian | debian-security
	local main=${DEBIAN_MIRROR:-$(own_mirror '')} security=${DEBIAN_SECURITY_MIRROR:-$(own_mirror -security)}
	[ -n "$main" ] ||
		die "apt has no source for bookworm or trixie; set DEBIAN_MIRROR to the URL of a Debian mirror"
	# A minimal system has no source for security updates. Debian's own mirror has them under this name.
	if [ "$1" = debian ]; then echo "$main"; else echo "${security:-$main-security}"; fi
}

need() { # COMMAND...
	local name
	for name; do
		command -v "$name" > /dev/null || die "$name is not installed; run deploy/deps --dist"
	done
}

quietly() { # LOG WHAT COMMAND...: shows the command's output only if it fails
	local log=$1 what=$2
	shift 2
	"$@" > "$log" 2>&1 < /dev/null || { tail -n 25 "$log" >&2; die "cannot $what"; }
}

# A compiler for ARCH that finds no header and no library of this machine. --sysroot alone is not enough, because
# Debian's compilers search their own directories first.
compiler() { # ARCH SYSROOT
	local name lib
	name=$(triplet "$1") lib=$2/usr/lib/$name
	echo "$name-gcc --sysroot=$2 -nostdinc -isystem $("$name-gcc" -print-file-name=include)" \
		"-isystem $2/usr/include/$name -isystem $2/usr/include -B$lib -L$lib -L$2/lib/$name"
}

# The time of all files in the archives: that of the last commit, unless SOURCE_DATE_EPOCH is set.
source_date() { echo "${SOURCE_DATE_EPOCH:-$(git -C "$ROOT" log -1 --format=%ct 2> /dev/null || echo 0)}"; }

pack() { # OUTPUT ARGUMENT...: writes a compressed archive
	"${TAR[@]}" --owner=0 --group=0 --mode=u=rwX,go=rX,a-s --mtime="@$(source_date)" -c "${@:2}" | gzip -n > "$1"
}

plugins_architecture() { # DIRECTORY: of deploy/plugins
	[ -x "$1/spire-plugins" ] || die "no plugins found in $1; build them with deploy/plugins -o $1"
	readelf -h "$1/spire-plugins" | sed -n 's/.*Machine:.*X86-64/amd64/p; s/.*Machine:.*AArch64/arm64/p'
}

field() { sed -n "s/^$2: //p" "$1" | head -n 1; } # CONTROL_FILE NAME

# Builds the programs for each ARCH, from the packages that the file INPUTS lists, or else from Debian's current ones.
prepare() { # ARCH...
	local arch name list
	for arch; do
		name=$(triplet "$arch")
		need "$name-gcc"
	done
	if [ -n "${INPUTS:-}" ]; then
		list=$(cat -- "$INPUTS") || die "cannot read INPUTS; it must be the file inputs.txt of an earlier build"
	else
		list=$("$HERE/inputs" "$@")
	fi
	mkdir -p "$WORK"
	echo "$list" > "$WORK/inputs.txt"
	for arch; do "$HERE/programs" "$arch" "$WORK/inputs.txt"; done
}

# Writes the programs as they are shipped. The symbol table stays, so that a profile or a backtrace shows names.
copy_programs() { # ARCH DIRECTORY
	local name
	mkdir -p "$2"
	for name in trefoil trefoil-agent; do "$(triplet "$1")-strip" --strip-debug -o "$2/$name" "$WORK/$1/$name"; done
}

# --- SBOMs, in CycloneDX 1.6. Each element of a list begins with a newline. ---

join() { local IFS=,; echo "$*"; }

sbom_tool() { printf '\n        { "type": "application", "name": "%s", "version": "%s" }' "$1" "$2"; } # NAME VERSION

sbom_program() { # FILE
	echo "
    {
      \"type\": \"application\",
      \"bom-ref\": \"${1##*/}\",
      \"name\": \"${1##*/}\",
      \"version\": \"$VERSION\",
      \"licenses\": [{ \"expression\": \"Apache-2.0\" }],
      \"hashes\": [{ \"alg\": \"SHA-256\", \"content\": \"$(sha256sum < "$1" | cut -c 1-64)\" }]
    }"
}

sbom() { # NAME TOOLS COMPONENTS DEPENDENCIES
	local id
	# The serial number is a digest, so that the same build has the same number.
	id=$(sha256sum <<< "$3")
	cat << END
{
  "bomFormat": "CycloneDX",
  "specVersion": "1.6",
  "serialNumber": "urn:uuid:${id:0:8}-${id:8:4}-8${id:12:3}-8${id:15:3}-${id:18:12}",
  "version": 1,
  "metadata": {
    "timestamp": "$(date -d "@$(source_date)" +%FT%TZ)",
    "component": { "type": "application", "bom-ref": "release", "name": "$1", "version": "$VERSION" },
    "tools": {
      "components": [$2
      ]
    }
  },
  "components": [$3
  ],
  "dependencies": [$4
  ]
}
END
}
