#!/usr/bin/env bash
# Runs the tests of the root module that go test omits, skips or only samples; see "Running the tests"
# in docs/internals/TESTING.md.
#
# usage: tools/slow.sh FRACTION
#
# FRACTION is the value of SAVEPOINT_LONG.
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go}
sampled='\blong\.(Sweep|Sample|OneIn|Pick|Quick)\b|^func TestSwarm\('

# run runs the tests that findtests selects with the given arguments.
run() {
	"$go" list -f '{{.Dir}}' ./... |
		tr '\n' '\0' | xargs -0 bin/findtests "$@" |
		tr '\n' '\0' | xargs -0 "$go" test -timeout "${TIMEOUT:-20m}" -tags slow -vet=off -json | bin/testlog
}

SAVEPOINT_LONG=$1 run "$sampled"
# The other tests in files with the tag need only their quick sizes.
SAVEPOINT_LONG='' run -rest slow "$sampled"
echo "not done: the benchmarks, and the long tests at full size (make long runs them)"
