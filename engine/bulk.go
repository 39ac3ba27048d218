package engine

import "context"

// A BulkLoader is an Engine that can read many machines in fewer round trips than one Load per
// machine.
type BulkLoader interface {
	// LoadMany visits each of the given machines that exists. The keys in machines are unique and
	// sorted in byte order, and are visited in that order. For each, it calls item with the snapshots,
	// if they are requested, and then the events, both in seq order. It then calls end with the head,
	// as Scan delivers it, and the results of [Engine.Written]. Corrupt items have Err set.
	//
	// If a machine is written to after some of its items were delivered, LoadMany may fail with
	// ErrChanged. The rules for callbacks, Stop and ctx are described on [Engine].
	LoadMany(ctx context.Context, machines []string, snapshots bool, item func(Item) error, end func(machine string, h Head, kind uint32, schema uint64) error) error
}
