#!/usr/bin/env bash
# Runs go test for linux/arm64 under qemu-user, which has the processor's instructions and
# arithmetic, but not its weak memory ordering.
#
# usage: tools/arm64.sh [FLAG...] PACKAGE...
set -euo pipefail
cd "$(dirname "$0")/.."

qemu=$(command -v qemu-aarch64 || command -v qemu-aarch64-static || true)
if [ -z "$qemu" ]; then
	echo "not done: tests on arm64: qemu-aarch64 is not on the PATH (Debian's package is qemu-user)"
	exit
fi

# Tests that start their own binary need the emulator too; see Self in internal/test/long.
export GOOS=linux GOARCH=arm64 CGO_ENABLED=0 SAVEPOINT_TEST_EMULATOR=$qemu
"${GO:-go}" test -timeout "${TIMEOUT:-20m}" -exec "$qemu" -tags slow -vet=off -json "$@" | bin/testlog
