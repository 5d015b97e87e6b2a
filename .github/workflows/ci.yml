name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    # .ci/run starts no test after 40 minutes, and waits for those that are running.
    timeout-minutes: 90
    container:
      # .ci/run needs root on Debian 12.
      image: node:26-bookworm
      # The tests make namespaces, cgroups and mounts, and need the loop devices that appear in /dev
      # while they run. --init reaps the processes that they kill. The volume keeps their data off
      # the container's overlay file system. Without the kernel's modules, the tests would not find
      # XFS and btrfs, and those that need them would be skipped.
      options: --privileged --init --volume /dev:/dev --volume /tmp --volume /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@v7
        with:
          # Tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      # The workspace and the home folder belong to the runner's account, which git and pgorbit
      # distrust when root runs them.
      - name: Run .ci/run
        run: |
          cp -r "$GITHUB_WORKSPACE" /opt/pgorbit
          HOME=/root /opt/pgorbit/.ci/run
