//go:build slow

package operations_test

import (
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
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestDamage_Quarantine_Cleared ends a quarantine in each way: by a recovery to a point before the
// corruption, by Purge, and by a new Register, which rereads the machine.
func TestDamage_Quarantine_Cleared(t *testing.T) {
	k := ledger.Kind(-1)
	whole := ledger.File(t, k, nil, 9, "a", "b")
	dbfile.CorruptValues(t, whole, "events", "a", 5)
	for name, clear := range map[string]func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger.State]){
		"Recover": func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger.State]) {
			_, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{To: savepoint.AtSeq(3)})
			require.NoError(t, err, "a point before the damage")
			st, err := s.Load(t.Context(), "a")
			require.NoError(t, err)
			assert.Equal(t, ledger.After(3), st.Value)
		},
		"Purge": func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger.State]) {
			require.NoError(t, s.Purge(t.Context(), "a"))
			_, err := s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrNotFound)
		},
		"Register": func(t *testing.T, db *savepoint.DB, s *savepoint.Store[ledger.State]) {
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
			path := dbfile.Copied(t, whole)
			db, s := ledger.Reopen(t, path, k, nil)
			_, err := s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			require.Len(t, db.Quarantined(), 1)
			clear(t, db, s)
			assert.Empty(t, db.Quarantined())
			require.NoError(t, db.Close())
			db, s = ledger.Reopen(t, path, k, nil)
			assert.Empty(t, db.Quarantined(), "the quarantine is kept in memory only")
			ledger.AssertState(t, s, "b", 9)
		})
	}
}

// TestDamage_Quarantine_TriedAgainEveryTenSeconds reads a quarantined machine once a second. The
// load is retried after ten seconds, and the quarantine ends when it succeeds.
func TestDamage_Quarantine_TriedAgainEveryTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ill atomic.Bool    // machines cannot be read
		var asked atomic.Int64 // how many loads asked for records or snapshots
		e := faulty.New(faulty.Fault{Load: func(c faulty.Load) (engine.Head, error) {
			if c.Want.Events || c.Want.Snapshot != engine.NoSnapshot {
				asked.Add(1)
				if ill.Load() {
					return engine.Head{Number: 1}, &engine.Damage{Machine: c.Machine, Part: "head", Why: errors.New("it is ill")}
				}
			}
			return c.Run()
		}})
		db, err := savepoint.Open("a name", &savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
		require.NoError(t, err)
		defer func() { assert.NoError(t, db.Close()) }()
		s, err := savepoint.Register(db, ledger.Kind(-1))
		require.NoError(t, err)
		ledger.Write(t, s, "a", 1, 3)
		ill.Store(true)
		_, err = s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		since, loads := db.Quarantined()[0].Since, asked.Load()
		for range 9 {
			time.Sleep(time.Second) // on the bubble's fake clock
			_, err = s.Load(t.Context(), "a")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			dbtest.AssertError(t, err, nil, "it is ill")
		}
		assert.Equal(t, loads, asked.Load(), "the engine is not asked within ten seconds")
		time.Sleep(time.Second)
		_, err = s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		assert.Greater(t, asked.Load(), loads, "the engine is asked again after ten seconds")
		assert.Equal(t, since, db.Quarantined()[0].Since)
		ill.Store(false)
		_, err = s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		time.Sleep(10 * time.Second)
		ledger.AssertState(t, s, "a", 3)
		assert.Empty(t, db.Quarantined())
	})
}

// TestProgramError_BrokenApply makes Apply fail during a replay. That is a ProgramError, so nothing
// is reported as corrupt or discarded. The machine works again once the kind is registered with a
// correct Apply.
func TestProgramError_BrokenApply(t *testing.T) {
	ledger.Factor.Store(1)
	path := filepath.Join(t.TempDir(), "game.db")
	db, s := ledger.Reopen(t, path, ledger.UnsteadyKind(-1), nil)
	ledger.Write(t, s, "a", 1, 3)
	_, err := s.Append(t.Context(), "a", ledger.Multiplied{N: 3})
	require.NoError(t, err)
	ledger.Write(t, s, "b", 1, 3)
	want, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	require.NoError(t, db.Close())
	ledger.Broken.Store(true)
	defer ledger.Broken.Store(false)
	db, s = ledger.Reopen(t, path, ledger.UnsteadyKind(-1), nil)
	_, err = s.Load(t.Context(), "a")
	dbtest.AssertError(t, err, savepoint.ErrProgram, "event 4", "multiplied", "this program has a bug", "fix the application")
	assert.NotErrorIs(t, err, savepoint.ErrCorrupt)
	assert.NotErrorIs(t, err, savepoint.ErrQuarantined)
	assert.Empty(t, db.Quarantined())
	ledger.AssertState(t, s, "b", 3)
	_, err = s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true})
	require.ErrorIs(t, err, savepoint.ErrProgram, "intact records are not discarded")
	rep, err := db.RecoverAll(t.Context(), savepoint.RecoverAllOptions{Partial: true})
	require.NoError(t, err)
	assert.Len(t, rep.Failed, 1)
	assert.Equal(t, 4, dbtest.CountRecords(t, s, "a"))
	back, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{Partial: true, TakeBack: true, DryRun: true})
	require.NoError(t, err)
	assert.Equal(t, []uint64{3, 0, 1}, []uint64{back.Seq, back.LostTo, uint64(back.TakenBack)})
	ledger.Broken.Store(false)
	_, err = savepoint.Register(db, ledger.UnsteadyKind(-1))
	require.NoError(t, err)
	got, err := s.Load(t.Context(), "a")
	require.NoError(t, err)
	assert.Equal(t, want, got)
	assert.Empty(t, db.Quarantined())
}
