package engine

import "context"

// Contents is an Engine whose contents can be copied to another engine. Its methods return stored
// data that such a copy needs and that [Engine.Load] does not return.
type Contents interface {
	// Notes returns the names of all notes, sorted.
	Notes(ctx context.Context) ([]string, error)
	// Written returns the Kind and Schema of the latest write to a machine, or zeros if the machine
	// does not exist.
	Written(ctx context.Context, machine string) (kind uint32, schema uint64, err error)
}
