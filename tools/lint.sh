#!/usr/bin/env bash
# Runs ESLint on the JavaScript, TypeScript's type checker on each directory with a jsconfig.json,
# ShellCheck on the shell scripts, and actionlint on the GitHub workflows. ShellCheck comes from the
# PATH; the others are installed in bin/ on first use.
# Where a jsconfig.json turns checkJs off, only the files that begin with // @ts-check are checked.
# Begin new files with it.
# A linter that is unavailable is reported as "not done:", and does not fail the run.
set -euo pipefail
cd "$(dirname "$0")/.."

eslint_packages=(eslint@10.17.0 @eslint/js@10.0.1 eslint-plugin-html@8.2.1 globals@17.16.0 typescript@7.1.2)
actionlint_version=v1.7.12

# The directory names depend on the versions, so changing a version causes a new installation.
eslint_dir=$PWD/bin/.eslint-$(cksum <<<"${eslint_packages[*]}" | cut -d ' ' -f 1)
actionlint_dir=$PWD/bin/.actionlint-$actionlint_version

mkdir -p bin
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# Some npm packages contain Go files, which are deleted because gofmt also searches bin/.
# The trial run on empty input fails if Node.js is too old.
install_eslint() {
	npm install --prefix "$tmp/eslint" --loglevel error --ignore-scripts --no-package-lock \
		--no-audit --no-fund --fetch-retries 1 --fetch-timeout 30000 "${eslint_packages[@]}" >/dev/null &&
		find "$tmp/eslint" -type f \( -name '*.go' -o -name go.mod -o -name '*.md' \) -delete &&
		"$tmp/eslint/node_modules/.bin/eslint" --no-config-lookup --stdin </dev/null &&
		mv "$tmp/eslint" "$eslint_dir"
}

install_actionlint() {
	GOBIN=$actionlint_dir "${GO:-go}" install "github.com/rhysd/actionlint/cmd/actionlint@$actionlint_version"
}

status=0

if command -v node >/dev/null && { [ -d "$eslint_dir" ] || install_eslint; }; then
	echo "eslint"
	NODE_PATH=$eslint_dir/node_modules "$eslint_dir/node_modules/.bin/eslint" --config tools/eslint.config.cjs --max-warnings 0 . || status=1
	while read -r project; do
		echo "tsc $project"
		"$eslint_dir/node_modules/.bin/tsc" --project "$project" </dev/null || status=1
	done < <(find . \( -path ./bin -o -path ./.git \) -prune -o -name jsconfig.json -print)
else
	echo "not done: ESLint and tsc: they could not be installed (they need npm and Node.js 26)"
fi

if command -v shellcheck >/dev/null; then
	echo "shellcheck"
	find . \( -path ./bin -o -path ./.git \) -prune -o -type f \( -name '*.sh' -o -path ./.ci/run \) \
		-exec shellcheck {} + || status=1
else
	echo "not done: ShellCheck: it is not on the PATH (.ci/run installs it)"
fi

if [ -x "$actionlint_dir/actionlint" ] || install_actionlint; then
	echo "actionlint"
	"$actionlint_dir/actionlint" .github/workflows/*.yml || status=1
else
	echo "not done: actionlint: it could not be installed with go install"
fi

exit "$status"
