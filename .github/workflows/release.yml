# The name of this file is part of the identity that signs releases. See deploy/release/publish.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make check-tag
        env:
          TAG: ${{ github.ref_name }}
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # a release uses nothing that another run has built
      - run: make release
      - uses: actions/upload-artifact@v6
        with:
          name: release
          path: bin/release
          if-no-files-found: error

  checks:
    needs: build # a wrong tag fails at once, instead of after the checks
    uses: ./.github/workflows/ci.yml

  # CI leaves the tests of the published files to the soak.
  packages:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" .ci/run --soak packages chart arm64

  # Only this job can sign and publish. It runs neither the tests nor the code of any Go module.
  publish:
    needs: [build, checks, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write # to create the release
      id-token: write # to get a signing certificate from Sigstore
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: release
          path: bin/release
      - uses: sigstore/cosign-installer@v4.1.2
      - run: deploy/release/publish "$GITHUB_REF_NAME" bin/release
        env:
          GH_TOKEN: ${{ github.token }}
