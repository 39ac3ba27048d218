#!/usr/bin/env bash
# Runs tests of the root module with a newer Go than go.mod requires. The go command downloads it.
#
# usage: tools/newer-go.sh TOOLCHAIN [PACKAGE...]
#
# Without packages, it runs the tests of what a new Go is most likely to break.
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go}
export GOTOOLCHAIN=$1
shift

# These parse JSON, and explain its errors or store its output.
json=(./archive ./cli/internal/... ./internal/display ./internal/service/kindnote ./internal/storage/notes ./internal/text/... ./invariant)
json+=(./internal/remote/continuous ./savepointtest)
# These depend on the layout of values in memory, or on the names in a stack trace.
runtime=(./internal/codec/... ./internal/run/... ./internal/service/unsaved ./internal/core ./internal/bolt/memtable)
# In these large packages, only some tests concern either.
large=(./cli ./inspect ./tests/boundary)
selection='JSON|Import_EndsAt|Mapping|Action|Nested'

run() {
	"$go" test -timeout "${TIMEOUT:-20m}" -tags slow -json "$@" | bin/testlog
}

if ! "$go" version; then
	echo "not done: the tests with $GOTOOLCHAIN: it could not be downloaded"
elif (($# > 0)); then
	run "$@"
else
	run "${json[@]}" "${runtime[@]}"
	run -run "$selection" "${large[@]}"
	echo "not done: the other tests with $GOTOOLCHAIN (make long runs them)"
fi
