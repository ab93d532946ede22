name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    # Some tests need root, mount file systems and create namespaces. In CI none may be skipped.
    container:
      image: rust:1.95-bookworm
      options: --privileged --shm-size 4g
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run, make minimum-rust macos]
    env:
      CARGO_TARGET_DIR: /target
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/prepare
      - run: ${{ matrix.command }}
