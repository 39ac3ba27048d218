#!/usr/bin/env bash
# Runs the root's examples, a few seeds of the swarm test, and the test with kill -9.
set -euo pipefail
cd "$(dirname "$0")/.."

module=github.com/liap-tui/savepoint
events=$(mktemp)
trap 'rm -f "$events"' EXIT

# One command lets the three packages build and run concurrently.
"${GO:-go}" test -timeout "${TIMEOUT:-20m}" -count=1 -vet=off -json -run '^(Example.*|TestSwarm|TestKill)$' \
	. ./internal/test/swarm ./tests/crashload | tee "$events" | bin/testlog

# passed PACKAGE TEST fails unless such a test passed. go test succeeds even if -run matches nothing.
passed() {
	grep -q "\"Action\":\"pass\",\"Package\":\"$1\",\"Test\":\"$2\"" "$events" ||
		{ echo "FAIL: no test that matches $2 ran in $1"; exit 1; }
}
passed "$module" 'Example[^"]*'
passed "$module/internal/test/swarm" TestSwarm
passed "$module/tests/crashload" TestKill
