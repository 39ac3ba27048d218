package engine

import "context"

// Contents is an Engine whose contents can be copied to another engine. Its methods return the
// stored data that Load does not.
type Contents interface {
	// Notes returns the names of all notes, sorted.
	Notes(ctx context.Context) ([]string, error)
	// Written returns the Kind and Schema of the latest write to a machine, or zeros if the machine
	// does not exist.
	Written(ctx context.Context, machine string) (kind uint32, schema uint64, err error)
}
