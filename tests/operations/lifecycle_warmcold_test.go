//go:build slow

package operations_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// A countedLobby is the state of a later release, which has added a field that Apply fills in.
type countedLobby struct {
	Players []string
	Started bool
	Entries int
}

type (
	countedEntry lobby.Entered
	countedBegin lobby.Begun
)

func (e countedEntry) Apply(l *countedLobby, _ savepoint.Meta) error {
	l.Players, l.Entries = append(l.Players, e.Player), l.Entries+1
	return nil
}

func (countedBegin) Apply(l *countedLobby, _ savepoint.Meta) error { l.Started = true; return nil }

// timedLobby returns a kind whose games are labeled with their players, and begin after a minute.
func timedLobby[S any](strategy savepoint.Strategy, enter, begin savepoint.Event[S], view func(*S) lobby.State) savepoint.Kind[S] {
	return savepoint.Kind[S]{
		Name: "lobby", Version: savepoint.V(1, 0, 0), Strategy: strategy, Events: savepoint.Events[S]{"entered": enter, "begun": begin}, Unrecorded: true,
		Labels: func(s *S) []string { return lobby.Labels(new(view(s))) },
		Timer: func(s *savepoint.State[S]) (time.Time, savepoint.Event[S]) {
			if view(&s.Value).Started {
				return time.Time{}, nil
			}
			return s.Updated.Add(time.Minute), begin
		},
	}
}

func TestWarmStart_EqualsAColdStart(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced} {
		first := timedLobby(strategy, lobby.Entered{Player: "ann"}, lobby.Begun{}, func(l *lobby.State) lobby.State { return *l })
		later := timedLobby(strategy, countedEntry{"ann"}, countedBegin{}, func(l *countedLobby) lobby.State {
			return lobby.State{Players: l.Players, Started: l.Started}
		})
		run := func(name string, f func(*testing.T, context.Context)) {
			t.Run(fmt.Sprint(strategy, "/", name), func(t *testing.T) {
				long.Sample(t, strategy == savepoint.Hybrid || long.Race())
				dbtest.Bubble(t, f)
			})
		}
		run("same release", func(t *testing.T, ctx context.Context) { compareStarts(t, ctx, savepoint.Options{}, first, first) })
		run("encrypted", func(t *testing.T, ctx context.Context) {
			compareStarts(t, ctx, savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(t, 1)), HideIDs: true}, first, first)
		})
		run("new field", func(t *testing.T, ctx context.Context) { compareStarts(t, ctx, savepoint.Options{}, first, later) })
		later.Version = savepoint.V(1, 1, 0)
		run("minor version", func(t *testing.T, ctx context.Context) { compareStarts(t, ctx, savepoint.Options{}, first, later) })
		later.Version, later.Migrations = savepoint.V(2, 0, 0), dbtest.UnchangedUpTo(2)
		run("major version", func(t *testing.T, ctx context.Context) { compareStarts(t, ctx, savepoint.Options{}, first, later) })
	}
}

// lateChanges returns what happens to each game between the extract and the switch, by its ID.
func lateChanges(t *testing.T, ctx context.Context, s lobbies) map[string]func(id string) {
	must := dbtest.Must(t)
	move := func(id string) { must(s.Append(ctx, id, lobby.Entered{Player: "cat"})) }
	return map[string]func(string){
		"idle":             func(string) {},
		"moved":            move,
		"deleted":          func(id string) { must(s.Delete(ctx, id)) },
		"recreated":        func(id string) { must(s.Delete(ctx, id)); move(id) },
		"purged":           func(id string) { require.NoError(t, s.Purge(ctx, id)) },
		"replaced":         func(id string) { require.NoError(t, s.Purge(ctx, id)); move(id); move(id) },
		"compacted":        func(id string) { must(s.Compact(ctx, id, savepoint.AtSeq(1))) },
		"undone":           func(id string) { require.NoError(t, dbtest.Revert(t, s, id, savepoint.AtSeq(1))) },
		"rebuilt":          func(id string) { dbtest.Rebuild(t, s, id) },
		"snapshot":         func(id string) { must(s.Snapshot(ctx, id)); move(id) },
		"snapshot-deleted": func(id string) { must(s.DeleteSnapshot(ctx, id, 2)) },
		"redacted": func(id string) {
			require.NoError(t, s.Redact(ctx, id, []uint64{1}, func(r *savepoint.Record[lobby.State]) error {
				r.Event, r.Key = lobby.Entered{Player: "cat"}, ""
				return nil
			}))
		},
	}
}

// compareStarts hands a file over from the release first to next, and compares what next sees with
// what it sees in a copy of the file that it opens without preparation.
func compareStarts[S any](t *testing.T, ctx context.Context, o savepoint.Options, first savepoint.Kind[lobby.State], next savepoint.Kind[S]) {
	start := time.Now()
	o.Now = func() time.Time { return start } // Games with the same ID differ only in their digests.
	must, path, copied := dbtest.Must(t), dbtest.NewPath(t), dbtest.NewPath(t)
	kept := func(db *savepoint.DB) *keep.Store[countedLobby] {
		return dbtest.Succeeds[*keep.Store[countedLobby]](t)(keep.Register(db, keep.Kind[countedLobby]{Name: "kept"}))
	}
	old := dbtest.OpenKind(t, path, o, first)
	changes, objects := lateChanges(t, ctx, old), kept(old.DB())
	ids := slices.Sorted(maps.Keys(changes))
	for _, id := range ids {
		must(old.Append(ctx, id, lobby.Entered{Player: "ann"}, savepoint.Key("first")))
		must(old.Append(ctx, id, lobby.Entered{Player: "bob"}))
	}
	must(old.Snapshot(ctx, "snapshot-deleted"))
	object := &countedLobby{Entries: 1}
	must(objects.Save(ctx, "object", object))
	require.Equal(t, ids, gamesOf(t, old, "ann"))

	warm := warmUp(t, ctx, old.DB(), o, func(db *savepoint.DB) { must(savepoint.Register(db, next)); kept(db) })
	for _, id := range ids {
		changes[id](id)
	}
	object.Entries++
	must(objects.Save(ctx, "object", object))
	leave(t, ctx, old.DB())
	require.NoError(t, os.WriteFile(copied, dbtest.Succeeds[[]byte](t)(os.ReadFile(path)), 0o600))

	observe := func(opening context.Context, path string) (seen []string) {
		opened, o := time.Now(), o
		o.Now = func() time.Time { return start.Add(time.Since(opened).Truncate(time.Second)) }
		db, err := savepoint.OpenContext(opening, path, &o)
		require.NoError(t, err)
		defer db.Close()
		s := dbtest.Succeeds[*savepoint.Store[S]](t)(savepoint.Register(dbtest.AcceptRules(db), next))
		note := func(values ...any) { seen = append(seen, fmt.Sprintf("%+v", values)) }
		for saved, err := range kept(db).Active(ctx) {
			require.NoError(t, err)
			note(*saved.Value)
		}
		for _, label := range []string{"player:ann", "player:bob", "player:cat"} {
			note(label, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: label}))
		}
		for _, id := range ids {
			note(s.Load(ctx, id))
			note(s.Append(ctx, id, next.Events["entered"], savepoint.Key("first")))
		}
		dbtest.RunTimersFor(t, s, 3*time.Minute)
		assert.Empty(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}), "timers that did not fire")
		return seen
	}
	cold, got := observe(ctx, copied), observe(warm, path)
	require.Len(t, got, len(cold))
	for i := range cold {
		assert.Equal(t, cold[i], got[i])
	}
}
