name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      first_seed:
        description: First seed, to repeat an earlier campaign
        required: false

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ${{ matrix.part == 'kubernetes' && vars.CGROUP_V1_RUNNER || 'ubuntu-latest' }}
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        part: [tests, firefox, sanitizers, sqlite, upstream, platforms, packages, kubernetes, campaign]
        exclude: # it needs cgroup v1, which GitHub's own runners lack
          - part: ${{ !vars.CGROUP_V1_RUNNER && 'kubernetes' || 'none' }}
    container:
      image: ${{ matrix.part == 'campaign' && 'gcc:16' || 'debian:12' }} # coverage and profiles need GCC
      options: --privileged --init --shm-size=10g
    steps:
      - name: Install git
        run: apt-get update -q && apt-get install -qy --no-install-recommends bzip2 ca-certificates curl git
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # for tools/previous-release
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/applications/migrations/go.mod
          cache: false
      - uses: dtolnay/rust-toolchain@stable
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Download rqlite, for the tests of migrations
        if: matrix.part == 'tests'
        continue-on-error: true # the other tests still run, and the skipped ones fail the job
        run: |
          curl -fsSL https://github.com/rqlite/rqlite/releases/download/v10.11.2/rqlite-v10.11.2-linux-amd64.tar.gz |
            tar -xz --strip-components=1 -C "$RUNNER_TEMP"
          echo "RQ_RQLITE=$RUNNER_TEMP/rqlited" >>"$GITHUB_ENV"
      - run: .ci/nightly 300 ${{ matrix.part }}
        env:
          FIRST_SEED: ${{ inputs.first_seed }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.part }}
          path: |
            build/coverage/coverage.txt
            build/fuzz/findings
          if-no-files-found: ignore
