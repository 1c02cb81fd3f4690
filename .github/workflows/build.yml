# Runs .ci/run and builds the release's files for each change. For a tag, it also drafts the release. weekly.yml has the
# other tests. See CONTRIBUTING.md.
name: Build

on:
  push:
    branches: [main]
    tags: ['v[0-9]*']
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      # The tests create namespaces, mounts and cgroups, and boot systemd. tests/run mounts its own /dev/shm.
      options: --privileged --init --cgroupns host
    steps:
      # Without git, the checkout would have no history, from which the tests build the last release.
      - run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates bzip2 zstd
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { fetch-depth: 0, persist-credentials: false }
      - run: git config --system safe.directory '*'
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: { go-version: '1.27', check-latest: true, cache: false }
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with: { init-shell: none, micromamba-binary-path: /usr/local/bin/micromamba }
      - run: |
          micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)"
          mkdir /opt/bin && ln -s /opt/python/bin/python3 /opt/bin && echo /opt/bin >> "$GITHUB_PATH"
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: ~/.cache
          key: ci-${{ github.sha }}
          restore-keys: ci-
      - run: .ci/run
        env:
          BASE: ${{ github.event.pull_request.base.sha || !github.event.created && !github.event.forced && github.event.before || '' }}
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with: { name: test-logs, path: build/tests }

  # This job uses no cache, so that nothing from another run can get into a release. The plugins take
  # long to compile, so only a tag builds them.
  dist:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: debian:12
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { persist-credentials: false }
      - run: git config --system safe.directory '*'
      - if: github.ref_type == 'tag'
        run: deploy/dist/release-notes "$GITHUB_REF_NAME" > /dev/null
      - if: github.ref_type == 'tag'
        uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: { go-version: '1.27', check-latest: true, cache: false }
      - run: deploy/deps --dist && make dist
        env:
          WITH_PLUGINS: ${{ github.ref_type == 'tag' && '1' || '' }}
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with: { name: dist, path: build/dist, if-no-files-found: error }

  packages:
    needs: dist
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        debian: [12, 13]
    container: debian:${{ matrix.debian }}
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { persist-credentials: false }
      - run: git config --system safe.directory '*'
      - if: github.ref_type == 'tag'
        uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with: { name: dist, path: build/dist }
      - if: github.ref_type == 'tag'
        run: echo "PLUGINS=build/dist/trefoil-plugins-${GITHUB_REF_NAME#v}-linux-$(dpkg --print-architecture).tar.gz" >> "$GITHUB_ENV"
      - run: deploy/deps --packages && make -j"$(nproc)" deb
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages-${{ matrix.debian }}-${{ matrix.runner }}
          path: build/deb/*.deb
          if-no-files-found: error

  # Installs the archive in each distribution's own image, and runs the demo.
  distributions:
    needs: dist
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        image: ['almalinux:9', 'amazonlinux:2023', 'ubuntu:22.04', 'ubuntu:24.04', 'debian:12', 'debian:13']
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with: { name: dist }
      - run: mkdir archive && tar -C archive --strip-components=1 -xf trefoil-[0-9]*-linux-"$(dpkg --print-architecture)".tar.gz
      - run: docker run --rm --init -v "$PWD/archive:/archive:ro" "$IMAGE" sh -c '/archive/install && /usr/local/share/trefoil/demo'
        env:
          IMAGE: ${{ matrix.image }}
      - if: github.ref_type == 'tag'
        run: |
          tar -C archive -xf trefoil-plugins-*-linux-"$(dpkg --print-architecture)".tar.gz
          docker run --rm -v "$PWD/archive:/archive:ro" "$IMAGE" /archive/lib/trefoil/plugins/spire-plugins list
        env:
          IMAGE: ${{ matrix.image }}

  draft:
    if: github.ref_type == 'tag'
    needs: [test, dist, packages, distributions]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { persist-credentials: false }
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with: { pattern: '{dist,packages-*}', merge-multiple: true, path: files }
      - run: cd files && sha256sum --check SHA256SUMS && sha256sum -- *.deb >> SHA256SUMS
      # GitHub attests the builds of a private repository only with an Enterprise plan.
      - id: attest
        if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with: { subject-checksums: files/SHA256SUMS }
      - run: |
          [ -z "$PROVENANCE" ] || cp "$PROVENANCE" files/provenance.sigstore.json
          deploy/dist/release-notes "$GITHUB_REF_NAME" > notes.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md files/*
        env:
          GH_TOKEN: ${{ github.token }}
          PROVENANCE: ${{ steps.attest.outputs.bundle-path }}
