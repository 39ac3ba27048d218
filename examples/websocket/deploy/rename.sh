#!/bin/sh
# Replaces the name "dice" in the names and contents of the other text files in this directory.
#
# usage: rename.sh NAME
set -eu
export LC_ALL=C
cd "$(dirname "$0")"

fail() {
	echo "rename.sh: $*" >&2
	exit 1
}

# The name must also be valid for a user, an nginx variable and Kubernetes objects.
case $#/${1:-} in
1/*[!a-z0-9]*) fail "\"$1\" cannot be the name: use only lowercase letters and digits" ;;
1/[a-z]*) name=$1 ;;
*) fail "pass one name that begins with a letter, as in: sh deploy/rename.sh chess" ;;
esac
[ -f dice.service ] || fail "dice.service is missing: to rename again, first restore the original files"

# The substitution is repeated because two matches can share a separator, as in "dice/dice".
word="s/(^|[^A-Za-z0-9])dice(ctl)?([^A-Za-z0-9]|\$)/\\1$name\\2\\3/g"
rename() { sed -E -e "$word" -e "$word"; }

for file in *; do
	if [ -f "$file" ] && [ "$file" != rename.sh ] && grep -Iq dice "./$file"; then
		text=$(rename <"$file")
		printf '%s\n' "$text" >"$file"
		renamed=$(echo "$file" | rename)
		[ "$renamed" = "$file" ] || mv "$file" "$renamed"
	fi
done
