name: Test
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true
jobs:
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          save-cache: ${{ github.ref == 'refs/heads/main' }}
      # The cluster and the fault tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - if: always()
        run: sudo chown -R "$USER" "$QUORATE_CACHE"
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: junit-quick
          path: |
            target/nextest/*/junit.xml
            /var/tmp/quorate/target/*junit*.xml
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The tests start servers with many connections, and macOS allows 256 open files by default.
      - run: ulimit -n 10240 && cargo test
