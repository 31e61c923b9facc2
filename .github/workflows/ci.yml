name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        image: ["debian:12", "debian:13", "gcc:16"] # on plain Debian, the compiler is Clang
    container:
      image: ${{ matrix.image }}
      # Tests create network namespaces and control groups, and keep their databases in /dev/shm.
      options: --privileged --init --shm-size=10g
    steps:
      - name: Install git
        run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
