# Runs every step of `make check`, each in its own job, and `go test -tags slow ./...` on macOS and Windows.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash # enables pipefail

jobs:
  # The targets are read from the Makefile, so a new step needs no change here.
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      targets: ${{ steps.list.outputs.targets }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: |
          targets=$(make -s steps | jq -Rc 'split(" ")')
          echo "targets=$targets" >>"$GITHUB_OUTPUT"

  make:
    name: make ${{ matrix.target }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.list.outputs.targets) }}
        include:
          - { target: lint, packages: shellcheck }
          - { target: test, packages: sqlite3 prometheus }
          - { target: slow, packages: sqlite3 }
          - { target: modules, packages: postgresql pgbouncer etcd-server strace }
          - { target: browser, packages: nginx fonts-inter }
          - { target: crash-short, packages: strace }
    env:
      TARGET: ${{ matrix.target }}
      INSTALL: ${{ matrix.packages }}
      CHROMIUM: /usr/bin/google-chrome # preinstalled on the runner
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # go.mod names the first patch release
          cache-dependency-path: '**/go.sum'
      - uses: actions/setup-node@v6
        with:
          node-version: 26.x
      - name: Install packages
        if: matrix.packages
        run: |
          sudo apt-get update -qq
          xargs sudo apt-get install -y -qq --no-install-recommends <<<"$INSTALL"
      - name: Run make
        run: make -s "$TARGET" 2>&1 | tee "$RUNNER_TEMP/log"
      - name: List the checks that were not done
        if: ${{ !cancelled() }}
        run: |
          sed -n 's/^not done: /- Not done: /p' "$RUNNER_TEMP/log" | sort -u >>"$GITHUB_STEP_SUMMARY"

  # On Windows, the default shell above is Git Bash, which provides the sh, cp and tar that some
  # tests call. .gitattributes keeps the line endings LF.
  test:
    name: go test on ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    # Remove this once the job has passed; see "Continuous integration" in docs/internals/TESTING.md.
    continue-on-error: ${{ startsWith(matrix.os, 'windows') }}
    strategy:
      fail-fast: false
      matrix:
        os: [macos-15, windows-2025]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x # go.mod names the first patch release
      - name: Run the tests
        run: go test -tags slow -timeout 40m ./...
