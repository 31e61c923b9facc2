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
  campaign:
    runs-on: ubuntu-latest
    timeout-minutes: 330
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - name: Install git
        run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates git
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/nightly 300
        env:
          FIRST_SEED: ${{ inputs.first_seed }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: campaign
          path: |
            build/coverage/coverage.txt
            build/fuzz/findings
          if-no-files-found: ignore
