package keep_test

import (
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// Under SnapshotOnly, a watcher sees a save of Go without waiting for the snapshot interval.
func TestWatch_Go(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := open(t, savepoint.Memory, &savepoint.Options{Strategy: savepoint.SnapshotOnly, Snapshot: savepoint.SnapshotPolicy{Every: time.Hour}})
		s, table := register(t, db, keep.Kind[Table]{Name: "table"}), newTable("ann")
		save(t, s, "t", table)
		next, stop := iter.Pull2(s.Watch(t.Context(), "t"))
		defer stop()
		start := time.Now()
		for score := range 3 {
			state, err, _ := next()
			require.NoError(t, err)
			require.Equal(t, score, state.Value.turn.score)
			table.turn.score++
			s.Go(t.Context(), "t", table)
		}
		assert.Zero(t, time.Since(start))
	})
}

// The reason for an illegal save names no phase.
func TestLegal_Why(t *testing.T) {
	s, m := inMemory(t, matches), &match{phase: "lobby"}
	save(t, s, "m", m)
	m.phase = "over"
	_, err := s.Save(t.Context(), "m", m)
	require.ErrorContains(t, err, `the phase from "lobby" to "over"`)
	var no *savepoint.RefusedError
	require.ErrorAs(t, err, &no)
	assert.EqualError(t, no.Why, "that is not possible now")
	assert.ErrorIs(t, no.Why, savepoint.ErrIllegal)
}
