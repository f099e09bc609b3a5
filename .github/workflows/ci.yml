name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
  workflow_call:
    inputs:
      targets:
        description: The targets of the Makefile to run beside `make test`, as a JSON list
        type: string
        required: true

permissions:
  contents: read

jobs:
  # As a new contributor runs it: without root, other servers or the repository's history.
  test:
    name: make test
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 1
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: make test

  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-latest
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        # Every change gets the targets of .ci/run. The longer checks run weekly and on request.
        target: >-
          ${{ fromJSON(inputs.targets || contains(fromJSON('["push", "pull_request"]'), github.event_name)
          && '["fmt", "test SHORT=", "test-integration", "macos", "lint", "race"]'
          || '["test-release-code", "test-release-verify", "test-release-fills", "test-release-site", "test-release-faults",
          "test-release-maintenance", "test-release-clusters", "test-release-xfs", "test-release-packages",
          "test-realtime", "race-full", "vulnerabilities", "sim SEEDS=2000 ORDINARY=1 BY_RATE=1", "mutations"]') }}
    # The tests run as root on Debian: they install its packages, and make network namespaces and loop devices.
    container:
      image: golang:1.27-bookworm
      options: --privileged --volume /dev:/dev
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the releases are built from their commits, and the linter compares with one
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # With cgroup v2, a cgroup that contains processes cannot pass the memory controller on to its children. So
      # `podman --memory` works only after this container's processes have left its root cgroup.
      - name: Allow memory limits for nested containers
        if: matrix.target == 'test-release-packages'
        shell: bash
        run: |
          cd /sys/fs/cgroup
          [ -e cgroup.controllers ] || exit 0
          mkdir -p job
          mapfile -t pids <cgroup.procs
          for pid in "${pids[@]}"; do echo "$pid" >job/cgroup.procs || [ ! -e "/proc/$pid" ]; done
          for controller in $(<cgroup.controllers); do echo "+$controller" >cgroup.subtree_control; done
      - run: make ${{ matrix.target }}
