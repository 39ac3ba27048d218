#!/usr/bin/env bash
# Writes testdata/compat/RELEASE with the code of a release. The tests of later releases open those
# databases.
#
# usage: tools/compat.sh RELEASE [COMMIT]
#
# COMMIT defaults to the tag RELEASE. The files record the host's name and paths under TMPDIR, so run
# this where neither is private, such as in a container. On Linux, "unshare --uts" starts a shell in
# which you can set another host name.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${1:-}" ]; then
	echo "usage: make compat RELEASE=name [COMMIT=commit]" >&2
	exit 2
fi
go=${GO:-go}
out=$PWD/testdata/compat/$1
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# The library comes from the release, but the programs that write the databases are the current ones.
git archive "${2:-$1}" | tar -x -C "$tmp"
mkdir "$out"
rm -rf "$tmp/internal/test/compat"
mkdir -p "$tmp/internal/test"
cp -r internal/test/compat "$tmp/internal/test"
"$go" run -C "$tmp" ./internal/test/compat/write "$out"
for package in engine/postgres tests/integration/etcdtest; do
	cp "$package/compat_test.go" "$tmp/$package"
	COMPAT_WRITE=$out "$go" test -C "$tmp/$package" -count=1 -run '^TestReleases_Shards$' .
done
