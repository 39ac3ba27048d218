package errs

import "errors"

// These errors tell an operator what to do. The library wraps them in its own errors. The
// command-line tool recognizes them, so that it can give advice that names its own commands and
// flags instead of Go APIs.
var (
	// ErrSalvage marks corruption that calls for a backup or for salvaging the file.
	ErrSalvage = errors.New(Salvage("package salvage"))
	// ErrKeyStore marks an attempt to read an erasable machine without a key store.
	ErrKeyStore = errors.New("set Options.KeyStore")
)

// Salvage returns the text of ErrSalvage for the given salvage tool.
func Salvage(tool string) string {
	return "keep the file and restore a backup, or copy its intact data to a new file with " + tool
}
