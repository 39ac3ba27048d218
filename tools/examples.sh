#!/usr/bin/env bash
# Runs the example programs in one empty directory. quickstart comes first, because changing
# continues with its file. tricks and deploy are omitted: they are servers, which their tests run.
set -euo pipefail
cd "$(dirname "$0")/.."

go=${GO:-go}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir "$tmp/empty"

programs=$("$go" list -f '{{if eq .Name "main"}}{{.ImportPath}}{{end}}' ./examples/...)
first=$(grep '/quickstart$' <<<"$programs")
others=$(grep -v -e '/quickstart$' -e '/tricks$' -e '/deploy$' <<<"$programs")
for program in $first $others; do
	echo "example $program"
	"$go" build -o "$tmp/example" "$program"
	(cd "$tmp/empty" && "$tmp/example" </dev/null)
done
