#!/bin/sh
# Runs a command with the settings of a file, which has a line NAME=VALUE for each:
#
#   ./withenv.sh server.env ./server
#
# A value arrives as it is written, with its spaces, & and $, as under Docker and Kubernetes. Only a
# value that is entirely in quotes is read as a shell would read it.
set -eu

fail() {
	echo "withenv.sh: $*" >&2
	exit 2
}

[ $# -ge 2 ] || fail "usage: withenv.sh SETTINGS COMMAND..."
_number=0 _bom=$(printf '\357\273\277') _cr=$(printf '\r')
while IFS= read -r _line || [ -n "$_line" ]; do
	_number=$((_number + 1))
	_line=${_line#"$_bom"}
	_line=${_line%"$_cr"}
	_line=${_line#"${_line%%[![:space:]]*}"}
	_line=${_line#export }
	case $_line in '' | '#'*) continue ;; esac
	case ${_line%%=*} in
	"$_line" | '' | [0-9]* | *[!A-Za-z0-9_]*) fail "line $_number of $1 is not of the form NAME=VALUE" ;;
	esac
	case ${_line#*=} in
	\'*\' | \"*\" | \'*\'[[:space:]]* | \"*\"[[:space:]]*) eval "export $_line" ;;
	*) export "${_line?}" ;;
	esac
done <"$1"
shift
exec "$@"
