#!/usr/bin/env bash
# Runs govulncheck on every module, and fails if one of them calls code with a known vulnerability.
# It needs to reach Go's vulnerability database, so it is not part of make check.
#
# usage: tools/vulnerabilities.sh [FLAG-OF-GOVULNCHECK...]
set -euo pipefail
cd "$(dirname "$0")/.."

version=v1.11.0
dir=$PWD/bin/.govulncheck-$version
[ -x "$dir/govulncheck" ] || GOBIN=$dir "${GO:-go}" install "golang.org/x/vuln/cmd/govulncheck@$version"

status=0
while read -r file; do
	module=$(dirname "$file")
	echo "module $module"
	"$dir/govulncheck" -C "$module" "$@" ./... </dev/null || status=1
done < <(git ls-files go.mod '*/go.mod')
exit "$status"
