#!/usr/bin/env bash
# Runs the tests of the root module that go test skips or only samples; see go doc ./internal/test/long.
#
# usage: tools/slow.sh FRACTION
#
# FRACTION is the value of SAVEPOINT_LONG, which sets the number of seeds for the swarm test.
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go}
"$go" list -f '{{.Dir}}' ./... |
	tr '\n' '\0' | xargs -0 bin/findtests '\blong\.(Sweep|Sample|OneIn|Pick|Quick)\b|^func TestSwarm\(' |
	tr '\n' '\0' | SAVEPOINT_LONG=$1 xargs -0 "$go" test -timeout "${TIMEOUT:-20m}" -vet=off -json | bin/testlog
echo "not done: the benchmarks, and the long tests at full size (make long runs them)"
