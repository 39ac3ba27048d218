#!/usr/bin/env bash
# Downloads axe-core, with which the browser tests check accessibility. If that fails, the tests
# still run, and report what they omit.
#
# usage: tools/axe.sh VERSION ABSOLUTE-PATH
set -euo pipefail

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir -p "$(dirname "$2")"
cd "$tmp"

download() {
	npm pack --silent --fetch-retries 1 --fetch-timeout 30000 "axe-core@$1" &&
		tar -xzf axe-core-*.tgz &&
		mv package/axe.min.js "$2"
}
download "$1" "$2" >/dev/null || echo "axe-core could not be downloaded with npm"
