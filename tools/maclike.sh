#!/usr/bin/env bash
# Runs go test in an imitation of a Mac: with the code paths of macOS and pages of 16 KiB (see
# tools/maclike), as an ordinary user, and with a long TMPDIR behind a symbolic link.
#
# usage: tools/maclike.sh [FLAG...] PACKAGE...
set -euo pipefail
cd -P "$(dirname "$0")/.."

go=${GO:-go}
if [ "$("$go" env GOOS)" != linux ]; then
	echo "not done: tests in the imitation of a Mac: it needs Linux"
	exit
fi

# In a user namespace, root becomes a user without privileges who owns root's files. So permissions
# are enforced, and the tests that run the go command can still use its caches.
user=()
if [ "$(id -u)" = 0 ]; then
	user=(unshare --user --map-user=501 --map-group=20)
	if ! problem=$("${user[@]}" true 2>&1); then
		echo "not done: tests in the imitation of a Mac: run them as an ordinary user, because root needs unshare: $problem"
		exit
	fi
fi

# Like that of a Mac, TMPDIR has 49 bytes and ends in a slash, and var is a link to private/var.
temp=$(mktemp -d /tmp/mac.XXXXXX)
trap 'chmod -R u+rwX "$temp"; rm -rf "$temp"' EXIT
folder=var/folders/zz/zyxvpxvq6csfxvn/T/
mkdir -p "$temp/private/$folder"
ln -s private/var "$temp/var"

# The overlay is in GOFLAGS, so that it also applies to the programs that tests build.
bin/maclike . "$temp/overlay"
flags="$("$go" env GOFLAGS) -overlay=$temp/overlay/overlay.json"
TMPDIR=$temp/$folder GOTMPDIR='' GOFLAGS=$flags "${user[@]}" "$go" test -timeout "${TIMEOUT:-20m}" -tags slow -vet=off -json "$@" | bin/testlog
echo "not done: tests on macOS: only imitated"
