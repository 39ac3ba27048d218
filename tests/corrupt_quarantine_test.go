package savepoint_test

import (
	"context"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
)

// TestDamage_Quarantine_Cleared ends a quarantine in each way: by a recovery to a point before the
// corruption, by Purge, and by a new Register, which rereads the machine.
func TestDamage_Quarantine_Cleared(t *testing.T) {
	k := ledgerKind(-1)
	whole := ledgers(t, k, nil, 9, "a", "b")
	corruptValues(t, whole, "events", "a", 5)
	for name, clear := range map[string]func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger]){
		"Recover": func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger]) {
			_, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(3)})
			require.NoError(t, err, "a point before the damage")
			st, err := s.Load(t.Context(), "a")
			require.NoError(t, err)
			assert.Equal(t, after(3), st.Value)
		},
		"Purge": func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger]) {
			require.NoError(t, s.Purge(t.Context(), "a"))
			_, err := s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrNotFound)
		},
		"Register": func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger]) {
			_, err := savepoint.Register(db, k)
			require.NoError(t, err)
			assert.Empty(t, db.Quarantined())
			_, err = s.Load(t.Context(), "a") // it is reread immediately, and is still corrupt
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			assert.Len(t, db.Quarantined(), 1)
			_, err = savepoint.Register(db, k)
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := copied(t, whole)
			db, s := reopen(t, path, k, nil)
			_, err := s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			require.Len(t, db.Quarantined(), 1)
			clear(t, db, s)
			assert.Empty(t, db.Quarantined())
			require.NoError(t, db.Close())
			db, s = reopen(t, path, k, nil)
			assert.Empty(t, db.Quarantined(), "the quarantine is kept in memory only")
			well(t, s, "b", 9)
		})
	}
}

// sick is an engine whose machines cannot be read while ill is set.
type sick struct {
	engine.Engine
	ill   atomic.Bool
	loads atomic.Int64 // how many loads asked for records or snapshots
}

func (e *sick) Load(ctx context.Context, machine string, want engine.LoadRange, fn func(engine.Item) error) (engine.Head, error) {
	if want.Events || want.Snapshot != engine.NoSnapshot {
		e.loads.Add(1)
		if e.ill.Load() {
			return engine.Head{Number: 1}, &engine.Damage{Machine: machine, Part: "head", Why: errors.New("it is ill")}
		}
	}
	return e.Engine.Load(ctx, machine, want, fn)
}

// TestDamage_Quarantine_TriedAgainEveryTenSeconds reads a quarantined machine once a second. The
// load is retried after ten seconds, and the quarantine ends when it succeeds.
func TestDamage_Quarantine_TriedAgainEveryTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &sick{Engine: memory.New()}
		db, err := savepoint.Open("a name", &savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
		require.NoError(t, err)
		defer func() { assert.NoError(t, db.Close()) }()
		s, err := savepoint.Register(db, ledgerKind(-1))
		require.NoError(t, err)
		write(t, s, "a", 1, 3)
		e.ill.Store(true)
		_, err = s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		since, loads := db.Quarantined()[0].Since, e.loads.Load()
		for range 9 {
			time.Sleep(time.Second) // on the bubble's fake clock
			_, err = s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			assertError(t, err, nil, "it is ill")
		}
		assert.Equal(t, loads, e.loads.Load(), "the engine is not asked within ten seconds")
		time.Sleep(time.Second)
		_, err = s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		assert.Greater(t, e.loads.Load(), loads, "the engine is asked again after ten seconds")
		assert.Equal(t, since, db.Quarantined()[0].Since)
		e.ill.Store(false)
		_, err = s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		time.Sleep(10 * time.Second)
		well(t, s, "a", 3)
		assert.Empty(t, db.Quarantined())
	})
}

// TestProgramError_BrokenApply makes Apply fail during a replay. That is a ProgramError, so nothing
// is reported as corrupt or discarded. The machine works again once the kind is registered with a
// correct Apply.
func TestProgramError_BrokenApply(t *testing.T) {
	factor.Store(1)
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := reopen(t, path, unsteadyKind(-1), nil)
	write(t, s, "a", 1, 3)
	_, err := s.Append(t.Context(), "a", multiplied{N: 3})
	require.NoError(t, err)
	write(t, s, "b", 1, 3)
	want, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	broken.Store(true)
	defer broken.Store(false)
	db, s = reopen(t, path, unsteadyKind(-1), nil)
	_, err = s.Load(t.Context(), "a")
	assertError(t, err, savepoint.ErrProgram, "event 4", "multiplied", "this program has a bug", "fix the application")
	assert.NotErrorIs(t, err, savepoint.ErrCorrupt)
	assert.NotErrorIs(t, err, savepoint.ErrQuarantined)
	assert.Empty(t, db.Quarantined())
	well(t, s, "b", 3)
	_, err = s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.ErrorIs(t, err, savepoint.ErrProgram, "intact records are not discarded")
	rep, err := db.RecoverAll(t.Context(), savepoint.RecoverAllOptions{Partial: true})
	require.NoError(t, err)
	assert.Len(t, rep.Failed, 1)
	assert.Equal(t, 4, recordsOf(t, s, "a"))
	back, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true, TakeBack: true, DryRun: true})
	require.NoError(t, err)
	assert.Equal(t, []uint64{3, 0, 1}, []uint64{back.Seq, back.LostTo, uint64(back.TakenBack)})
	broken.Store(false)
	_, err = savepoint.Register(db, unsteadyKind(-1))
	require.NoError(t, err)
	got, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, want, got)
	assert.Empty(t, db.Quarantined())
}
