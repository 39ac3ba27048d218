package codec

import (
	"reflect"
	"strings"
)

// StoredName is like t.String, but does not depend on which of the library's packages declares a
// public type. Use it for any name that is stored, or compared with a stored one.
func StoredName(t reflect.Type) string { return withPublicPaths(t.String()) }

// fullName is like StoredName, but starts with the import path if t is a named type.
func fullName(t reflect.Type) string {
	if t.Name() == "" || t.PkgPath() == "" {
		return StoredName(t)
	}
	return withPublicPaths(t.PkgPath() + "." + t.Name())
}

// withPublicPaths rewrites a type's name so that the types for which the root package has aliases
// appear under the root's import path. Even a short name has import paths, in its type arguments.
func withPublicPaths(name string) string {
	const root = "github.com/liap-tui/savepoint"
	return strings.ReplaceAll(name, root+"/internal/savepoint.", root+".")
}

// Since Go 1.27, json.RawMessage is an alias, so reflection gives it another name. Files that were
// written with Go 1.26 have the old name, so both spellings are read.
const (
	rawMessageInGo126 = "encoding/json.RawMessage"
	rawMessageInGo127 = "encoding/json/jsontext.Value"
)

// AsInGo126 spells the type arguments in text as Go 1.26 does.
func AsInGo126(text string) string {
	return strings.ReplaceAll(text, rawMessageInGo127, rawMessageInGo126)
}

// AsInGo127 spells the type arguments in text as Go 1.27 does.
func AsInGo127(text string) string {
	return strings.ReplaceAll(text, rawMessageInGo126, rawMessageInGo127)
}
