package engine

import "context"

// A HeadReader is an Engine that can read the heads of many machines in fewer round trips than one
// Load per machine.
type HeadReader interface {
	// Heads calls fn for each of the given machines that exists. The keys in machines are unique
	// and sorted in byte order, and fn is called in that order. Head.Bytes is borrowed. As with
	// Scan, a corrupt head is passed to fn with Head.Err set to a *Damage. Each head is consistent
	// in itself, but different heads may be read at different times. The rules for fn, Stop and ctx
	// are described on [Engine].
	Heads(ctx context.Context, machines []string, fn func(machine string, h Head) error) error
}
