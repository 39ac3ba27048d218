package errs

// Concealed wraps an error with which a rule of the game rejects a write, and whose text contains
// parts of a state. The text is unchanged and may be logged, but a player could learn hidden
// information from it, so savepoint.RefusedError.Why returns a fixed phrase instead.
type Concealed struct{ Err error }

func (e Concealed) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e Concealed) Unwrap() error { return e.Err }
