package removal_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// forget redacts Ann in the given records. edit, if not nil, changes the full states among them.
func (s *site) forget(edit func(*league), seqs ...uint64) (err error) {
	s.use(func(games *savepoint.Store[league]) {
		err = games.Redact(s.Context(), "g", seqs, func(r *savepoint.Record[league]) error {
			switch ev := r.Event.(type) {
			case joined:
				r.Event, r.Actor = joined{Name: "gone"}, ""
			case *savepoint.Replaced[league]:
				if edit != nil {
					edit(&ev.State)
				}
			}
			return nil
		})
	})
	return err
}

// storedRecords returns the payloads, paths and reasons of a game's records.
func storedRecords(t *testing.T, db *savepoint.DB, kind string) string {
	var all strings.Builder
	var stored exchange.Stored
	for _, err := range db.Events(exchange.WithStored(t.Context(), &stored), kind, "g", savepoint.EventRange{}) {
		require.NoError(t, err)
		fmt.Fprintf(&all, "%q %q %s\n", stored.Record.Payload, stored.Record.Assigned, stored.Record.Because)
	}
	return all.String()
}

// checkForgotten also checks that a Rebuild brings nothing back.
func (s *site) checkForgotten(want league) {
	s.Helper()
	s.use(func(games *savepoint.Store[league]) {
		assert.NotRegexp(s, "Ann|user-1", storedRecords(s.T, games.DB(), "league"))
		rep, err := games.Verify(s.Context(), "g")
		require.NoError(s, err)
		assert.Empty(s, rep.Divergences)
	})
	assert.Equal(s, want, s.load())
	assert.Zero(s, s.rebuild(current).Rebuilt)
}

// forgotten returns the state after the first two records, once Ann is redacted.
func forgotten() league {
	return league{Players: []player{{Name: "gone"}, {Name: "Bob", Age: 40}}, Names: []string{"gone", "Bob"}, Points: []int{0, 0},
		Wins: map[string]int{"gone": 1, "Bob": 1}, Visits: map[string]int{"": 1, "user-2": 1}}
}

func TestRedact_FollowsTheRepair(t *testing.T) {
	for name, c := range map[string]struct {
		set  string
		want func(*league)
	}{
		"copy":         {"Points[0]=14", func(l *league) { l.Points[0] = 14 }},
		"key":          {`Wins["Ann Example"]=7`, func(l *league) { l.Wins["gone"] = 7 }},
		"actor as key": {"Visits.user-1=7", func(l *league) { l.Visits[""] = 7 }},
		"removed key":  {`Wins["Ann Example"]=(absent)`, func(l *league) { delete(l.Wins, "gone") }},
		"entire map":   {`Wins={"Ann Example":7}`, func(l *league) { l.Wins = map[string]int{"gone": 7} }},
		"entire seat":  {`Players[0]={"Name":"Ann Example","Age":30,"Score":3}`, func(l *league) { l.Players[0].Score = 3 }},
		"moved":        {`Names=["Bob","Ann Example"]`, func(l *league) { l.Names = []string{"Bob", "gone"} }},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "moved" || name == "key")
			s := newSite(t)
			s.set(c.set)
			s.set("Note=checked")
			want := forgotten()
			want.Note = "checked"
			c.want(&want)
			require.NoError(t, s.forget(nil, 1))
			s.checkForgotten(want)
		})
	}
}

func TestRedact_RepairInOtherPlaces(t *testing.T) {
	for name, c := range map[string]struct{ setup, then func(*site) }{
		"erasable": {setup: func(s *site) {
			s.kind.Erasable = true
			s.options.KeyStore = dbtest.OutsideIn(s.TempDir()).KeyStore
		}},
		"archived": {func(s *site) { s.options.Archive = dbtest.OutsideIn(s.TempDir()).Archive }, func(s *site) {
			s.use(func(games *savepoint.Store[league]) {
				dbtest.Must(s.T)(games.Compact(s.Context(), "g", savepoint.Latest()))
				require.Zero(s, dbtest.CountRecords(s.T, games, "g"))
			})
		}},
		"imported": {then: func(s *site) { s.path = dbtest.Reimport(s.T, s.path, s.kind) }},
		"migrated": {then: func(s *site) { s.kind.Version, s.kind.Migrations = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2) }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, func(s *site) {
				if c.setup != nil {
					c.setup(s)
				}
			})
			s.set(`Wins["Ann Example"]=7`)
			if c.then != nil {
				c.then(s)
			}
			want := forgotten()
			want.Wins["gone"] = 7
			require.NoError(t, s.forget(nil, 1))
			s.checkForgotten(want)
		})
	}
}

func TestRedact_RenamedPathIsRebuilt(t *testing.T) {
	s := newSite(t)
	s.play(won{"Bob"})
	s.set(`Wins["Ann Example"]=7`)
	require.NoError(t, s.forget(nil, 1))
	assert.Contains(t, s.run("export"), `"because":"set Wins[\"gone\"]"`)
	assert.Empty(t, s.rebuild(rules{prize: 20}).Uncorrected)
	l := s.load()
	assert.Equal(t, []int{7, 20}, []int{l.Wins["gone"], l.Points[1]})
}

func TestRedact_ListsTheRepair(t *testing.T) {
	set := func(assignment string) func(*site) { return func(s *site) { s.set(assignment) } }
	for name, repair := range map[string]func(*site){
		"other spelling": set("Names[0]=Anne Exemple"),
		"number":         set("Players[0].Age=31"),
		"other field":    set("Note=Ann Example"),
		"longer text":    set("Note=Ann Example has called"),
		"new key":        set(`Visits["Ann Example"]=1`),
		"no paths":       func(s *site) { s.setWithoutPaths(func(l *league) { l.Points[0] = 14 }) },
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "new key" || name == "other field")
			s := newSite(t)
			repair(s)
			before := s.load()
			dbtest.AssertError(t, s.forget(nil, 1), savepoint.ErrUnsupported, "record 3 (the command set")
			dbtest.AssertError(t, s.forget(nil, 1, 3), savepoint.ErrUnsupported, "record 3 (the command set")
			assert.Equal(t, before, s.load())

			require.NoError(t, s.forget(func(l *league) { *l = forgotten() }, 1, 3))
			s.checkForgotten(forgotten())
		})
	}
}

func TestRedact_ListsAnEarlierRepair(t *testing.T) {
	s := newSite(t)
	s.set("Note=a seat for Cyd")
	s.play(joined{"Cyd", 50})
	dbtest.AssertError(t, s.forget(nil, 4), savepoint.ErrUnsupported, "record 3 (the command set")
	s.run("redact", "g", "3", "-clear", "State.Note", "-yes")
	require.NoError(t, s.forget(nil, 4))
	assert.NotContains(t, s.run("export"), "Cyd")
}

func TestRedact_RecordWithoutPathsOrData(t *testing.T) {
	s := newSite(t)
	s.setWithoutPaths(func(l *league) { l.Points[0] = 14 })
	s.play(joined{"Cyd", 50})
	require.NoError(t, s.forget(nil, 4))
}

// The application's own Save can look like a repair. Here it has given Ann's place to Cyd.
func TestRedact_NamedRecordWithoutPaths(t *testing.T) {
	s := newSite(t)
	s.setWithoutPaths(func(l *league) { *l = league{Names: []string{"Cyd"}} })
	dbtest.AssertError(t, s.forget(nil, 1), savepoint.ErrUnsupported, "record 3 (the command set")
	require.NoError(t, s.forget(nil, 1, 3))
	s.checkForgotten(league{Names: []string{"Cyd"}})
}

func TestRedact_ReasonOfRecordWithoutPaths(t *testing.T) {
	s := newSite(t)
	s.setWithoutPaths(func(l *league) { l.Wins[annsName] = 1 }, savepoint.Because(`set Wins["Ann Example"]`))
	require.NoError(t, s.forget(func(l *league) { *l = forgotten() }, 1, 3))
	s.checkForgotten(forgotten())
}

func TestRedact_RebuildKeepsAnEditOfTheCopy(t *testing.T) {
	s := newSite(t)
	s.set("Points[0]=14")
	s.run("redact", "g", "3", "-clear", "State.Names.0", "-yes")
	assert.Len(t, s.rebuild(current).Uncorrected, 1)
	assert.Equal(t, []string{"", "Bob"}, s.load().Names)
}

func TestRedact_PathsOfKeep(t *testing.T) {
	ctx, path := t.Context(), dbtest.NewPath(t)
	kind := keep.Kind[league]{Name: "kept"}
	o := dbtest.OutsideIn(filepath.Dir(path))
	use := func(fn func(*savepoint.DB, *keep.Store[league])) {
		db := dbtest.Open(t, path, o)
		games, err := keep.Register(db, kind)
		require.NoError(t, err)
		fn(db, games)
		require.NoError(t, db.Close())
	}
	use(func(_ *savepoint.DB, games *keep.Store[league]) {
		dbtest.Must(t)(games.Save(ctx, "g", &league{Wins: map[string]int{annsName: 1}}))
	})
	var out bytes.Buffer
	require.Zero(t, cli.Run(ctx, []string{"set", path, "g", `Wins["Ann Example"]=7`, "-yes"}, nil, &out, &out, cli.KeepKind(kind), cli.Options(o)), "%s", &out)
	use(func(db *savepoint.DB, games *keep.Store[league]) {
		require.Contains(t, storedRecords(t, db, "kept"), `["Wins[\"Ann Example\"]"]`)
		dbtest.Must(t)(games.Machines().Compact(ctx, "g", savepoint.Latest()))
		require.NoError(t, games.Redact(ctx, "g", func(l *league, _ *savepoint.Meta) error {
			if l.Wins != nil {
				l.Wins = map[string]int{"gone": l.Wins[annsName]}
			}
			return nil
		}))
		stored := storedRecords(t, db, "kept")
		assert.NotContains(t, stored, "Ann")
		assert.Contains(t, stored, `gone\a" [""]`)
	})
}
