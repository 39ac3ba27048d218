#!/usr/bin/env bash
# Repeats the tests under other flags, then runs the long tests at full size with fresh seeds, and
# prints how long each step took.
set -euo pipefail
cd "$(dirname "$0")/.."

report=""
step() {
	local start=$SECONDS
	echo "=== make $*"
	if ! "${MAKE:-make}" -s "$@"; then
		printf '%s' "$report"
		echo "FAIL make $* after $((SECONDS - start)) s"
		exit 1
	fi
	report+="$(printf '%6d s  make %s' $((SECONDS - start)) "$*")"$'\n'
}

step installable
step cover
step codec
step bench-short
step cross
step maclike TIMEOUT=1h
step arm64 TIMEOUT=2h
step postgres-latest
step test SAVEPOINT_LONG=1 SAVEPOINT_SEED=new SAVEPOINT_SOAK=30m TIMEOUT=6h
step race-all SAVEPOINT_LONG=0.1 SAVEPOINT_SEED=new TIMEOUT=4h
step fuzz FUZZTIME=10m
step modules LATER=
step swarm TIMEOUT=4h
step faults
step windows
step crash
step crash-large
step disks SAVEPOINT_SEED=new CUTS=8
step crash-maclike
printf '%s' "$report"
