// Package conceal marks errors whose text contains parts of a state. Such a text may be logged, but
// must not be shown to a player, who could learn hidden information from it.
package conceal

// Error wraps an error with which a rule of the game rejects a write. The text of the error is
// unchanged, but savepoint.RefusedError.Why, which is meant for players, returns a fixed phrase
// instead.
type Error struct{ Err error }

func (e Error) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e Error) Unwrap() error { return e.Err }
