# shellcheck shell=bash
# Functions for the versions at which this repository's modules require each other. The scripts that
# source this file run in the repository's root.

root=github.com/liap-tui/savepoint
go=${GO:-go}
checkout=$PWD

fail() {
	echo "$*" >&2
	exit 1
}

# ours prints "MODULE VERSION" for each of our modules that standard input names with a version.
ours() {
	awk -v ours="^$root(/|\$)" '{ for (i = 1; i < NF; i++) if ($i ~ ours && $(i+1) ~ /^v/) print $i, $(i+1) }'
}

# prefix MODULE prints what the module's paths and tags begin with: "s3/", or nothing for the root.
prefix() {
	local path=$1/
	echo "${path#"$root"/}"
}

# releases prints the tagged releases that the latest commit contains, the latest one first.
releases() {
	git -C "$checkout" tag --merged HEAD --sort=-version:refname | sed -nE '/^v[0-9]+\.[0-9]+\.[0-9]+$/p'
}

# require_everywhere FUNCTION makes all modules require each other at the version that
# "FUNCTION MODULE" prints.
require_everywhere() {
	local file module
	for file in $(git ls-files '*/go.mod'); do
		for module in $(ours <"$file" | cut -d' ' -f1); do
			"$go" mod edit -require="$module@$("$1" "$module")" "$file"
		done
	done
}

# changed MODULE COMMIT lists the files of a module that reach its users, and differ between COMMIT
# and the latest commit. It ignores the lines with our own versions: a commit cannot require itself,
# so setting them always comes later.
changed() (
	cd "$checkout/$(prefix "$1")" || exit
	paths=(. ':!*_test.go' ':!*testdata/*' ':!*.md' ':!go.sum' ':!go.work')
	if [ "$1" = "$root" ]; then
		paths+=(':!'{'.*',Makefile,bench/,docs/,tests/})
	fi
	for nested in $(git ls-files '*/go.mod'); do
		paths+=(":!${nested%go.mod}")
	done
	git diff --numstat --no-renames -I"${root}[^ ]* v[0-9]" -I'^const LibraryVersion = ' "$2" HEAD -- "${paths[@]}" | cut -f3
)

# require_current WHO fails unless each version of our modules that standard input names has the
# same source as the latest commit.
require_current() {
	local module version commit files
	while read -r module version; do
		commit=$(prefix "$module")$version
		[[ $version != *-* ]] || commit=${version##*-}
		git -C "$checkout" merge-base --is-ancestor "$commit" HEAD 2>/dev/null ||
			fail "$1 selects $module $version, which is not in this branch's history: fetch the tags, or run make pin and commit the result"
		files=$(changed "$module" "$commit")
		[ -z "$files" ] ||
			fail "$1 selects $module $version, which lacks changes to files such as $(sed -n 1,3p <<<"$files" | xargs): run make pin and commit the result"
	done < <(ours)
}
