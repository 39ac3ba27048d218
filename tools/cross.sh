#!/usr/bin/env bash
# Vets the root module, including its tests, for other systems.
#
# usage: tools/cross.sh GOOS/GOARCH...
set -euo pipefail
cd "$(dirname "$0")/.."

host=$("${GO:-go}" env GOOS)/$("${GO:-go}" env GOARCH)
others=()
for system in "$@"; do
	echo "vet $system"
	for tags in "" slow; do
		CGO_ENABLED=0 GOOS=${system%/*} GOARCH=${system#*/} "${GO:-go}" vet -tags "$tags" ./...
	done
	[ "$system" = "$host" ] || others+=("$system")
done
echo "not done: tests on ${others[*]}: vetted only"
