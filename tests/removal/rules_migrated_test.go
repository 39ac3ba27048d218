package removal_test

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// eventSourcedDarts returns a kind that takes no snapshots. Its migrations leave the state as it is.
func eventSourcedDarts(major, minor uint16, rule savepoint.Event[darts]) savepoint.Kind[darts] {
	k := dartsKind(minor, rule)
	k.Strategy, k.Version = savepoint.EventSourced, savepoint.V(major, minor, 0)
	for from := uint16(1); from < major; from++ {
		k.Migrations = append(k.Migrations, savepoint.Migration{From: savepoint.V(from, 0, 0), To: savepoint.V(from+1, 0, 0),
			Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }})
	}
	return k
}

// twiceMigratedDarts returns a file in which version 1 has made three throws in the game "g", which
// versions 2 and 3 have then migrated.
func twiceMigratedDarts(t *testing.T) string {
	path := dartsPath(t)
	serveDarts(t, path, eventSourcedDarts(1, 0, throw{}), nil, func(s *savepoint.Store[darts]) { throwDarts(t, s, "g", 3, throw{}) })
	for _, major := range []uint16{2, 3} {
		serveDarts(t, path, eventSourcedDarts(major, 0, throw{}), nil, func(s *savepoint.Store[darts]) {
			dbtest.Must(t)(s.Migrate(t.Context(), savepoint.MigrateOptions{}))
		})
	}
	return path
}

// TestRules_PastBeforeTwoMigrations has only the record of the first migration to show what was played.
func TestRules_PastBeforeTwoMigrations(t *testing.T) {
	t.Parallel()
	ctx, path := t.Context(), twiceMigratedDarts(t)
	const restored = 6
	serveDarts(t, path, eventSourcedDarts(3, 0, throw{}), nil, func(s *savepoint.Store[darts]) {
		dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true}))
	})
	serveDarts(t, path, eventSourcedDarts(1, 0, throw{}), nil, func(s *savepoint.Store[darts]) {
		require.EqualValues(t, restored, dbtest.Load(t, s, "g").Seq)
	})
	serveDarts(t, path, eventSourcedDarts(3, 0, throw{}), nil, func(s *savepoint.Store[darts]) {
		dbtest.Must(t)(s.Migrate(ctx, savepoint.MigrateOptions{}))
		for seq, score := range map[uint64]int{1: 1, 3: 3, restored: 3} {
			assert.Equal(t, score, dbtest.Succeeds[savepoint.State[darts]](t)(s.At(ctx, "g", savepoint.AtSeq(seq))).Value.Score)
		}
	})
	serveDarts(t, path, eventSourcedDarts(3, 1, tenfoldThrow{}), nil, func(s *savepoint.Store[darts]) {
		assert.Equal(t, 3, dbtest.Load(t, s, "g").Value.Score)
		for _, seq := range []uint64{1, 3, restored} {
			st, err := s.At(ctx, "g", savepoint.AtSeq(seq))
			assert.ErrorIs(t, err, savepoint.ErrNoPoint, "record %d has the score %d", seq, st.Value.Score)
		}
	})
}

// renamedDarts is darts with a renamed field, and with a counter that no migration computes.
type renamedDarts struct {
	Score, Stint, Throws int
	Status               string
	Over                 bool
}

type renamedThrow throw

func (e renamedThrow) Apply(g *renamedDarts, m savepoint.Meta) error {
	d := darts{g.Score, g.Stint, g.Status, g.Over}
	err := throw(e).Apply(&d, m)
	*g = renamedDarts{d.Score, d.Leg, g.Throws + 1, d.Status, d.Over}
	return err
}

// TestRules_PastBeforeTwoMigrationsWithANewField checks that a value which the record of a migration
// lacks does not count as a changed rule.
func TestRules_PastBeforeTwoMigrationsWithANewField(t *testing.T) {
	t.Parallel()
	old := eventSourcedDarts(4, 0, throw{})
	old.Migrations[2].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
		d["Stint"], d["Throws"] = d["Leg"], 0
		delete(d, "Leg")
		return d, nil
	}
	k := savepoint.Kind[renamedDarts]{Name: old.Name, Version: old.Version, Migrations: old.Migrations, Strategy: old.Strategy, Unrecorded: true,
		Events: savepoint.Events[renamedDarts]{"throw": renamedThrow{}},
		Phase:  func(*renamedDarts) string { return "playing" }}
	dbtest.WithKind(t, twiceMigratedDarts(t), savepoint.Options{Logger: slog.New(slog.DiscardHandler)}, k, func(s *savepoint.Store[renamedDarts]) {
		st, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
		require.NoError(t, err)
		assert.Equal(t, renamedDarts{2, 2, 2, "Annabel has 2", false}, st.Value)
	})
}
