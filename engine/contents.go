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

// A BulkLoader is an Engine that can read all of its machines in fewer round trips than one Load
// per machine.
type BulkLoader interface {
	// LoadAll visits the machines in the order of Scan. For each, it calls item with the snapshots
	// and then the events, both in seq order. It then calls end with the head, whose Bytes are
	// borrowed, and the results of [Contents.Written]. Corrupt items and heads have Err set. The
	// parts of a machine that is written to during the call may come from different times. The rules
	// for callbacks, Stop and ctx are described on [Engine].
	LoadAll(ctx context.Context, item func(Item) error, end func(machine string, h Head, kind uint32, schema uint64) error) error
}
