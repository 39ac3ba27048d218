// Package conceal marks errors whose text contains parts of a state, so that the text reaches the
// log but not a player.
package conceal

// Error wraps an error that a rule returns. Its text is unchanged, but savepoint.RefusedError.Why
// replaces it with a fixed phrase.
type Error struct{ Err error }

func (e Error) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e Error) Unwrap() error { return e.Err }
