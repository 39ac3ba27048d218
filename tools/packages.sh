#!/usr/bin/env bash
# Prints the directories of the current module's packages that have a test function with the given
# prefix. Passing these to go test in place of ./... saves linking the tests of all other packages.
#
# usage: tools/packages.sh Fuzz|Benchmark
set -euo pipefail

dirs=$("${GO:-go}" list -f '{{.Dir}}' ./...)
found=$(while read -r dir; do
	if grep -qs "^func $1" "$dir"/*_test.go; then
		echo ".${dir#"$PWD"}"
	fi
done <<<"$dirs")
if [ -z "$found" ]; then
	echo "no package in $PWD has a function $1..." >&2
	exit 1
fi
echo "$found"
