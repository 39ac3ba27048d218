#!/usr/bin/env bash
# Runs go mod tidy in the module s3, against this checkout. go mod tidy ignores s3/go.work, so
# s3/go.mod gets the replacement temporarily.
set -euo pipefail
cd "$(dirname "$0")/../s3"

go=${GO:-go}
"$go" mod edit -replace github.com/liap-tui/savepoint=../
trap '"$go" mod edit -dropreplace github.com/liap-tui/savepoint' EXIT
"$go" mod tidy
