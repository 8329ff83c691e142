name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # release.yml runs the same checks

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests build the last release from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          # go-version-file would install exactly the patch that go.mod names, which is only a minimum.
          go-version: "1.27"
          check-latest: true
      # Root is needed for network namespaces, FUSE and installing packages.
      - name: Run .ci/run
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" .ci/run
      - name: Collect the logs and histories
        if: failure()
        run: sudo tar czf evidence.tar.gz --ignore-failed-read --exclude '*.db' --exclude '*.wal' bin/ci {/dev/shm,/tmp}/{hf,holdfast}-*
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: ci
          path: evidence.tar.gz
