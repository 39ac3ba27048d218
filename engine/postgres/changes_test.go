package postgres_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/postgres"
)

// labeled registers a kind in which each machine's label is the last value added to it.
func labeled(t *testing.T, e engine.Engine, o savepoint.Options, strategy savepoint.Strategy) *savepoint.Store[tally] {
	o.Engine, o.NoVerify = e, true
	db, err := savepoint.Open("postgres", &o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	s, err := savepoint.Register(db, savepoint.Kind[tally]{Name: "tally", Strategy: strategy,
		Events: savepoint.Events[tally]{"added": added{}}, Unrecorded: true, Labels: func(t *tally) []string { return []string{t.Last} }})
	require.NoError(t, err)
	return s
}

func setLabel(t *testing.T, s *savepoint.Store[tally], id, label string) {
	t.Helper()
	_, err := s.Append(t.Context(), id, added{label})
	require.NoError(t, err)
}

func expectLabeled(t *testing.T, s *savepoint.Store[tally], label string, want ...string) {
	t.Helper()
	var got []string
	for h, err := range s.List(t.Context(), savepoint.ListOptions{Label: label}) {
		require.NoError(t, err)
		got = append(got, h.ID)
	}
	require.Equal(t, want, got)
}

var following = savepoint.Options{ReadOnly: true, Shared: true}

func TestFollower_List(t *testing.T) {
	const games = 2000
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		e, shard := measured(t)
		s := labeled(t, e, savepoint.Options{}, strategy)
		for i := range games {
			s.Go(t.Context(), fmt.Sprint("old", i), added{"bob"})
		}
		require.NoError(t, s.DB().Flush(t.Context()))
		setLabel(t, s, "a", "ann")
		reader := open(t, postgres.Options{Shard: shard, ReadOnly: true}).(*postgres.Shared)
		f := labeled(t, reader, following, strategy)
		list := func(want ...string) {
			t.Helper()
			expectLabeled(t, f, "ann", want...)
			reader.ReportReads(t.Context()) // It shares no connections with e.
		}
		list("a")
		cheaply := func(want ...string) {
			t.Helper()
			var heads int
			events := pagesOf(t, e, "events", func() {
				heads = pagesOf(t, e, "machines", func() { list(want...) })
			})
			require.Positive(t, heads+events, "the follower's reads are counted")
			require.Less(t, heads+events, 60, strategy)
		}
		cheaply("a")
		setLabel(t, s, "old7", "ann")
		setLabel(t, s, "b", "ann")
		setLabel(t, s, "a", "bob")
		cheaply("b", "old7")
		_, err := s.Delete(t.Context(), "b")
		require.NoError(t, err)
		require.NoError(t, s.Purge(t.Context(), "old7"))
		cheaply()
		execute(t, shard, "ANALYZE @.machines, @.events; SELECT pg_stat_force_next_flush()")
		setLabel(t, s, "old7", "ann")
		cheaply("old7")

		setLabel(t, s, "old8", "ann")
		require.NoError(t, s.DB().Close())
		e = open(t, postgres.Options{Shard: shard}).(*postgres.Owned)
		s = labeled(t, e, savepoint.Options{}, strategy)
		setLabel(t, s, "old9", "ann")
		for range 2 {
			list("old7", "old8", "old9")
		}
		cheaply("old7", "old8", "old9")
	}
}

// An append must not update an indexed column of the machine's row.
func TestChanges_AppendsStayInPage(t *testing.T) {
	e, _ := measured(t)
	for seq := range uint64(11) {
		require.NoError(t, commit(t.Context(), e, appendTo("a", seq, 1), appendTo("b", seq, 1)))
	}
	hot, err := e.Statistic(t.Context(), "n_tup_hot_upd FROM pg_stat_user_tables", "machines")
	require.NoError(t, err)
	require.Equal(t, 20, hot)
}

func TestChanges_Unknown(t *testing.T) {
	for name, sql := range map[string]string{
		"an untracked write":            "UPDATE @.state SET writes = writes + 1",
		"lost writes":                   "UPDATE @.state SET writes = writes - 1, tracked = tracked - 1",
		"a new owner":                   "INSERT INTO @.eras (id, after, place) VALUES (1, 0, '')",
		"a restored dump":               "ALTER TABLE @.state RENAME TO old; CREATE TABLE @.state AS TABLE @.old",
		"far more events than machines": "UPDATE @.state SET pos = pos + 1000000",
	} {
		e, shard := measured(t)
		require.NoError(t, commit(t.Context(), e, appendTo("m", 0, 1)))
		first, err := e.Changes(t.Context(), "", "")
		require.NoError(t, err)
		execute(t, shard, sql)
		next, err := e.Changes(t.Context(), "", first.Mark)
		require.NoError(t, err, name)
		require.True(t, next.Unknown, name)
		next, err = e.Changes(t.Context(), "", next.Mark)
		require.NoError(t, err, name)
		require.False(t, next.Unknown, name)
	}
}
