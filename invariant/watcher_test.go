package invariant_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/invariant"
	"github.com/liap-tui/savepoint/report"
)

// awaitWatcher lets a watcher catch up. These tests use the fake clock of package synctest, so a
// watcher's pauses do not depend on the load of the host.
func awaitWatcher() {
	time.Sleep(time.Second)
	synctest.Wait()
}

func TestWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := must(invariant.NewWatcher(written("table", chipsRule, "`Pot` never falls"), slog.New(slog.NewTextHandler(&log, nil))))
		db, tables := openAt(t, savepoint.Memory, tableKind(), w.Hooks())
		go w.Run(t.Context(), db)
		play(t, tables, "a", Bet{5})
		awaitWatcher()
		assert.Equal(t, report.Good, db.Health().Status)
		assert.ErrorContains(t, w.Run(t.Context(), db), "already running")

		play(t, tables, "a", Bet{-1}, Bet{500}, Bet{1})
		awaitWatcher()
		assert.Equal(t, []invariant.Violation{
			{Kind: "table", ID: "a", Seq: 2, Rule: "`Pot` never falls", Found: "'bet' takes `Pot` from 5 to 4"},
			{Kind: "table", ID: "a", Seq: 3, Rule: chipsRule, Found: "the sum is 700"},
		}, w.List())
		assert.Equal(t, invariant.Stats{Checked: 4, Violations: 2}, w.Stats())
		assert.Contains(t, db.Health().String(), "degraded: table \"a\" at 2 breaks the rule that `Pot` never falls")
		assert.Equal(t, 2, strings.Count(log.String(), "invariant violated"))

		must(tables.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(3)}))
		awaitWatcher()
		assert.Len(t, w.List(), 1, "the point is a bad one")
		must(tables.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(1)}))
		awaitWatcher()
		assert.Equal(t, report.Good, db.Health().Status)

		play(t, tables, "b", Bet{500})
		play(t, tables, "c", Bet{500})
		awaitWatcher()
		require.NoError(t, tables.Purge(t.Context(), "b"))
		awaitWatcher()
		assert.Len(t, w.List(), 1)
		require.NoError(t, db.Close())
		time.Sleep(24 * time.Hour)
		assert.Empty(t, w.List())
	})
}

func TestWatcher_Strategies(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly, savepoint.Versioned} {
		synctest.Test(t, func(t *testing.T) {
			kind := tableKind()
			kind.Strategy = strategy
			w := must(invariant.NewWatcher(written("table", chipsRule), nil))
			db, tables := openAt(t, savepoint.Memory, kind, w.Hooks())
			go w.Run(t.Context(), db)
			must(tables.Save(t.Context(), "a", Table{Pot: 1}))
			awaitWatcher()
			assert.Equal(t, invariant.Stats{Checked: 1, Violations: 1}, w.Stats(), strategy)
			assert.ErrorIs(t, must(invariant.NewWatcher(written("tabel"), nil)).Run(t.Context(), db), savepoint.ErrNotFound)
		})
	}
}

// slow takes a millisecond once slowed is set.
type slow struct{}

var slowed atomic.Bool

func (slow) Apply(t *Table, _ savepoint.Meta) error {
	if t.Pot++; slowed.Load() {
		time.Sleep(time.Millisecond)
	}
	return nil
}

// TestWatcher_Behind checks that an overloaded watcher stays within its share of the time, and
// counts what it skips.
func TestWatcher_Behind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		kind := tableKind()
		kind.Events["slow"], kind.Unrecorded = slow{}, true
		w := must(invariant.NewWatcher(written("table", "`Pot` is at most 1004"), nil))
		db, tables := openAt(t, savepoint.Memory, kind, w.Hooks())
		play(t, tables, "a", slices.Repeat([]savepoint.Event[Table]{slow{}}, 1005)...)
		awaitWatcher()
		slowed.Store(true)
		go w.Run(t.Context(), db)
		time.Sleep(10 * time.Second)
		checked := w.Stats().Checked // Read this while states are slow; afterwards the watcher finishes the rest instantly.
		slowed.Store(false)
		assert.Positive(t, checked)
		assert.LessOrEqual(t, checked, int64(10_000/50))
		awaitWatcher()
		assert.Equal(t, invariant.Stats{Checked: 1000, Skipped: 5, Violations: 1}, w.Stats())
	})
	w := must(invariant.NewWatcher(written("table"), nil))
	for i := range 10_003 {
		w.Hooks().Committed(report.Write{Kind: "table", ID: fmt.Sprint(i), Seq: 1, Events: make([]report.Event, 1)})
	}
	assert.Equal(t, invariant.Stats{Skipped: 3}, w.Stats())
}
