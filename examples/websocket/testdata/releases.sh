#!/bin/sh
# Builds the example as DIRECTORY/dice-v1, and a next major version as DIRECTORY/dice-v2, for the
# tests of rollbacks. Version 2 stores the seats under a different name.
#
# usage: releases.sh DIRECTORY
set -eu
out=$(cd "$1" && pwd)
cd "$(dirname "$0")/.."

sed -e 's/Seats  *\[\]Seat$/& "msgpack:\\"Chairs\\""/' \
	-e 's/savepoint.V(1, 1, 0),/savepoint.V(2, 0, 0), Migrations: []savepoint.Migration{renaming(savepoint.V(1, 1, 0), "Seats", "Chairs")},/' \
	game.go >"$out/game.go"
printf '{"Replace": {"game.go": "%s/game.go", "renaming.go": "renaming_test.go"}}' "$out" >"$out/overlay.json"
go build -buildvcs=false -ldflags=-s -o "$out/dice-v1" .
go build -buildvcs=false -ldflags=-s -o "$out/dice-v2" -overlay "$out/overlay.json" .
