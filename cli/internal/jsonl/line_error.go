package jsonl

import "fmt"

// A LineError is the failure of one line of the input. Its text may quote that line.
type LineError struct {
	number int
	err    error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %v", e.number, e.err) }

func (e *LineError) Unwrap() error { return e.err }
