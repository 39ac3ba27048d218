package bridge

import (
	"context"
	"iter"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/assembly"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/codec/graphdoc"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/erasure"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/timers"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
)

// This file has what package keep needs from a database.

// Errorf is like fmt.Errorf, for errors that callers of the library see. The message starts
// with the library's prefix, which appears only once.
func Errorf(format string, args ...any) error { return values.Outwardf(format, args...) }

// FailedAck returns an Ack that has failed with err.
func FailedAck(err error) *savepoint.Ack { return (*savepoint.Ack)(core.RefusedAck(err)) }

// UnfinishedAck returns the Ack of the write that has returned err, if the caller stopped waiting
// for it, and otherwise nil.
func UnfinishedAck(err error) *savepoint.Ack { return (*savepoint.Ack)(core.UnfinishedAck(err)) }

// PeekAck returns the result of an Ack, if it has one. Unlike Ack.Wait, it does not count as having
// told the application.
func PeekAck(ack *savepoint.Ack) (done bool, err error) { return (*core.Ack)(ack).Peek() }

// AckTold reports whether Wait or Err of this Ack has returned its error. It does not count that
// another call has waited for the same write.
func AckTold(ack *savepoint.Ack) bool { return (*core.Ack)(ack).WasRead() }

// Patched returns the description of a registered kind of package keep.
func (b DB) Patched(kind string) *exchange.Patched { return b.core.Kinds.Find(kind).Patched }

// LoadStamped is like Store.Load, but returns only the head. It passes the *keep.Document to
// locked, with the machine locked, and possibly more than once.
func (b DB) LoadStamped(ctx context.Context, kind, id string, locked func(document any, at exchange.Stamp)) (savepoint.Head, error) {
	var head savepoint.Head
	err := b.core.ReadDurable(ctx, b.core.Kinds.FindOrStub(kind).At(id), func(m *core.Machine) error {
		locked(m.Kind.Value(m.Live), core.StampOf(m.Seq, &m.Head))
		return nil
	}, func(h savepoint.Head) error {
		head = h
		return nil
	})
	return head, err
}

// DurableStamp returns the stamp in a game's stored head, if that can be read.
func (b DB) DurableStamp(ctx context.Context, kind, id string) (exchange.Stamp, bool) {
	stored, h, err := b.core.LogOf(b.core.Kinds.FindOrStub(kind), id).ReadHead(ctx)
	if err != nil || stored.Number == 0 {
		return exchange.Stamp{}, false
	}
	return core.StampOf(stored.Seq, &h), true
}

// Explain completes past, which has the document of a game at the stamp from, with the
// assignments and redactions that have led to doc at the stamp to. It returns false if the game
// may have had any other change.
func (b DB) Explain(ctx context.Context, kind, id string, from, to exchange.Stamp, past *graphdoc.Past, doc []byte) bool {
	k := b.core.Kinds.FindOrStub(kind)
	paths, redacted, ok := k.Patched.Corrections.Between(id, from, to)
	past.Redacted = ok && redacted
	if !ok { // Another process may have run the command.
		paths, ok = b.core.AssignedBetween(ctx, k, id, from, to)
	}
	if ok {
		edit.Extents(past.Doc, doc, paths, func(start, end int) {
			past.Assigned = append(past.Assigned, graphdoc.Assignment{Start: start, End: end})
		})
	}
	return ok
}

// KeepWrite marks the Update of m as one by package keep.
func KeepWrite[S any](m *savepoint.Machine[S]) exchange.KeepWrite {
	return assembly.Root.Machine(m).ForKeep()
}

// Misfits returns what would keep an encoded state of a registered kind from being loaded.
func (b DB) Misfits(kind string, state []byte) []graphdoc.Misfit {
	kinds, err := b.core.Kinds.Named([]string{kind})
	if err != nil || kinds[0].Patched == nil {
		return nil
	}
	return kinds[0].Misfits(state)
}

// InPlay returns the games that are neither deleted nor in a final phase. Its errors are the same
// as for Store.List.
func (b DB) InPlay(ctx context.Context, kind string) iter.Seq2[savepoint.Head, error] {
	return feed.CurrentHeads(ctx, b.core, b.core.Kinds.FindOrStub(kind), catalog.Filter{InPlay: true})
}

// RunTimers is Store.RunTimers for a kind of package keep. It calls expire for each passed
// deadline.
func (b DB) RunTimers(ctx context.Context, kind string, expire func(context.Context, string) error) error {
	return timers.Run(ctx, b.core, b.core.Kinds.FindOrStub(kind), expire)
}

// RedactGame is like Store.Redact, but redacts every stored state of a game.
func (b DB) RedactGame(ctx context.Context, kind, id string, r *exchange.Redaction) error {
	_, err := erasure.Redact(ctx, b.core, b.core.Kinds.FindOrStub(kind), id, erasure.Redaction{
		Game:   r,
		Edited: map[erasure.ShownState][2][]byte{},
	})
	return err
}
