#!/usr/bin/env bash
# Runs every fuzz target of the given modules.
#
# usage: tools/fuzz.sh FUZZTIME MODULE-DIRECTORY...
set -euo pipefail
cd "$(dirname "$0")/.."

fuzztime=$1
shift
tools=$PWD/tools

go_test() { "${GO:-go}" test -timeout "${TIMEOUT:-20m}" -tags slow -vet=off "$@"; }

# targets turns the output of go test -list into lines of the form "package name".
targets() {
	awk '
		/^Fuzz/ { names[++n] = $1; next }
		/^ok/ { for (i = 1; i <= n; i++) print $2, names[i] }
		{ n = 0 }
	'
}

fuzz_module() (
	cd "$1"
	packages=$("$tools/packages.sh" Fuzz)
	if ! list=$(xargs "${GO:-go}" test -tags slow -vet=off -list '^Fuzz' <<<"$packages"); then
		echo "$list"
		exit 1
	fi
	targets <<<"$list" | while read -r package name; do
		echo "fuzz $package $name for $fuzztime"
		# By default, minimizing each new input may take a minute, which leaves little time for fuzzing.
		go_test -run '^$' -fuzz "^$name\$" -fuzztime "$fuzztime" -fuzzminimizetime 1s "$package" </dev/null
	done
)

for dir in "$@"; do
	fuzz_module "$dir"
done
