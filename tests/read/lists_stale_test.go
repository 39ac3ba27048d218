package read_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// storeRooms stores n games g00, g01, ... of player ann. Those with an odd number have begun.
func storeRooms(t *testing.T, path string, o savepoint.Options, k savepoint.Kind[lobby.State], n int) {
	db, s := lobby.Open(t, path, o, k)
	for i := range n {
		_, err := s.Update(t.Context(), fmt.Sprintf("g%02d", i), func(m *savepoint.Machine[lobby.State]) error {
			if err := m.Append(lobby.Entered{Player: "ann"}); err != nil || i%2 == 0 {
				return err
			}
			return m.Append(lobby.Begun{})
		})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
}

func bareLabels(l *lobby.State) []string { return l.Players }

func runningPhase(l *lobby.State) string { return strings.Replace(l.Phase(), "playing", "running", 1) }

// configured returns *k with a Phase and Labels that call those that *k has at the time. Register
// takes all such kinds for one program, and so does not compare their results with the stored ones.
//
//go:noinline
func configured(k *savepoint.Kind[lobby.State]) savepoint.Kind[lobby.State] {
	c := *k
	c.Phase = func(l *lobby.State) string { return k.Phase(l) }
	c.Labels = func(l *lobby.State) []string { return k.Labels(l) }
	return c
}

func sameDoc(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }

// migrating returns k as version 2, with a migration that changes nothing.
func migrating[S any](k savepoint.Kind[S]) savepoint.Kind[S] {
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version, Up: sameDoc, Down: sameDoc}}
	return k
}

// staleReason returns what Health reports about stale lists, or "".
func staleReason(db *savepoint.DB) (text string) {
	for _, r := range db.Health().Reasons {
		if r.What == "stale_list" && r.Status == report.Degraded {
			text += r.Text
		}
	}
	return text
}

// assertListsAgree compares List with Load, and checks that nothing is reported.
func assertListsAgree[S any](t *testing.T, s *savepoint.Store[S], labels func(*S) []string) {
	t.Helper()
	want := map[savepoint.ListOptions][]string{}
	for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
		require.NoError(t, err)
		st, err := s.Load(t.Context(), h.ID)
		require.NoError(t, err)
		assert.Equal(t, st.Head, h)
		filters := []savepoint.ListOptions{{Phase: st.Phase}}
		if labels != nil {
			for _, label := range labels(&st.Value) {
				filters = append(filters, savepoint.ListOptions{Label: label}, savepoint.ListOptions{Label: label, Phase: st.Phase})
			}
		}
		for _, o := range slices.Compact(filters) {
			want[o] = append(want[o], h.ID)
		}
		r, err := s.Verify(t.Context(), h.ID)
		require.NoError(t, err)
		assert.Empty(t, r.Divergences)
	}
	require.NotEmpty(t, want)
	for o, ids := range want {
		var got []string
		for h, err := range s.DB().List(t.Context(), s.Kind(), o) {
			require.NoError(t, err)
			got = append(got, h.ID)
		}
		assert.Equal(t, slices.Compact(ids), got, "%+v", o)
	}
	require.NoError(t, bridge.Of(s.DB()).VerifyAll(t.Context()))
	assert.Empty(t, staleReason(s.DB()))
	assert.Zero(t, s.DB().Stats().Verification.Diverged)
}

func TestList_Stale(t *testing.T) {
	t.Parallel()
	minor := func(k savepoint.Kind[lobby.State]) savepoint.Kind[lobby.State] {
		k.Version = savepoint.V(1, 1, 0)
		return k
	}
	renamed := []string{`phase is "playing"`, `Phase returns "running"`, "call Migrate"}
	for name, c := range map[string]struct {
		change func(*savepoint.Kind[lobby.State])
		words  []string
		remedy func(savepoint.Kind[lobby.State]) savepoint.Kind[lobby.State]
	}{
		"labels changed": {func(k *savepoint.Kind[lobby.State]) { k.Labels = bareLabels },
			[]string{"the stored labels differ", "raise the minor version"}, minor},
		"phase renamed": {func(k *savepoint.Kind[lobby.State]) { k.Phase = runningPhase }, renamed, migrating[lobby.State]},
	} {
		for _, strategy := range dbtest.Strategies {
			t.Run(fmt.Sprint(name, "/", strategy), func(t *testing.T) {
				long.OneIn(t, 4)
				ctx, path, k := t.Context(), dbtest.Engines["file"](t), lobby.Kind(strategy)
				storeRooms(t, path, savepoint.Options{}, configured(&k), 4)
				c.change(&k)
				var log strings.Builder
				db, s := lobby.Open(t, path, savepoint.Options{NoVerify: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}, configured(&k))
				assert.Empty(t, staleReason(db))

				for range 2 {
					_, err := s.Load(ctx, "g01")
					require.NoError(t, err)
					bridge.Of(db).EvictAll()
				}
				reason := staleReason(db)
				r, err := s.Verify(ctx, "g03")
				require.NoError(t, err)
				assert.False(t, r.OK())
				assert.Equal(t, 2, db.Stats().StaleListed)
				assert.Contains(t, reason, `lobby "g01"`)

				require.NoError(t, db.Close())
				assert.Equal(t, 1, strings.Count(log.String(), "id=g01"), log.String())
				for _, w := range c.words {
					assert.Contains(t, reason, w)
					assert.Contains(t, r.String(), w)
					assert.Contains(t, strings.ReplaceAll(log.String(), `\"`, `"`), w)
				}

				k = c.remedy(k)
				for range 2 { // before and after Migrate
					db, s = lobby.Open(t, path, savepoint.Options{}, configured(&k))
					assertListsAgree(t, s, k.Labels)
					_, err = s.Migrate(ctx, savepoint.MigrateOptions{})
					require.NoError(t, err)
					require.NoError(t, db.Close())
				}
			})
		}
	}
}

func TestList_Stale_EndsWithAWrite(t *testing.T) {
	ctx, store, k := t.Context(), memory.New(), lobby.Kind(0)
	shared := func() savepoint.Options { return savepoint.Options{Engine: store.Share(), Shared: true} }
	storeRooms(t, "shared", shared(), configured(&k), 4)
	k.Labels = bareLabels
	db, s := lobby.Open(t, "shared", shared(), configured(&k))
	defer db.Close()
	other, elsewhere := lobby.Open(t, "shared", shared(), configured(&k))
	defer other.Close()
	require.NoError(t, bridge.Of(db).VerifyAll(ctx))
	assert.Equal(t, 4, db.Stats().StaleListed)
	assert.Zero(t, db.Stats().Verification.Diverged)

	_, err := s.Append(ctx, "g00", lobby.Begun{})
	require.NoError(t, err)
	_, err = s.Delete(ctx, "g01")
	require.NoError(t, err)
	require.NoError(t, s.Purge(ctx, "g02"))
	assert.Equal(t, 1, db.Stats().StaleListed)

	_, err = elsewhere.Append(ctx, "g03", lobby.Begun{})
	require.NoError(t, err)
	require.NoError(t, bridge.Of(db).VerifyAll(ctx))
	assert.Empty(t, staleReason(db))
	assertListsAgree(t, s, k.Labels)
}

// Without any Load, the sample finds the only stale phase, and the verification then counts the
// rest.
func TestList_Stale_Unloaded(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		synctest.Test(t, func(t *testing.T) {
			path, k := dbtest.Engines["file"](t), lobby.Kind(strategy)
			storeRooms(t, path, savepoint.Options{}, configured(&k), 30)
			k.Phase = runningPhase
			var log strings.Builder
			db, _ := lobby.Open(t, path, savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, configured(&k))
			synctest.Wait()
			assert.Zero(t, db.Stats().StaleListed, "Register must not read the machines")
			time.Sleep(10 * time.Second)
			assert.Equal(t, 8, db.Stats().StaleListed, strategy)
			time.Sleep(time.Minute)
			assert.Equal(t, 15, db.Stats().StaleListed, strategy)
			assert.Zero(t, db.Stats().Cache.Live)
			require.NoError(t, db.Close())
			assert.Equal(t, 10, strings.Count(log.String(), "List is stale"))
		})
	}
}

func TestList_Stale_RunTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, k := dbtest.Engines["file"](t), lobby.Expiring(time.Hour)
		storeRooms(t, path, savepoint.Options{}, configured(&k), 4)
		k.Labels = bareLabels
		db, s := lobby.Open(t, path, savepoint.Options{NoVerify: true}, configured(&k))
		defer db.Close()
		go s.RunTimers(t.Context())
		synctest.Wait()
		assert.Equal(t, 2, db.Stats().StaleListed, "the games that are not in a final phase")
	})
}

func TestList_NotStale(t *testing.T) {
	seed := long.Seed(t)
	var calls atomic.Uint64
	shuffled := func(l *lobby.State) []string {
		labels := append(lobby.Labels(l), "a", "b", "c", "c")
		rand.New(rand.NewPCG(seed, calls.Add(1))).Shuffle(len(labels), func(i, j int) { labels[i], labels[j] = labels[j], labels[i] })
		return labels
	}
	for name, labels := range map[string][2]func(*lobby.State) []string{
		"added": {nil, lobby.Labels}, "removed": {lobby.Labels, nil}, "in random order": {shuffled, shuffled},
	} {
		t.Run(name, func(t *testing.T) {
			path, k := dbtest.Engines["file"](t), lobby.Kind(0)
			k.Labels = labels[0]
			storeRooms(t, path, savepoint.Options{}, k, 6)
			k.Labels = labels[1]
			db, s := lobby.Open(t, path, savepoint.Options{}, k)
			defer db.Close()
			assertListsAgree(t, s, k.Labels)
		})
	}
}

func TestList_Stale_ArchivedAndDeleted(t *testing.T) {
	ctx, path, k, o := t.Context(), dbtest.Engines["file"](t), lobby.Kind(0), savepoint.Options{Archive: dbtest.NewShelf()}
	storeRooms(t, path, o, configured(&k), 2)
	db, s := lobby.Open(t, path, o, configured(&k))
	_, err := s.Delete(ctx, "g00")
	require.NoError(t, err)
	_, err = s.Compact(ctx, "g01", savepoint.Latest())
	require.NoError(t, err)
	require.NoError(t, db.Close())

	k.Labels, k.Phase = bareLabels, func(l *lobby.State) string { return "new " + l.Phase() }
	db, _ = lobby.Open(t, path, o, configured(&k))
	require.NoError(t, bridge.Of(db).VerifyAll(ctx))
	assert.Equal(t, 1, db.Stats().StaleListed)
	assert.Contains(t, staleReason(db), `"g01"`)
	require.NoError(t, db.Close())

	db, s = lobby.Open(t, path, o, migrating(k))
	defer db.Close()
	assert.Equal(t, []string{"g01"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "new playing", Label: "ann"}))
	assert.Equal(t, []string{"g00"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "waiting", Deleted: true}))
}

func TestList_RenamedByMigration(t *testing.T) {
	t.Parallel()
	for _, strategy := range dbtest.Strategies {
		for _, shared := range []bool{false, true} {
			t.Run(fmt.Sprint(strategy, "/shared=", shared), func(t *testing.T) {
				ctx, store, old := t.Context(), memory.New(), lobby.Kind(strategy)
				o := func() savepoint.Options {
					return savepoint.Options{Engine: store.Share(), Shared: shared, NoVerify: true}
				}
				storeRooms(t, "rooms", o(), old, 10)
				k := migrating(old)
				k.Phase = runningPhase
				var migrations atomic.Int64
				k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) { migrations.Add(1); return d, nil }
				db, s := lobby.Open(t, "rooms", o(), k)
				migrations.Store(0)
				require.NoError(t, dbtest.OnlyError(s.List(ctx, savepoint.ListOptions{Limit: 1})))
				forOne := migrations.Load()
				running := []string{"g01", "g03", "g05", "g07", "g09"}
				check := func(phase, former string) {
					t.Helper()
					assert.Equal(t, running, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: phase}))
					assert.Empty(t, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: former}))
				}
				check("running", "playing")
				check("running", "playing")
				assert.Equal(t, 10*forOne, migrations.Load(), "each machine is rebuilt once, and only if it is needed")
				assert.Zero(t, db.Stats().Cache.Live)
				assertListsAgree(t, s, k.Labels)

				_, err := s.Migrate(ctx, savepoint.MigrateOptions{})
				require.NoError(t, err)
				_, err = s.Append(ctx, "new", lobby.Begun{}) // The rollback knows no older name for its phase.
				require.NoError(t, err)
				running = append(running, "new")
				check("running", "playing")
				_, err = s.Migrate(ctx, savepoint.MigrateOptions{To: savepoint.V(1, 0, 0)})
				require.NoError(t, err)
				check("running", "playing")
				require.NoError(t, db.Close())

				var log strings.Builder
				rolledBack := o()
				rolledBack.Logger = slog.New(slog.NewTextHandler(&log, nil))
				db, s = lobby.Open(t, "rooms", rolledBack, old)
				check("playing", "running")
				assertListsAgree(t, s, old.Labels)
				require.NoError(t, db.Close())
				assert.NotContains(t, log.String(), "stale")
			})
		}
	}
}

// List works in a callback, and keeps listing a machine whose migration fails.
func TestList_RenamedByMigration_Obstacles(t *testing.T) {
	ctx, path, k := t.Context(), dbtest.Engines["file"](t), migrating(lobby.Kind(savepoint.SnapshotOnly))
	storeRooms(t, path, savepoint.Options{}, lobby.Kind(savepoint.SnapshotOnly), 2)
	k.Phase = func(l *lobby.State) string { return "new " + l.Phase() }
	k.Migrations[0].Up = func(d savepoint.Doc) (savepoint.Doc, error) {
		if d["Started"] == true {
			return nil, assert.AnError
		}
		return d, nil
	}
	db, s := lobby.Open(t, path, savepoint.Options{}, k)
	defer db.Close()
	_, err := s.Update(ctx, "g00", func(*savepoint.Machine[lobby.State]) error {
		assert.Equal(t, []string{"g00"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "new waiting"}))
		return nil
	})
	require.NoError(t, err)
	assert.Equal(t, []string{"g01"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "playing"}))
}

// Timers and ArchiveAfter follow a changed Final, with or without renamed phases.
func TestList_FinalChanged(t *testing.T) {
	for _, renamed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, path, k := t.Context(), dbtest.Engines["file"](t), lobby.Expiring(time.Minute)
			storeRooms(t, path, savepoint.Options{}, k, 2)
			k.Final, k.Retention.ArchiveAfter = []string{"waiting"}, time.Minute
			k.Timer = func(s *savepoint.State[lobby.State]) (time.Time, savepoint.Event[lobby.State]) {
				if len(s.Value.Players) > 1 {
					return time.Time{}, nil
				}
				return s.Updated.Add(time.Minute), lobby.Entered{Player: "bot"}
			}
			if renamed {
				k = migrating(k)
				k.Phase, k.Final = func(l *lobby.State) string { return "new " + l.Phase() }, []string{"new waiting"}
			}
			db, s := lobby.Open(t, path, savepoint.Options{Archive: dbtest.NewShelf(), RetainEvery: time.Minute}, k)
			defer db.Close()
			go s.RunTimers(ctx)
			time.Sleep(2 * time.Minute)
			assert.Equal(t, []string{"g01"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "player:bot"}))
			_, err := s.Migrate(ctx, savepoint.MigrateOptions{})
			require.NoError(t, err)
			time.Sleep(10 * time.Minute)
			assert.EqualValues(t, 1, db.Stats().Retention.Archived)
			assert.Empty(t, staleReason(db))
		})
	}
}

func TestList_Stale_Keep(t *testing.T) {
	old := keep.Kind[lobby.State]{Name: "lobby", Phase: (*lobby.State).Phase, Labels: lobby.Labels}
	relabeled, renamed := old, old
	relabeled.Labels, renamed.Phase = bareLabels, runningPhase
	minor, major := relabeled, renamed
	minor.Version, major.Version = savepoint.V(1, 1, 0), savepoint.V(2, 0, 0)
	major.Migrations = []keep.Migration{{From: savepoint.V(1, 0, 0), To: major.Version, Up: sameDoc}}

	for problem, c := range map[string]struct {
		changed, fixed keep.Kind[lobby.State]
		finds          savepoint.ListOptions
	}{
		"stored labels differ":    {relabeled, minor, savepoint.ListOptions{Label: "ann"}},
		`Phase returns "running"`: {renamed, major, savepoint.ListOptions{Phase: "running"}},
	} {
		ctx, path := t.Context(), dbtest.Engines["file"](t)
		with := func(k keep.Kind[lobby.State], fn func(*keep.Store[lobby.State], *savepoint.DB)) {
			db := dbtest.Open(t, path, nil)
			same := configured(&savepoint.Kind[lobby.State]{Phase: k.Phase, Labels: k.Labels})
			k.Phase, k.Labels = same.Phase, same.Labels
			s, err := keep.Register(db, k)
			require.NoError(t, err)
			fn(s, db)
			require.NoError(t, db.Close())
		}
		with(old, func(s *keep.Store[lobby.State], _ *savepoint.DB) {
			_, err := s.Save(ctx, "a", &lobby.State{Players: []string{"ann"}, Started: true})
			require.NoError(t, err)
		})
		with(old, func(s *keep.Store[lobby.State], _ *savepoint.DB) { assertListsAgree(t, s.Machines(), nil) })
		with(c.changed, func(s *keep.Store[lobby.State], db *savepoint.DB) {
			_, err := s.Machines().Load(ctx, "a")
			require.NoError(t, err)
			assert.Contains(t, staleReason(db), problem)
			r, err := s.Machines().Verify(ctx, "a")
			require.NoError(t, err)
			assert.Contains(t, r.String(), problem)
		})
		for range 2 { // before and after Migrate
			with(c.fixed, func(s *keep.Store[lobby.State], _ *savepoint.DB) {
				assertListsAgree(t, s.Machines(), nil)
				assert.Equal(t, []string{"a"}, dbtest.ListIDs(t, s.Machines(), c.finds))
				_, err := s.Machines().Migrate(ctx, savepoint.MigrateOptions{})
				require.NoError(t, err)
			})
		}
	}
}

func TestList_Stale_Document(t *testing.T) {
	ctx, path, k := t.Context(), dbtest.Engines["file"](t), document.Kind("table")
	with := func(k savepoint.Kind[savepoint.Doc]) *savepoint.Store[savepoint.Doc] {
		s, err := savepoint.Register(dbtest.Open(t, path, nil), k)
		require.NoError(t, err)
		return s
	}
	label := "old"
	k.Labels = func(*savepoint.Doc) []string { return []string{label} }
	s := with(k)
	_, err := s.Append(ctx, "a", document.Transition{To: "over"})
	require.NoError(t, err)
	require.NoError(t, s.DB().Close())

	label = "new"
	s = with(k)
	require.NoError(t, bridge.Of(s.DB()).VerifyAll(ctx))
	assert.Contains(t, staleReason(s.DB()), "stored labels differ")
	require.NoError(t, s.DB().Close())

	k = migrating(k)
	k.Migrations[0] = savepoint.Migration{From: savepoint.V(1, 0, 0), To: k.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) {
		if d[document.Phase] == "over" {
			d[document.Phase] = "finished"
		}
		return d, nil
	}}
	s = with(k)
	assert.Equal(t, []string{"a"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "finished", Label: "new"}))
	assertListsAgree(t, s, k.Labels)
}
