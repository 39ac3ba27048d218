#!/usr/bin/env bash
# Verifies, builds, vets, lints and tests every module except the root.
#
# usage: tools/modules.sh [DIRECTORY-TO-SKIP]
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go}
bin=$PWD/bin
skip=${1:-}

check() (
	cd "$1"
	"$go" mod verify >/dev/null
	"$go" build -o /dev/null ./...
	"$go" vet ./...
	"$bin/staticcheck" ./...
	if [ "$1" != ./inspect/browsertest ]; then # make browser runs these tests
		"$go" test -timeout "${TIMEOUT:-20m}" -vet=off -json ./... | "$bin/testlog"
	fi
)

find . -mindepth 2 -name go.mod -not -path '*/testdata/*' -not -path './bin/*' | sort |
	while read -r file; do
		dir=$(dirname "$file")
		if [ "$dir" = "./$skip" ]; then
			echo "not done: the tests of $skip (make long runs them)"
			continue
		fi
		echo "module $dir"
		check "$dir" </dev/null
	done
