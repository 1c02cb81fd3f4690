# Runs the tests that .ci/run leaves out, except the soak tier, and checks the last release's libraries. No release
# depends on these jobs.
name: Weekly

on:
  schedule:
    - cron: '17 2 * * 6'
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        include:
          - { tier: interop, image: 'rust:1.100-bookworm', runner: ubuntu-24.04 }
          - { tier: tsan, image: 'debian:12', runner: ubuntu-24.04 }
          - { tier: release, image: 'debian:12', runner: ubuntu-24.04 }
          - { tier: own, image: 'gcc:16', runner: ubuntu-24.04 }
          - { tier: own, image: 'debian:13', runner: ubuntu-24.04 }
          - { tier: own, image: 'debian:13', runner: ubuntu-24.04-arm }
    container:
      image: ${{ matrix.image }}
      # The kubelets need cgroup controllers, which a container's own cgroup namespace cannot pass on.
      options: --privileged --init --cgroupns host
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates bzip2 zstd
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { fetch-depth: 0, persist-credentials: false }
      - run: git config --system safe.directory '*'
      - if: matrix.tier != 'own'
        uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: { go-version: '1.27', check-latest: true, cache: false }
      - if: matrix.tier != 'own'
        uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with: { init-shell: none, micromamba-binary-path: /usr/local/bin/micromamba }
      - if: matrix.tier != 'own'
        run: |
          micromamba create -q -y -p /opt/python -c conda-forge "python=$(cat .python-version)"
          mkdir /opt/bin && ln -s /opt/python/bin/python3 /opt/bin && echo /opt/bin >> "$GITHUB_PATH"
      - if: matrix.tier == 'interop'
        run: |
          apt-get install -y --no-install-recommends maven
          mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack -DoutputDirectory=/opt \
            -DmarkersDirectory=/tmp -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin
          micromamba create -q -y -p /opt/tools -c conda-forge openjdk=25 nodejs=26
          ln -s /opt/apache-maven-3.10.3/bin/mvn /opt/tools/bin/{java,javac,keytool,node,npm} /opt/bin
      - run: tests/run ${{ matrix.tier }}
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: test-logs-${{ strategy.job-index }}
          path: build/tests

  # Otherwise only a tag would show that the plugins no longer build.
  plugins:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { persist-credentials: false }
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with: { go-version: '1.27', check-latest: true, cache: false }
      - run: deploy/dist/plugins build/plugins amd64 arm64

  # SECURITY.md promises a release for each security update of a built-in library.
  libraries:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: debian:12
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates gh
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with: { persist-credentials: false }
      - run: |
          last=$(gh release list --exclude-drafts --limit 1)
          [ -n "$last" ] || { echo "There is no release yet."; exit 0; }
          gh release download --pattern inputs.txt
          deploy/dist/outdated inputs.txt
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
