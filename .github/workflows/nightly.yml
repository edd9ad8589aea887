name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # A hosted job ends after six hours, so the full tier is split.
        job:
          - test-full code
          - test-full models
          - test-full servers
          - test-full suites
          - test-full cluster
          - test-full release
          - test-full long/upgrades
          - test-full long/faults
          - test-full long/operator
          - test-full long/restarts
          - test-full long/features
          - test-full long/backups
          - test-full long/migration
          - test-full long/sites
          - test-full long/alerts
          - e2e-long 1 "" --soak alerts
          - e2e-long 1 "" --soak repeated_restarts random_scaling steady_state
          - sim-bugs
          - planner
          - differential
          - backup-model
          - fuzz
          - audit
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build the released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      # The cluster and the fault tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" ./run ${{ matrix.job }}
      - if: always()
        run: sudo chown -R "$USER" "$QUORATE_CACHE"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: results-${{ strategy.job-index }}
          path: |
            target/nextest/*/junit.xml
            /var/tmp/quorate/target/*junit*.xml
            /var/tmp/quorate/full-tier
      - if: failure() && matrix.job == 'fuzz'
        uses: actions/upload-artifact@v7
        with:
          name: fuzz-inputs
          path: server/fuzz/pinned
