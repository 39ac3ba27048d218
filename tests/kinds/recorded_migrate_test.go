//go:build slow

package kinds_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/recorded"
)

// addFields returns both directions of a migration that adds fields.
func addFields(fields func() map[string]any) (up, down func(savepoint.Doc) (savepoint.Doc, error)) {
	up = func(d savepoint.Doc) (savepoint.Doc, error) {
		for name, v := range fields() {
			if _, there := d[name]; there {
				return nil, fmt.Errorf("there is a field %s already", name)
			}
			d[name] = v
		}
		return d, nil
	}
	down = func(d savepoint.Doc) (savepoint.Doc, error) {
		for name := range fields() {
			delete(d, name)
		}
		return d, nil
	}
	return up, down
}

func playerStats() map[string]any {
	return map[string]any{"player_stats": map[string]any{
		"games_played": int64(0), "games_won": int64(0), "total_score": int64(0), "average": 0.0, "by_seat": map[int64]any{0: "none", 3: "none"}}}
}

func historyAndMetrics() map[string]any {
	return map[string]any{
		"event_history": []any{},
		"performance_metrics": map[string]any{"actions": int64(0), "response_ms": 12.5,
			"since": time.Date(2025, 7, 22, 0, 0, 0, 0, time.UTC)},
		"transitions": []any{map[string]any{"from": nil, "to": "waiting"}},
	}
}

// exampleMigrations returns two migrations that add fields. Version 2 adds player statistics.
// Version 3 adds an event history, performance figures and transitions.
func exampleMigrations() []savepoint.Migration {
	up2, down2 := addFields(playerStats)
	up3, down3 := addFields(historyAndMetrics)
	return []savepoint.Migration{
		{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: up2, Down: down2},
		{From: savepoint.V(2, 0, 0), To: savepoint.V(3, 0, 0), Up: up3, Down: down3},
	}
}

// TestExampleGame_Migrations runs the two example migrations over a game of the example.
func TestExampleGame_Migrations(t *testing.T) { migrateLines(t, recorded.Example(t)) }

// TestRecorded_Migrations runs the two example migrations over the recorded games.
func TestRecorded_Migrations(t *testing.T) { migrateLines(t, recorded.File(t)) }

// migrateLines writes two thirds of the lines in version 1, migrates, writes the rest in version 3,
// compares the states before and after the migration, and migrates back.
func migrateLines(t *testing.T, lines []recorded.Line) {
	ctx := t.Context()
	want := recorded.Moments(t, lines)
	var now time.Time
	path := filepath.Join(t.TempDir(), "rooms.db")
	here := dbtest.Place(func(o savepoint.Options) (string, *savepoint.Options) {
		o.Now = func() time.Time { return now }
		return path, &o
	})
	v3 := savepoint.V(3, 0, 0)
	old, current := recorded.Kind(savepoint.Hybrid), recorded.Kind(savepoint.Hybrid)
	current.Version, current.Migrations = v3, exampleMigrations()
	cut := map[string]uint64{} // the number of lines that each room has in version 1
	write := func(s *savepoint.Store[savepoint.Doc], list []recorded.Line) {
		for i := range list {
			now = list[i].At()
			s.Go(ctx, list[i].Room, list[i].Event())
		}
		require.NoError(t, s.DB().Flush(ctx))
	}
	third := len(lines) / 3
	dbtest.Use(t, here, old, func(s *savepoint.Store[savepoint.Doc]) {
		write(s, lines[:2*third])
		for h, err := range s.List(ctx, savepoint.ListOptions{}) {
			require.NoError(t, err)
			cut[h.ID] = h.Seq
		}
	})
	added := playerStats()
	maps.Copy(added, historyAndMetrics())
	upcast := func(state any) any {
		doc := maps.Clone(state.(map[string]any))
		maps.Copy(doc, added)
		return doc
	}
	dbtest.Use(t, here, current, func(s *savepoint.Store[savepoint.Doc]) {
		rep, err := s.Migrate(ctx, savepoint.MigrateOptions{DryRun: true})
		require.NoError(t, err)
		assert.Equal(t, []int{len(cut), len(cut), 0}, []int{rep.Machines, rep.Migrated, len(rep.Failed)})
		rep, err = s.Migrate(ctx, savepoint.MigrateOptions{})
		require.NoError(t, err)
		assert.Equal(t, len(cut), rep.Migrated)
		write(s, lines[2*third:])
	})
	dbtest.Use(t, here, current, func(s *savepoint.Store[savepoint.Doc]) {
		compared := map[bool]int{}
		for room, list := range want {
			for i, m := range list {
				seq, before := m.Seq, m.Seq <= cut[room]
				if cut[room] > 0 && !before {
					seq++ // the record of the migration comes before it
				}
				st, err := s.At(ctx, room, savepoint.AtSeq(seq))
				require.NoError(t, err, "%s %d", room, seq)
				assert.Equal(t, before, st.Upcast)
				expected := m.Want
				if cut[room] > 0 {
					expected = upcast(m.Want)
				}
				recorded.AssertSame(t, expected, st.Value, fmt.Sprint(room, " ", seq))
				compared[before]++
				if i == len(list)-1 {
					checkBothWays(t, m.Want, current.Migrations)
				}
			}
		}
		assert.Positive(t, compared[true])
		assert.Positive(t, compared[false])
		recoverAcross(t, s, want, cut, upcast)
	})
	dbtest.Use(t, here, current, func(s *savepoint.Store[savepoint.Doc]) {
		_, err := s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
		require.NoError(t, err)
	})
	dbtest.Use(t, here, old, func(s *savepoint.Store[savepoint.Doc]) {
		back := 0
		for room, list := range want {
			m := list[len(list)-1]
			st, err := s.Load(ctx, room)
			require.NoError(t, err)
			if cut[room] > 0 && !recovered(cut, room) {
				recorded.AssertSame(t, m.Want, st.Value, room+" back in version 1")
				back++
			}
			_, err = s.Append(ctx, room, document.Update{Set: map[string]any{"note": "goes on"}})
			require.NoError(t, err)
		}
		assert.Positive(t, back)
	})
}

// checkBothWays runs CheckMigration for each migration on the way up.
func checkBothWays(t *testing.T, state any, list []savepoint.Migration) {
	t.Helper()
	doc := savepoint.Doc(state.(map[string]any))
	for _, m := range list {
		require.NoError(t, savepoint.CheckMigration(m, doc))
		up, err := m.Up(maps.Clone(doc))
		require.NoError(t, err)
		doc = up
	}
}

// recovered reports whether room is the longest one, which recoverAcross recovers.
func recovered(cut map[string]uint64, room string) bool {
	for other, n := range cut {
		if n > cut[room] || (n == cut[room] && other < room) {
			return false
		}
	}
	return true
}

// recoverAcross recovers the longest room to a time before the migration.
func recoverAcross(t *testing.T, s *savepoint.Store[savepoint.Doc], want map[string][]recorded.Moment, cut map[string]uint64, upcast func(any) any) {
	t.Helper()
	for room, list := range want {
		if !recovered(cut, room) {
			continue
		}
		var m recorded.Moment
		for _, candidate := range list {
			if candidate.Last && candidate.Seq < cut[room] {
				m = candidate
			}
		}
		require.NotZero(t, m.Seq)
		rep, err := s.Recover(t.Context(), room, savepoint.RecoverOptions{To: savepoint.AtTime(m.At), Reason: "across a migration"})
		require.NoError(t, err)
		assert.Equal(t, report.Restored, rep.Status)
		assert.Equal(t, m.Seq, rep.Seq)
		st, err := s.Load(t.Context(), room)
		require.NoError(t, err)
		assert.False(t, st.Upcast)
		expected, err := codec.Normalize(upcast(m.Want))
		require.NoError(t, err)
		recorded.AssertSame(t, expected, st.Value, room+" recovered")
		return
	}
	t.Fatal("no room was recovered")
}
