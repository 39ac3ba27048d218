package errs

// KeyStoreFailure wraps the error of a key store that has not answered a call. Unlike a missing,
// refused or corrupt key, that says nothing about the machine. The text is unchanged.
type KeyStoreFailure struct{ Err error }

func (e KeyStoreFailure) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e KeyStoreFailure) Unwrap() error { return e.Err }
