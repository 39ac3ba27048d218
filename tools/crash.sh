#!/usr/bin/env bash
# Tests that acknowledged events survive simulated power failures and kill -9. The harness is
# tools/crashimg, and tests/crashload is both the workload and the verifier.
#
# usage: tools/crash.sh [-maclike] IMAGES KILLS [CRASHLOAD-FLAG...]
#
# With -maclike, the workload takes the code paths of macOS, which the BSDs and Windows mostly share:
# no O_DSYNC, direct I/O or preallocation. It needs bin/maclike.
set -euo pipefail
cd "$(dirname "$0")/.."

maclike=
if [ "${1:-}" = -maclike ]; then
	maclike=1
	shift
fi
if (($# < 2)); then
	echo "usage: tools/crash.sh [-maclike] IMAGES KILLS [CRASHLOAD-FLAG...]" >&2
	exit 2
fi
images=$1 kills=$2
shift 2

go=${GO:-go}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
"$go" build -C tools/crashimg -o "$tmp/" .
if [ -n "$maclike" ] && [ "$(uname -s)" = Linux ]; then
	bin/maclike . "$tmp/overlay"
	"$go" build -overlay "$tmp/overlay/overlay.json" -o "$tmp/" ./tests/crashload
else
	"$go" build -o "$tmp/" ./tests/crashload
fi
verify=(-db game.db -verify "$tmp/crashload -mode verify $*" -timeout 60s)

if [ "$(uname -s)" != Linux ] || ! strace -f -o /dev/null true 2>/dev/null; then
	echo "not done: crash images: strace is missing or may not trace here"
else
	scratch=/dev/shm
	[ -w "$scratch" ] || scratch=$tmp
	"$tmp/crashimg" record -dir "$tmp/run" -trace "$tmp/run.trace" -- \
		"$tmp/crashload" -mode run -appends 400 -vacuum 130 "$@"
	"$tmp/crashimg" check -trace "$tmp/run.trace" "${verify[@]}" \
		-per-point 60 -max "$images" -j 2 -scratch "$scratch"
fi

# The verifier reads the entire file after each kill, so start a new file every 40 kills.
for ((file = 1; kills > 0; file++, kills -= 40)); do
	"$tmp/crashimg" kill -dir "$tmp/kill" "${verify[@]}" -seed "$file" -rounds $((kills < 40 ? kills : 40)) -- \
		"$tmp/crashload" -mode run -appends 0 -vacuum 100 "$@"
done
