#!/usr/bin/env bash
# Verifies, builds, vets, lints and tests every module except the root. Each folder of
# tests/integration counts as a module, because they share little but a go.mod.
#
# usage: tools/modules.sh [DIRECTORY-TO-SKIP...]
#
# Of the directories that VETTED also lists, only the tests are skipped.
set -euo pipefail
cd "$(dirname "$0")/.."

export go=${GO:-go} bin=$PWD/bin vetted=" ${VETTED:-} "

check() (
	set -euo pipefail
	cd "$1"
	"$go" mod verify >/dev/null
	"$go" build -o /dev/null ./...
	"$go" vet ./...
	"$bin/staticcheck" ./...
	# make browser runs the tests of browsertest.
	if [[ $1 != ./tests/integration/browsertest && $vetted != *" ${1#./} "* ]]; then
		"$go" test -timeout "${TIMEOUT:-20m}" -vet=off -json ./... | "$bin/testlog"
	fi
)

# report checks a module, and then prints its output in one piece. It needs a shell of its own,
# without -e, so that a failure ends check but is still printed.
report() {
	local output status
	output=$(check "$1" 2>&1 </dev/null)
	status=$?
	printf 'module %s\n%s\n' "$1" "$output"
	[ "$status" = 0 ] || { echo "FAIL module $1"; return 1; }
}
export -f check report

# in_parallel N checks the modules named on standard input, N at a time.
in_parallel() {
	# shellcheck disable=SC2016 # The new shell expands $1.
	xargs -n 1 -P "$1" bash -c 'report "$1"' bash
}

skipped=()
for skip; do
	echo "not done: the tests of $skip (make long runs them)"
	[[ $vetted == *" $skip "* ]] || skipped+=(-e "./$skip")
done

# A small module goes first and alone, so that what the modules share is compiled only once.
# The others run two at a time, because the tests that use servers mostly wait. The longest start
# early, so that none is left running alone.
first=./protobuf
longest=(./engine/postgres ./s3)
echo "$first" | in_parallel 1
{
	printf '%s\n' "${longest[@]}"
	find . -mindepth 2 -name go.mod -not -path '*/testdata/*' -not -path './bin/*' | sed 's|/go.mod$||'
	find ./tests/integration -mindepth 1 -maxdepth 1 -type d
} | awk '!seen[$0]++' | grep -vxF -e "$first" -e ./tests/integration ${skipped[@]+"${skipped[@]}"} | in_parallel 2
