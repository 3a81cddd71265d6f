name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # vulnerabilities are also found in code that has not changed

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    if: github.event_name != 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      # Debian with Git, make and a C compiler. scripts/engine.sh gets its engines only on Debian.
      image: buildpack-deps:bookworm
      # Labs create namespaces and top-level cgroups, and leave orphaned processes for init to reap.
      # Chromium needs the shared memory.
      options: --privileged --cgroupns=host --init --shm-size=2g
      volumes:
        # Engines keep their data in these two: overlayfs does not work on the container's own overlayfs.
        - /tmp
        - /var/lib/skep-lab
        - /lib/modules:/lib/modules:ro
    steps:
      - name: Prepare the container
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends iproute2 kmod procps zip zstd
          modprobe -a br_netfilter veth vxlan wireguard
          # The checkout belongs to the runner's user, and the steps run as root.
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the linter and the tests of upgrades need older commits
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
          post-cleanup: none
      - run: make ci

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod # releases contain the standard library of this version
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./cmd/skep

  build-release:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # a release contains nothing that another run has compiled
      - run: packaging/release.sh "$GITHUB_REF_NAME" bin/release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: bin/release
          if-no-files-found: error
          retention-days: 7

  # Only this job may write to the repository, and it runs none of the repository's code.
  publish-release:
    needs: [test, vulnerabilities, build-release]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      # gh keeps the release as a draft until all files are uploaded.
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
