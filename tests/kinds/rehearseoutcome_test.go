//go:build slow

package kinds_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

func hitPanics(k *rallyKind) { k.Events["hit"] = rallyHitPanics{} }

func TestDB_Rehearse_BeforeNondeterministicEvent(t *testing.T) {
	path, o := filepath.Join(t.TempDir(), "games.db"), savepoint.Options{}
	db, s := openRallies(t, path, o)
	playRallies(t, db, s, "calm", 1, rallyHit{N: 1})
	playRallies(t, db, s, "gusty", 5, rallyHit{N: 1}, rallyGust{}, rallyGust{})
	// This game was in memory when the gust was found out, so its state is stored after a hit. That
	// must not make hits count as nondeterministic.
	playRallies(t, db, s, "calm", 1, rallyHit{N: 1})
	playRallies(t, db, s, "revived", 1, rallyHit{N: 1})
	_, err := s.Delete(t.Context(), "revived0")
	require.NoError(t, err)
	playRallies(t, db, s, "revived", 1, rallyGust{})
	extract := extractRallies(t, db)
	require.NoError(t, db.Close())

	for _, path := range []string{path, extract} {
		rep, err := rehearsalOf(t, path, o, registering(newRallyKind()))
		require.NoError(t, err)
		assert.Zero(t, rep.Uncompared)
		for _, change := range []func(*rallyKind){hitsTwice, hitPanics} {
			err = rehearseRallies(t, path, o, change)
			assert.ErrorContains(t, err, "7 problems")
			assert.ErrorContains(t, err, "record 1 (hit)")
		}
		rep, err = rehearsalOf(t, path, o, registering(newRallyKind(rallyMigration(sameDoc))))
		require.NoError(t, err)
		assert.GreaterOrEqual(t, rep.Uncompared, 5, "a digest cannot be migrated")
	}

	// The remedy for a corrected Apply works.
	db, s = openRallies(t, path, o, hitsTwice)
	_, err = s.Rebuild(t.Context(), "gusty0", savepoint.RebuildOptions{})
	require.NoError(t, err)
	err = db.Rehearse(t.Context())
	require.ErrorContains(t, err, "6 problems")
	assert.NotContains(t, err.Error(), "gusty0")
}

func TestDB_Rehearse_OutcomeReplacedByHand(t *testing.T) {
	path, o := filepath.Join(t.TempDir(), "games.db"), savepoint.Options{}
	db, s := openRallies(t, path, o)
	playRallies(t, db, s, "calm", 1, rallyHit{N: 1})
	playRallies(t, db, s, "gusty", 1, rallyHit{N: 1}, rallyGust{})
	playRallies(t, db, s, "calm", 1, rallyHit{N: 1})
	playRallies(t, db, s, "other", 1, rallyHit{N: 1})
	for _, id := range []string{"calm0", "gusty0"} {
		_, err := s.Snapshot(t.Context(), id, savepoint.Tag("final"))
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	require.NoError(t, rehearseRallies(t, path, o))
	assert.ErrorContains(t, rehearseRallies(t, path, o, hitsTwice), "3 problems")
}

// rallyLull is a corrected rallyGust. It clears the note.
type rallyLull struct{}

func (rallyLull) Apply(s *rally, _ savepoint.Meta) error { s.Note = ""; return nil }

// Rebuild appends no record if only earlier states change, but it must still satisfy a rehearsal.
func TestDB_Rehearse_OutcomeRebuilt(t *testing.T) {
	path, o := filepath.Join(t.TempDir(), "games.db"), savepoint.Options{}
	db, s := openRallies(t, path, o)
	playRallies(t, db, s, "g", 1, rallyGust{}, rallyLet{}, rallyGust{}, rallyHit{N: 1})
	require.NoError(t, db.Close())
	db, s = openRallies(t, path, o, func(k *rallyKind) { k.Events["gust"] = rallyLull{} })
	require.NoError(t, db.Rehearse(t.Context()))
	rep, err := s.Rebuild(t.Context(), "g0", savepoint.RebuildOptions{})
	require.NoError(t, err)
	require.Zero(t, rep.Rebuilt)
	assert.NoError(t, db.Rehearse(t.Context()))
}

// An outcome holds a digest of the state before it, which must not outlive a redaction.
func TestDB_Rehearse_OutcomeRedacted(t *testing.T) {
	db, s := openRallies(t, savepoint.Memory, savepoint.Options{})
	playRallies(t, db, s, "g", 1, rallyHit{Note: "secret"}, rallyGust{}, rallyHit{N: 1})
	require.NoError(t, s.Redact(t.Context(), "g0", []uint64{1}, func(r *savepoint.Record[rally]) error {
		r.Event = rallyHit{}
		return nil
	}))
	assert.NotContains(t, fmt.Sprint(dbtest.Load(t, s, "g0").Value), "secret")
	assert.NoError(t, db.Rehearse(t.Context()))
}

func sameDoc(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }

// rallyHitPlain is a hit from before it had a note.
type rallyHitPlain struct{ N int }

func (e rallyHitPlain) Apply(s *rally, _ savepoint.Meta) error { s.Points += e.N; return nil }

func TestDB_Rehearse_SaysWhatToDo(t *testing.T) {
	db, s := openRallies(t, savepoint.Memory, savepoint.Options{})
	playRallies(t, db, s, "g", 3, rallyHit{N: 1, Note: "ace"})
	path := extractRallies(t, db)
	for remedy, change := range map[string]func(*rallyKind){
		errs.ChangedApply:       hitsTwice,
		errs.ChangedByMigration: func(k *rallyKind) { hitsTwice(k); rallyMigration(sameDoc)(k) },
		errs.ChangedByLoss:      func(k *rallyKind) { k.Events["hit"] = rallyHitPlain{} },
		errs.FailedMigration:    rallyMigration(func(savepoint.Doc) (savepoint.Doc, error) { return nil, errors.New("no") }),
		errs.FailedFunction:     hitPanics,
	} {
		err := rehearseRallies(t, path, savepoint.Options{AcceptLossOf: []string{"rally:hit.Note"}}, change)
		require.ErrorContains(t, err, "3 problems")
		assert.Equal(t, 1, strings.Count(err.Error(), remedy), "%v", err)
	}
}

// rallyBreeze adds a number of points that is not part of the event.
type rallyBreeze struct{}

var rallyWind func() int

func (rallyBreeze) Apply(s *rally, _ savepoint.Meta) error { s.Points += rallyWind(); return nil }

// Events that were stored before their type was found to be nondeterministic have no outcome. They
// must not fail a rehearsal, whether their replay differs or panics.
func TestDB_Rehearse_NondeterminismFoundLate(t *testing.T) {
	breezy := func(k *rallyKind) { k.Events["breeze"] = rallyBreeze{} }
	path, o := filepath.Join(t.TempDir(), "games.db"), savepoint.Options{NoVerify: true}
	var wind, step atomic.Int64
	rallyWind = func() int { return int(wind.Add(step.Load())) }
	db, s := openRallies(t, path, o, breezy)
	playRallies(t, db, s, "g", 1, rallyBreeze{})
	step.Store(1)
	playRallies(t, db, s, "g", 1, rallyBreeze{})
	_, err := s.Verify(t.Context(), "g0") // It finds the type out, even if a second run was too slow.
	require.NoError(t, err)
	playRallies(t, db, s, "g", 1, rallyBreeze{})
	require.NoError(t, db.Close())
	for _, rallyWind = range []func() int{rallyWind, func() int { panic("storm") }} {
		rep, err := rehearsalOf(t, path, o, registering(newRallyKind(breezy)))
		require.NoError(t, err)
		assert.Equal(t, 1, rep.Uncompared)
	}
}
