# Runs govulncheck on all modules. It also runs weekly, because a report can appear without a change.
name: Vulnerabilities

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 5 * * 1'

permissions:
  contents: read

jobs:
  govulncheck:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: 1.27.x
          check-latest: true # An older patch release has vulnerabilities of its own.
          cache-dependency-path: '**/go.sum'
      - run: make -s vulnerabilities
