name: CI

on:
  push:
    branches: [main]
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
    timeout-minutes: 90
    env:
      # Scheduled and manual runs have no base, so they defer no test.
      CGS_BASE: ${{ github.event.pull_request.base.sha || github.event.before || 'none' }}
    container:
      # The tests install their tools from Debian 12's packages.
      image: rust:1.95.0-bookworm
      # The suites create user namespaces, FUSE mounts and TUN devices, and stop whole process groups.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --yes curl iproute2 jq openssl python3-venv
          rustup toolchain install 1.95.0 --no-self-update --component clippy,rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - id: cache
        uses: actions/cache/restore@v4
        with:
          path: ~/.cache/cgs-ci
          key: dependencies-${{ hashFiles('Cargo.lock') }}-${{ github.run_id }}
          restore-keys: dependencies-${{ hashFiles('Cargo.lock') }}-
      - run: .ci/run
      - if: always() && steps.cache.outputs.cache-hit != 'true'
        uses: actions/cache/save@v4
        with:
          path: ~/.cache/cgs-ci
          key: ${{ steps.cache.outputs.cache-primary-key }}
