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
  list:
    runs-on: ubuntu-24.04
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: echo "stages=$(.ci/run --soak --list | jq -cnR '[inputs | split(" ")[0]]')" >>"$GITHUB_OUTPUT"

  # Each stage is a job, because a job may take only six hours.
  soak:
    needs: list
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
      - name: Install Consul, Terraform and Vault
        if: matrix.stage == 'cluster' || matrix.stage == 'examples'
        run: |
          sudo curl -fsSL -o /usr/share/keyrings/hashicorp.asc https://apt.releases.hashicorp.com/gpg
          echo "deb [signed-by=/usr/share/keyrings/hashicorp.asc] https://apt.releases.hashicorp.com noble main" |
            sudo tee /etc/apt/sources.list.d/hashicorp.list
          sudo .ci/install consul terraform vault
      - name: Run make soak
        timeout-minutes: 340
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" "HOLDFAST_SEED=$SEED" EXAMPLES="terraform vault" make soak STAGES=${{ matrix.stage }}
        env:
          SEED: ${{ inputs.seed || github.run_id }}
      - name: Collect the logs and histories
        if: failure()
        run: sudo tar czf evidence.tar.gz --ignore-failed-read --exclude '*.db' --exclude '*.wal' bin/ci bin/jepsen.* $(git ls-files --others --exclude-standard) {/dev/shm,/tmp}/{hf,holdfast}-*
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: soak-${{ matrix.stage }}
          path: evidence.tar.gz
