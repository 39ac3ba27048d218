#!/usr/bin/env bash
# Installs the latest commit as a user would: from a git host, and from a module proxy that serves it
# as a release. With each source it follows the README's first screen, runs the example, and builds a
# program that imports each of our modules.
#
# usage: tools/installable.sh MODULE-DIRECTORY...
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "$(git rev-parse --is-shallow-repository)" = true ]; then
	echo "not done: installing from a git host: this clone lacks older commits, which the modules require"
	exit
fi

root=github.com/liap-tui/savepoint
go=${GO:-go}
t=$(mktemp -d)
trap 'chmod -R u+w "$t"; rm -rf "$t"' EXIT
readme=$PWD/README.md
proxies=$("$go" env GOPROXY)
others="file://$("$go" env GOMODCACHE)/cache/download,$proxies" # the sources of third-party modules
export GOFLAGS="${GOFLAGS:-} -trimpath '-gcflags=$root/...=-N -l -dwarf=false'" GOWORK=off GOSUMDB=off # unoptimized, because each version is compiled again

# release COMMIT VERSION MODULE-DIRECTORY adds a module to the proxy, with its files if it is built.
release() {
	local commit=$1 version=$2 dir=$3 mod at
	mod=$root${dir:+/$dir}
	at=$t/proxy/$mod/@v
	mkdir -p "$at"
	git show "$commit:${dir:+$dir/}go.mod" >"$at/$version.mod"
	echo "{\"Version\":\"$version\"}" >"$at/$version.info"
	echo "$version" >>"$at/list"
	# shellcheck disable=SC2046 # Each excluded module must become a separate argument.
	(cd "./$dir" && git archive --prefix="$mod@$version/" -o "$at/$version.zip" "$commit" -- . $(git ls-files '*/go.mod' | sed 's|\(.*\)/go.mod|:!\1|'))
}

# install_s3_command replaces the stock command with the one for s3://. That one is built with the
# version of the root module that s3/go.mod requires, which must not be out of date.
install_s3_command() {
	local command=$GOPATH/bin/savepoint
	"$go" install "$root/s3/cmd/savepoint@latest"
	"$command" help | cmp -s - stock-help || { echo "the command for s3:// is out of date: run make pin" >&2; exit 1; }
	"$go" version -m "$command" | grep "mod[[:space:]]*$root/s3[[:space:]]"
}

# use NAME MODULE-DIRECTORY... installs and uses the modules as a new user would.
use() {
	local dir=$t/from-$1 uses=()
	shift
	mkdir "$dir"
	cd "$dir"
	export GOMODCACHE=$dir/modules
	sed -n '/^mkdir cards/,/^```$/p' "$readme" | sed '$d; s/^mkdir cards && cd cards && //' >commands
	grep -q "^go get $root " commands || { echo "the README does not begin with the commands that install the library" >&2; exit 1; }
	bash -e commands 2>&1 | grep -v '^go: \(creating\|downloading\)' || true
	sed -n '/^<!-- from: examples.quickstart/,/^```$/p' "$readme" | sed '1,2d; $d' >main.go
	"$go" run . && "$go" run .
	"$go" run "$root/examples/liaptui" -tables 1 -games 1 | tail -n 2
	for folder; do [ "$folder" = . ] || uses+=("$root/$folder"); done
	"$go" get "${uses[@]}" "$root/engine/postgres/cmd/savepoint-copy" 2>&1 | grep liap-tui
	mkdir all && { echo "package main"; printf 'import _ "%s"\n' "${uses[@]}"; echo 'func main() {}'; } >all/main.go
	"$go" build -o /dev/null ./all
	"$go" build "$root/engine/postgres/cmd/savepoint-copy" && ls savepoint-copy
	"$go" install "$root/cmd/savepoint@latest" && "$("$go" env GOPATH)/bin/savepoint" help | tee stock-help | sed -n 1p
	install_s3_command
	cd - >/dev/null
}

echo "from a git host"
git clone -q --bare . "$t/savepoint.git"
git -C "$t/savepoint.git" update-ref refs/heads/installable HEAD
git -C "$t/savepoint.git" symbolic-ref HEAD refs/heads/installable
export GOPATH=$t/gopath
(
	export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$t/savepoint.git.insteadOf" GIT_CONFIG_VALUE_0="https://$root"
	export GOPRIVATE=github.com/liap-tui GOPROXY=$others
	use git "$@"
)

echo "from a module proxy"
version=$(sed -n 's/^const libraryVersion = "\(.*\)"/v\1/p' file.go)
for dir; do
	dir=${dir#.}
	release HEAD "$version" "$dir"
	git show "HEAD:${dir:+$dir/}go.mod" | sed -n "s|^\(require\)\?[[:space:]]*$root\(/\S*\)\? \(v\S*\)\$|\2 \3|p"
done | sort -u | while read -r mod pinned; do
	[ -n "$pinned" ] || { pinned=$mod mod=; }
	release "${pinned##*-}" "$pinned" "${mod#/}"
done
GOPROXY="file://$t/proxy,$others" use proxy "$@"
