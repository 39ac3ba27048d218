#!/usr/bin/env bash
# Runs tests under the race detector.
#
# usage: tools/race.sh [all]
#
# With "all" it runs every test of the root module. Otherwise it runs the packages that start
# goroutines and, in the packages that are too slow for that, the tests that are concurrent.
set -euo pipefail
cd "$(dirname "$0")/.."

concurrent=(
	. ./admin ./backup ./cli ./engine/memory ./handover ./view
	./internal/async ./internal/callback ./internal/mirrorqueue ./internal/pace ./internal/parallel
	./internal/queue ./internal/sse ./internal/swarm
)
slow=(./tests/*/ ./engine/bolt ./engine/bolt/internal/journal)

# Tests of the slow packages that start their goroutines through helper functions.
stress='^Test(Stress_|Commit_Failure|Journal_(Conformance|Grows)|Vacuum_SlowReaders|Rest_)'

race() {
	"${GO:-go}" test -timeout "${TIMEOUT:-20m}" -race -vet=off -json "$@" | bin/testlog
}

# concurrent_tests prints "|^Name$" for each test in the given directories that starts a goroutine
# or uses synctest.
concurrent_tests() {
	for dir in "$@"; do
		awk '
			/^func / { name = /^func Test/ ? substr($2, 1, index($2, "(") - 1) : "" }
			name && /\tgo |\.Go\(func|synctest\.|bubble\(/ { printf "|^%s$", name; name = "" }
		' "$dir"/*_test.go
	done
}

if [ "${1:-}" = all ]; then
	race ./...
	exit
fi
race "${concurrent[@]}"
race -run "($stress$(concurrent_tests "${slow[@]}"))" "${slow[@]}"
echo "not done: the race detector on packages and tests that start no goroutine (make long runs all)"
