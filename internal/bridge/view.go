package bridge

import (
	"context"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/assembly"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	values "github.com/liap-tui/savepoint/internal/savepoint"
)

// This file has what package view needs from a database: to learn when a machine has changed, to
// read its state, and to check whether a function has modified a state. The kind passed to each
// method must be registered.

// Subscribe subscribes to a machine. A read that starts afterwards sees all earlier writes.
func (b DB) Subscribe(kind, id string) exchange.Subscription {
	return feed.SubscribeView(b.core, b.core.Kinds.Find(kind), id)
}

// ReadLatest is like Store.Load, for any number of watchers. If a queued write to the machine
// fails and is rolled back, ReadLatest reads again instead of failing. changes may be nil.
func (b DB) ReadLatest(ctx context.Context, kind, id string, changes *exchange.Changes) (exchange.Latest, error) {
	return feed.ReadForView(ctx, b.core, b.core.Kinds.Find(kind).At(id), changes)
}

// ReplayWrites calls yield with the head and the encoding of each state that view.View.States
// shows, until yield returns false.
func (b DB) ReplayWrites(ctx context.Context, kind, id string, from savepoint.Point, yield func(head savepoint.Head, encoded []byte) bool) error {
	return feed.StatesForView(ctx, b.core, b.core.Kinds.FindOrStub(kind), id, assembly.Root.Point(from), yield)
}

// Decode decodes an encoded state into a new *savepoint.State, whose head is not set.
func (b DB) Decode(kind string, encoded []byte) (any, error) {
	st, err := b.core.Kinds.Find(kind).Decode(encoded)
	return st, values.Outward(err)
}

// MayWait reports whether the caller may block. It returns ErrNested if the caller is inside a
// callback, where waiting would keep a machine locked.
func (b DB) MayWait() error { return values.Outward(b.core.Callbacks.Check()) }

// UnderTest reports whether savepointtest runs the kind, so that every call is to be checked.
func (b DB) UnderTest(kind string) bool { return b.core.Kinds.Find(kind).UnderTest() }

// CheckReader runs call, and checks whether it modifies state. state is a *S, and call must
// pass it to r.Func. If the state is modified, CheckReader sets r.Caught and reports the
// mutation in the log, Stats and Health.
func (b DB) CheckReader(kind, id string, r *exchange.Reader, state any, call func()) {
	feed.CheckSee(b.core, b.core.Kinds.Find(kind), id, r, state, call)
}
