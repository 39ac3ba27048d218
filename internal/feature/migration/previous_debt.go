package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/closing/tails"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// A debt is what Close has to store for one kind after the command rollback: the states of the
// machines that were played since, and then the operator's consent. Until then, moves cost what they
// did before. If the process is killed, Register finds a newer major version or no consent, so it
// rejects the previous release and asks for the command again. Any release of the library does that.
type debt struct {
	migrator *Migrator                        // of the command
	consent  atomic.Pointer[kindnote.Consent] // nil until the command has succeeded
	written  *idSet                           // shared with the debt that this one has replaced
}

// An idSet is a set of machine IDs that is safe for concurrent use.
type idSet struct {
	mu  sync.Mutex
	ids map[string]bool
}

func (s *idSet) add(ids ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		s.ids[id] = true
	}
}

func (s *idSet) has(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ids[id]
}

// take empties the set and returns its IDs, if it has more than least.
func (s *idSet) take(least int) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ids) <= least {
		return nil
	}
	defer clear(s.ids)
	return slices.Sorted(maps.Keys(s.ids))
}

func newDebt(m *Migrator) *debt {
	if earlier := debtOf(m.Kind); earlier != nil { // It continues if the command fails.
		return &debt{migrator: m, written: earlier.written}
	}
	return &debt{migrator: m, written: &idSet{ids: map[string]bool{}}}
}

// debtOf returns the kind's debt, or nil.
func debtOf(k *core.Kind) *debt {
	if r := rollbackOf(k); r != nil {
		return r.debt
	}
	return nil
}

// promise sets the consent. It includes that of the rollback which was replaced, if there is one.
func (d *debt) promise(c *kindnote.Consent, replaced *rollback) {
	if replaced != nil && replaced.debt != nil {
		c = c.With(replaced.debt.consent.Load())
	}
	d.consent.Store(c)
}

// Defers implements [core.Rollback].
func (r *rollback) Defers() bool { return r.debt != nil && !r.closing.Load() }

// HidesChange implements [core.Rollback].
func (r *rollback) HidesChange() bool {
	k, p := r.debt.migrator.Kind, r.debt.migrator.previous
	return !p.Agrees && p.Lacks.Version == k.PackedVersion && !p.Lacks.PermitsLoss()
}

// Written implements [core.Rollback].
func (r *rollback) Written(id string) { r.debt.written.add(id) }

// needsState reports whether a machine that this release has played, with the head h at seq, needs
// a record with its state.
func (d *debt) needsState(k *core.Kind, h *record.Head, seq uint64) bool {
	return !d.migrator.unchanged || replayedAfterClose(k, h, seq)
}

// replayedAfterClose reports whether the next release has to replay a machine's latest moves. That
// matters even in an unchanged kind, because a rule may have changed under the same version.
func replayedAfterClose(k *core.Kind, h *record.Head, seq uint64) bool {
	return k.Patched == nil && k.Tails == nil && tails.Has(h, seq)
}

// Owes reports whether Close will hand back a machine that has the head h at seq.
func Owes(k *core.Kind, id string, h *record.Head, seq uint64) bool {
	d := debtOf(k)
	return d != nil && d.written.has(id) && d.covers(k, h, seq)
}

// covers is Owes for a machine that has been written to.
func (d *debt) covers(k *core.Kind, h *record.Head, seq uint64) bool {
	return !h.Deleted && !h.HandedBack && d.needsState(k, h, seq)
}

// pay hands back the machines that were written to, if there are more than least.
func (d *debt) pay(ctx context.Context, least int) (err error) {
	db, k := d.migrator.DB, d.migrator.Kind
	if least == 0 {
		_ = db.FlushUnchecked(ctx) // A draft that has begun may still add its machine.
	}
	ids := d.written.take(least)
	if len(ids) == 0 {
		return context.Cause(ctx)
	}
	defer func() {
		if err != nil {
			d.written.add(ids...)
		}
	}()
	_ = db.FlushUnchecked(ctx) // A write that fails is reported to its own caller.
	var keys, owed []string
	for _, id := range ids {
		keys = append(keys, k.KeyOf(id))
	}
	for h, err := range heads.Lookup(ctx, db.Engine, keys) {
		if err != nil {
			return err
		}
		if h.Err != nil || d.covers(k, &h.Head, h.Raw.Seq) {
			owed = append(owed, h.ID)
		}
	}
	first := d.migrator
	m := &Migrator{DB: db, Kind: k, Options: first.Options, previous: first.previous, back: first.back, rep: new(savepoint.MigrateReport)}
	if err := m.migrateAll(ctx, owed); err != nil || len(m.rep.Failed) == 0 {
		return cmp.Or(err, context.Cause(ctx))
	}
	return m.rep.Failed[0]
}

// fewOwed is the number of machines that are not worth handing back twice to shorten the pause.
var fewOwed = threshold.New("migration.fewOwed", 256, 2)

// PrepareRollbacks does most of the work of CloseRollbacks while play continues, if there is much.
func PrepareRollbacks(ctx context.Context, db *core.DB) {
	for _, k := range db.Kinds.All() {
		if d := debtOf(k); d != nil && d.consent.Load() != nil {
			_ = d.pay(ctx, fewOwed) // CloseRollbacks tries again.
		}
	}
}

// settleDebts pays the debts of all kinds, whose writes must no longer be deferred.
func settleDebts(ctx context.Context, db *core.DB) (failed error) {
	for _, k := range db.Kinds.All() {
		d := debtOf(k)
		if d == nil || d.consent.Load() == nil {
			continue
		}
		var n kindnote.Note
		err := d.pay(ctx, 0)
		if err == nil {
			n, _, err = kindnote.Read(ctx, db.Engine, k.StoredName)
		}
		if err == nil {
			err = storeConsent(ctx, db, k.StoredName, d.consent.Load().With(n.Consent()))
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("kind %q is not ready for the previous release, so start this one and repeat the command rollback: %w", k.Name, err))
		}
	}
	return failed
}
