#!/usr/bin/env bash
# Runs the long fault test of servertest/faulttest with fresh seeds. With a commit or tag, one of the
# three servers is built against that release.
#
# usage: tools/faults.sh RUNS [RELEASE]
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go} module=servertest/faulttest flags=()
recorded=('postgres-shared,etcd-owner' 'postgres-owner,etcd-shared') # The runs alternate between these.
if [ -n "${2:-}" ]; then
	tmp=$(mktemp -d)
	trap 'rm -rf "$tmp"' EXIT
	git archive "$2" | tar -x -C "$tmp"
	rm -rf "${tmp:?}/$module"
	cp -R "$module" "$tmp/$module"
	grep -q '^func Within(' "$tmp"/*.go || rm "$tmp/$module/within_test.go"
	"$go" test -C "$tmp/$module" -mod=mod -vet=off -c -o "$tmp/released"
	flags=(-released "$tmp/released")
	grep -q 'Recorded bool' "$tmp/kind.go" || recorded=("" "")
fi

export SAVEPOINT_LONG=${SAVEPOINT_LONG:-1} SAVEPOINT_SEED=${SAVEPOINT_SEED:-new}
for ((run = 0; run < $1; run++)); do
	"$go" test -C "$module" -timeout "${TIMEOUT:-20m}" -count=1 -vet=off -json . "${flags[@]}" \
		-recorded="${recorded[run % 2]}" | bin/testlog
done
