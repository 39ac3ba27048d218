// Package peer adapts the servers under comparison to one small interface. Each checks, applies and
// encodes an event, and returns when it is durable.
package peer

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/bench/extended/workload"
)

// Append is one event to be appended to a database.
type Append struct {
	Number int    // the machine's index in the load
	Seq    uint64 // the event's seq; the machine must be at Seq-1
	Err    error  // set by Batch if this append was rejected

	// Request is set by a caller that waits for the append and holds no lock, so that Start may
	// block. Like the context of an HTTP request, it can be canceled.
	Request context.Context
}

// Store is an open database. Start and Batch are safe for concurrent use, but for any one machine,
// the caller must wait until Start has returned before it starts the next append.
type Store interface {
	// Start starts an append, and fixes its order among the appends to its machine. a may be reused
	// once Wait has returned.
	Start(a *Append) (Pending, error)
	// Batch makes many appends durable together. It sets Err in those that it rejects.
	Batch(as []*Append) error
	// Close closes the database cleanly, so that it reopens quickly.
	Close() error
}

// Pending is an append that was started.
type Pending interface {
	// Wait waits until the append is durable. It must be called only once.
	Wait() error
}

// Counter is a database that counts what it holds.
type Counter interface {
	// Count counts the events of all machines by reading them.
	Count() (int64, error)
}

// Peer is a way to store events.
type Peer struct {
	Name string
	Ours bool
	Open opener

	// Serve opens a server of card games in dir, which may already have its games. The peers of
	// Servers have Serve instead of Open.
	Serve func(dir string) (Server, error)

	// withPolicy returns an Open that follows the given snapshot policy.
	withPolicy func(savepoint.SnapshotPolicy) opener
}

// An opener opens a database in dir.
type opener = func(dir string, load *workload.Load) (Store, error)

// WithPolicy returns p with a different snapshot policy.
func WithPolicy(p Peer, policy savepoint.SnapshotPolicy) Peer {
	p.Open = p.withPolicy(policy)
	return p
}

// Names of savepoint's own peers.
const (
	API        = "savepoint-api"
	Ref        = "savepoint-ref"
	Recorded   = "savepoint-recorded"
	APIDefault = "savepoint-api-default"
)

// Names of the hand-written servers.
const (
	pebbleByHand = "pebble-by-hand"
	sqliteByHand = "sqlite-by-hand"
)

// All returns all peers, savepoint's first.
func All() []Peer {
	return []Peer{
		typedAPI(API, apiSetup{cache: cacheOfAll}),
		typedAPI(Ref, apiSetup{cache: cacheOfAll, byRef: true}),
		typedAPI(Recorded, apiSetup{cache: cacheOfAll, byRef: true, recorded: true}),
		typedAPI(APIDefault, apiSetup{cache: cacheDefault}),
		byHand(pebbleByHand, openPebbleLog),
		byHand(sqliteByHand, openSQLiteLog),
	}
}

// Find returns the peers with the given names, in the order of All; without names, all.
func Find(names ...string) ([]Peer, error) {
	if len(names) == 0 {
		return All(), nil
	}
	wanted := map[string]bool{}
	for _, n := range names {
		wanted[n] = true
	}
	var found []Peer
	var known []string
	for _, p := range All() {
		known = append(known, p.Name)
		if wanted[p.Name] {
			found = append(found, p)
			delete(wanted, p.Name)
		}
	}
	for n := range wanted {
		return nil, fmt.Errorf("unknown peer %q: choose from %v", n, known)
	}
	return found, nil
}

// done is the Pending of an append that is already durable.
type done struct{}

func (done) Wait() error { return nil }

// eventKey appends the key of an event in a database whose keys are bytes: the events
// of one machine are adjacent and ordered by seq.
func eventKey(to []byte, prefix byte, machine string, seq uint64) []byte {
	to = append(to, prefix)
	to = append(to, machine...)
	to = append(to, 0)
	return binary.BigEndian.AppendUint64(to, seq)
}
