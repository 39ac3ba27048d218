#!/usr/bin/env bash
# Runs the tests of engine/postgres over TLS, with the PostgreSQL programs in a given directory.
#
# usage: tools/postgres-latest.sh DIRECTORY
set -euo pipefail
cd "$(dirname "$0")/../engine/postgres"

if [ -z "${1:-}" ]; then
	echo "not done: the tests on the latest PostgreSQL with TLS: LATEST_POSTGRES is not set (see docs/internals/TESTING.md)"
	exit
fi
"$1/postgres" --version
SAVEPOINT_POSTGRES_BIN=$1 SAVEPOINT_POSTGRES_TLS=1 \
	"${GO:-go}" test -timeout "${TIMEOUT:-20m}" -count=1 -vet=off -json . | ../../bin/testlog
