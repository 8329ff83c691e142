name: Soak

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: Seed of a run to repeat; leave empty for a new one

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - name: Install Consul, Terraform and Vault
        run: |
          sudo curl -fsSL -o /usr/share/keyrings/hashicorp.asc https://apt.releases.hashicorp.com/gpg
          echo "deb [signed-by=/usr/share/keyrings/hashicorp.asc] https://apt.releases.hashicorp.com noble main" |
            sudo tee /etc/apt/sources.list.d/hashicorp.list
          sudo .ci/install consul terraform vault
      - name: Run make soak
        timeout-minutes: 180
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" "HOLDFAST_SEED=$SEED" EXAMPLES="consul-template terraform testing vault" make soak
        env:
          SEED: ${{ inputs.seed }}
      - name: Collect the logs and histories
        if: failure()
        run: sudo tar czf evidence.tar.gz --ignore-failed-read --exclude '*.db' --exclude '*.wal' bin/ci bin/jepsen.* $(git ls-files --others --exclude-standard) {/dev/shm,/tmp}/{hf,holdfast}-*
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: soak
          path: evidence.tar.gz
