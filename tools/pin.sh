#!/usr/bin/env bash
# Makes the other modules require the latest commit. This is needed when they use something of the
# root module that has not been released yet.
set -euo pipefail
cd "$(dirname "$0")/.."

version=v0.0.0-$(TZ=UTC git show -s --date=format-local:%Y%m%d%H%M%S --format=%cd-%H HEAD | cut -c1-27)
git ls-files '*/go.mod' | while read -r file; do
	required=$(sed -n 's|^\(require\)\?[[:space:]]*\(github.com/liap-tui/savepoint\S*\) v.*|\2|p' "$file")
	for module in $required; do
		"${GO:-go}" mod edit -require="$module@$version" "$file"
	done
done

# If the next commit is made in the same second, Go may order the two versions wrongly.
sleep 1
