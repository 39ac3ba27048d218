#!/usr/bin/env bash
# Makes the other modules require the latest commit. Their users get the version that they require,
# because a replace directive applies only inside this checkout.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=tools/versions.sh
. tools/versions.sh

# pin MODULE prints the module's version at the latest commit. It must sort after the module's latest
# release, or Go would prefer that release. A new module lacks the tags of earlier releases.
pin() {
	local release commit base=v0.0.0-
	for release in $(releases); do
		commit=$(git rev-parse -q --verify "refs/tags/$(prefix "$1")$release^{commit}") || continue
		if [ "$commit" = "$(git rev-parse HEAD)" ]; then
			echo "$release"
			return
		fi
		base=${release%.*}.$((${release##*.} + 1))-0.
		break
	done
	echo "$base$(TZ=UTC git show -s --date=format-local:%Y%m%d%H%M%S --format=%cd-%H HEAD | cut -c1-27)"
}

require_everywhere pin

# If the next commit is made in the same second, Go may order the two versions wrongly.
sleep 1
