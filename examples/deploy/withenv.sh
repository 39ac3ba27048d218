#!/bin/sh
# Runs a command with the settings of a file, which has a line NAME=VALUE for each:
#
#   ./withenv.sh server.env ./server
#
# A value arrives as it is written, with its spaces, & and $, as under Docker and Kubernetes. Only a
# value that begins with a quote and is valid in a shell's assignment is read as a shell would.
set -e

fail() {
	echo "withenv.sh: $*" >&2
	exit 2
}

# quoted LINE reports whether the line only assigns, and its value begins with a quote.
quoted() {
	_quotes="'[^']*'"'|"([^"\\]|\\.|\$\([^()]*\))*"'
	_rest="($_quotes|\\\\.|[^[:space:];&|<>()\`\"'\\\\])*"
	printf '%s\n' "$1" |
		PATH=$_path LC_ALL=C grep -Eq "^[^=]*=($_quotes)$_rest([[:space:]]+[[:alnum:]_]+=$_rest)*[[:space:]]*;?([[:space:]]+(#.*)?)?\$"
}

[ $# -ge 2 ] || fail "usage: withenv.sh SETTINGS COMMAND..."
_number=0 _path=$PATH _bom=$(printf '\357\273\277') _cr=$(printf '\r')
while IFS= read -r _line || [ -n "$_line" ]; do
	_number=$((_number + 1))
	_line=${_line#"$_bom"}
	_line=${_line%"$_cr"}
	_line=${_line#"${_line%%[![:space:]]*}"}
	_line=${_line#export[[:space:]]}
	_line=${_line#"${_line%%[![:space:]]*}"}
	case $_line in '' | '#'*) continue ;; esac
	case ${_line%%=*} in
	"$_line" | '' | [0-9]* | *[!A-Za-z0-9_]*) fail "line $_number of $1 is not of the form NAME=VALUE" ;;
	esac
	if quoted "$_line"; then
		eval "export $_line"
	else
		export "${_line?}"
	fi
done <"$1"
shift
exec "$@"
