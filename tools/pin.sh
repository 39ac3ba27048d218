#!/usr/bin/env bash
# Makes the other modules require the latest commit. Their users get the version that they require,
# because a replace directive applies only inside this checkout.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tools/versions.sh
. tools/versions.sh

# The pseudo-version must sort after the latest release, or Go would prefer that release. Go accepts
# it only for modules that have the release's tag.
base=v0.0.0-
for release in $(releases); do
	for module in $(git grep -h "$root" -- '*/go.mod' | ours | cut -d' ' -f1 | sort -u); do
		[ -n "$(git tag --list "$(prefix "$module")$release")" ] || continue 2
	done
	if [ "$(git rev-parse "$release^{commit}")" = "$(git rev-parse HEAD)" ]; then
		require_everywhere "$release"
		exit
	fi
	base=${release%.*}.$((${release##*.} + 1))-0.
	break
done
require_everywhere "$base$(TZ=UTC git show -s --date=format-local:%Y%m%d%H%M%S --format=%cd-%H HEAD | cut -c1-27)"

# If the next commit is made in the same second, Go may order the two versions wrongly.
sleep 1
