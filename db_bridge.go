package savepoint

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/unexported"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/service/rehearsal"
	"github.com/liap-tui/savepoint/internal/service/timers"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// bridgeSlot holds the result of [bridge.Of].
type bridgeSlot = unexported.Slot[bridge.DB]

// bridged implements [bridge.DB], which documents the methods.
type bridged struct{ db *DB }

func (b bridged) Options() any             { return &b.db.opt }
func (b bridged) Logger() *slog.Logger     { return b.db.log }
func (b bridged) Closing() <-chan struct{} { return b.db.background.Done() }

func (bridged) Variables() [][3]string {
	all := [][3]string{{kindnote.AcceptVariable, "-", "AcceptLostFields"}, {kindnote.AcceptNamedVariable, "-", "AcceptLossOf"}, {offsite.DropVariable, "-", "-"}}
	for _, s := range configurable {
		all = append(all, [3]string{s.variable, s.key, s.field})
	}
	return all
}

func (b bridged) Rehearse(ctx context.Context, report *rehearsal.Report) error {
	return b.db.rehearse(ctx, report)
}

func (b bridged) Extract(ctx context.Context, path string) error { return b.db.extract(ctx, path) }

func (b bridged) SendIndexes(ctx context.Context, w io.Writer) error {
	return b.db.catalog.Send(ctx, w)
}

func (b bridged) WarmUp(ctx context.Context, indexes io.Reader, passed bool) any {
	return b.db.warmUp(ctx, indexes, passed)
}

func (b bridged) OpenProjection(name string) (any, error) {
	s, err := b.db.openProjection(name)
	return s, outward(err)
}

// The methods of bridge.Inspection.

func (b bridged) Head(ctx context.Context, kind, id string) (any, uint64, error) {
	return b.db.headOf(ctx, kind, id)
}

func (b bridged) DurableHead(ctx context.Context, kind, id string) (any, uint64, error) {
	return b.db.durableHead(ctx, b.db.kinds.any(kind), id)
}

func (b bridged) Records(ctx context.Context, kind, id string, from uint64, fn func(uint64, *record.Envelope) bool) error {
	_, err := b.db.logOf(b.db.kinds.any(kind), id).Walk(ctx, machinelog.Records(from-1, engine.All), func(e *machinelog.Entry) error {
		return stopUnless(e.Err != nil || fn(e.Seq, new(*e.Record)))
	})
	return err
}

func (b bridged) Outages(ctx context.Context) timers.Outages {
	exact, _ := b.db.uptime.Outages(ctx).Exact()
	return exact
}

func (b bridged) Deadline(ctx context.Context, kind, id string, seq uint64, fired int64) (timers.Deadline, error) {
	return b.db.pastDeadline(ctx, b.db.kinds.any(kind).at(id), seq, fired)
}

func (b bridged) Engine() engine.Engine { return b.db.eng }
func (b bridged) Store(kind string) any { return b.db.kinds.storeOf(kind) }

// The methods of bridge.Import.

func (b bridged) Put(ctx context.Context, kind, id string, r *bridge.Record) (any, error) {
	return b.db.put(ctx, kind, id, r)
}

func (b bridged) Stage(ctx context.Context, options any, fn func(any) (bool, error)) error {
	return b.db.stage(ctx, *options.(*Options), fn)
}

// The methods of bridge.Keep.

func (bridged) Errorf(format string, args ...any) error { return outwardf(format, args...) }
func (bridged) FailedAck(err error) any                 { return refused(err) }

func (b bridged) Patched(kind string) *bridge.Patched { return b.db.kinds.find(kind).patched }

func (b bridged) InPlay(ctx context.Context, kind string) any {
	return b.db.currentHeads(ctx, b.db.kinds.any(kind), catalog.Filter{InPlay: true})
}

func (b bridged) RunTimers(ctx context.Context, kind string, expire func(context.Context, string) error) error {
	return b.db.runTimers(ctx, b.db.kinds.any(kind), expire)
}

// The methods of bridge.Views.

func (b bridged) Subscribe(kind, id string) bridge.Subscription {
	return b.db.subscribeView(b.db.kinds.find(kind), id)
}

func (b bridged) ReadLatest(ctx context.Context, kind, id string, changes *bridge.Changes) (bridge.Latest, error) {
	return b.db.readThroughOutage(ctx, b.db.kinds.find(kind).at(id), changes)
}

func (b bridged) ReplayWrites(ctx context.Context, kind, id string, from any, yield func(any, []byte) bool) error {
	return b.db.statesForView(ctx, b.db.kinds.find(kind), id, from.(Point), func(h Head, enc []byte) bool { return yield(h, enc) })
}

func (b bridged) Decode(kind string, encoded []byte) (any, error) {
	st, err := b.db.kinds.find(kind).decode(encoded)
	return st, outward(err)
}

func (b bridged) MayWait() error { return outward(b.db.callbacks.Check()) }

func (b bridged) UnderTest(kind string) bool { return b.db.kinds.find(kind).normal.testing.Load() }

func (b bridged) CheckReader(kind, id string, r *bridge.Reader, state any, call func()) {
	b.db.checkSee(b.db.kinds.find(kind), id, r, state, call)
}

// The methods of bridge.Testing.

func (b bridged) VerifyAll(ctx context.Context) error {
	return b.db.maintainer.VerifyAll(ctx)
}

func (b bridged) EvictAll() { b.db.cache.evictAll() }

func (b bridged) AwaitBackupAtClose() { b.db.backup.BePatient() }

func (b bridged) ScrubOnce() {
	store, _ := b.db.scrubbed()
	store.Rest = func(_ context.Context, d time.Duration) error {
		if d == store.Every {
			return context.Canceled
		}
		return nil
	}
	b.db.scrub.Run(context.Background(), store)
}

func (b bridged) CheckNormalized(kind string) { b.db.kinds.find(kind).normal.testing.Store(true) }
func (b bridged) SetLargeKind(machines int64) { b.db.catalog.SetLargeKind(machines) }
func (b bridged) FixSeed(seed *uint64)        { b.db.seed.value.Store(seed) }

func (b bridged) SpendDigestBudget(kind string) { b.db.kinds.find(kind).digests.Spend(0, 1<<50) }
