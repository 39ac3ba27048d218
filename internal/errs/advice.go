package errs

import "errors"

// These errors tell an operator what to do. The library wraps them in its own errors. The
// command-line tool recognizes them, so that it can add advice that names its own commands and
// flags.
var (
	// ErrSalvage marks corruption that calls for a backup or for salvaging the file.
	ErrSalvage = errors.New("keep the file and restore a backup, which lacks any later writes, or copy the file's intact data to a new file with the salvage command or package")
	// ErrKeyStore marks an attempt to read an erasable machine without a key store.
	ErrKeyStore = errors.New("set Options.KeyStore")
)
