name: CI

on:
  push:
    branches: ["**"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    # A cold run takes about 75 minutes on two slow cores.
    timeout-minutes: 150
    env:
      CGS_FETCH_ADVISORIES: "1"
    container:
      # The tests install their tools from Debian 12's packages.
      image: rust:1.95.0-bookworm
      # The suites create user namespaces, FUSE mounts and TUN devices, and stop whole process groups.
      options: --privileged --init
      # Two steps prepare the Ubuntu host. The second removes this mount.
      volumes: ["/:/host"]
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # GitHub guarantees 14 GB, which the 10 GB target directory, the image and the caches exceed.
      - name: Free disk space
        run: |
          rm -rf /host/usr/local/lib/android /host/usr/share/dotnet /host/usr/local/.ghcup /host/usr/share/swift
          df -h .
      # The host's profiles also apply in a privileged container. Debian 12's parser is too old for this one.
      - name: Load the job sandbox's AppArmor profile
        run: |
          cp deploy/apparmor/cgs-bwrap /host/etc/apparmor.d/
          chroot /host apparmor_parser --replace /etc/apparmor.d/cgs-bwrap
          umount --lazy /host
      - uses: actions/setup-node@v7
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the prerequisites
        run: |
          apt-get update
          # The profile covers only /usr/bin/bwrap, and not the copy that xtask would unpack.
          apt-get install --yes bubblewrap curl iproute2 jq openssl python3-venv zstd
          rustup toolchain install 1.95.0 --no-self-update --component clippy,rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that an ordinary user can start a sandbox
        run: setpriv --reuid 65532 --regid 65532 --clear-groups bwrap --unshare-user --unshare-net --ro-bind / / true
      - id: cache
        uses: actions/cache/restore@v6
        with:
          path: ~/.cache/cgs-ci
          key: dependencies-${{ hashFiles('Cargo.lock') }}-${{ github.run_id }}
          restore-keys: dependencies-${{ hashFiles('Cargo.lock') }}-
      - run: .ci/run --all
      - if: always() && steps.cache.outcome == 'success' && steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v6
        with:
          path: ~/.cache/cgs-ci
          key: ${{ steps.cache.outputs.cache-primary-key }}
