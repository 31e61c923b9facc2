# internals/releases.md, "Making a release", describes the variable and the secrets.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

env:
  REGISTRY: ${{ vars.RELEASE_REGISTRY }}

jobs:
  package:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: debian:12
    steps:
      - run: ': "${REGISTRY:?set the variable RELEASE_REGISTRY of this repository}"'
      - name: Install git
        run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates git python3-yaml
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # for the commit that has recorded the fixtures
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: tools/publish check "$GITHUB_REF_NAME"
      - uses: actions/setup-go@v5
        with:
          go-version-file: tests/applications/migrations/go.mod
          cache: false
      - run: tools/prepare && . tools/environment.sh && echo "$rq_cache/toolchain/bin" >>"$GITHUB_PATH"
      - run: tools/package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: build/package/out
          if-no-files-found: error

  # A job of its own, so that the build has no credentials, and so that a repetition publishes the same files.
  publish:
    needs: package
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container: debian:12
    permissions:
      contents: write
      packages: write
    steps:
      - name: Install the tools
        run: apt-get update -q && apt-get install -qy --no-install-recommends ca-certificates gh git python3-yaml skopeo
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: build/package/out
      - name: Log in to the registry
        run: printenv PASSWORD | skopeo login --username "$USERNAME" --password-stdin "${REGISTRY%%/*}"
        env:
          USERNAME: ${{ secrets.REGISTRY_USER || github.actor }}
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD || github.token }}
      - run: tools/publish push "$GITHUB_REF_NAME" "$REGISTRY"
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --title "rqlited ${GITHUB_REF_NAME#v}" --notes-file build/publish/notes.md build/publish/files/*
        env:
          GH_TOKEN: ${{ github.token }}
