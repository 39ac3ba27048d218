package read_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// listed is a machine as an unfiltered List returns it, with the labels of its state.
type listed struct {
	savepoint.Head
	labels []string
}

func (l *listed) matches(o *savepoint.ListOptions) bool {
	return strings.HasPrefix(l.ID, o.Prefix) && (o.Deleted || !l.Deleted) && (o.Label == "" || slices.Contains(l.labels, o.Label)) &&
		(o.Phase == "" || l.Phase == o.Phase) && !l.Updated.Before(o.Since) && (o.Until.IsZero() || !l.Updated.After(o.Until))
}

// randomList returns random list options. In these tests, only machines that exist have labels.
func randomList(r *rand.Rand, now time.Time) (o savepoint.ListOptions) {
	if r.IntN(2) == 0 {
		o.Phase = []string{"empty", "waiting", "playing", "lost"}[r.IntN(4)]
	}
	if r.IntN(3) == 0 {
		o.Since = now.Add(-time.Duration(r.IntN(100)) * time.Minute)
	}
	if r.IntN(3) == 0 {
		o.Until = now.Add(-time.Duration(r.IntN(100)) * time.Minute)
	}
	if r.IntN(5) == 0 {
		o.Prefix = fmt.Sprint("g", r.IntN(3))
	}
	if o.Deleted = r.IntN(3) == 0; !o.Deleted && r.IntN(2) == 0 {
		o.Label = []string{"open", fmt.Sprint("player:p", r.IntN(6))}[r.IntN(2)]
	}
	return o
}

// play changes a random room by a random operation. Operations that the strategy does not support
// are rejected.
func play(ctx context.Context, r *rand.Rand, s *savepoint.Store[lobby.State]) {
	id, other := fmt.Sprintf("g%03d", r.IntN(300)), fmt.Sprintf("g%03d", r.IntN(300))
	switch r.IntN(24) {
	case 0:
		_, _ = s.Delete(ctx, id)
	case 1:
		_ = s.Purge(ctx, id)
	case 2:
		_, _ = s.Fork(ctx, id, savepoint.Latest(), other)
	case 3:
		_, _ = s.Recover(ctx, id, savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
	case 4:
		_ = s.Redact(ctx, id, []uint64{1}, func(r *savepoint.Record[lobby.State]) error { r.Event = lobby.Entered{Player: "p5"}; return nil })
	case 5:
		_, _ = s.Update(ctx, id, func(m *savepoint.Machine[lobby.State]) error { return m.RevertTo(savepoint.BeforeLast()) })
	case 6:
		_, _ = s.Save(ctx, id, lobby.State{Players: []string{"p1"}})
	case 7:
		_, _ = s.Append(ctx, id, lobby.Begun{})
	case 8, 9, 10:
		_, _ = s.Append(ctx, id, lobby.Left{Player: fmt.Sprint("p", r.IntN(6))})
	default:
		_, _ = s.Append(ctx, id, lobby.Entered{Player: fmt.Sprint("p", r.IntN(6))})
	}
}

// compareLists compares random paged lists of db with a filter over all heads of s. db may be a
// different database with the same machines, in which the kind is not registered.
func compareLists(t *testing.T, r *rand.Rand, now time.Time, s *savepoint.Store[lobby.State], db *savepoint.DB) {
	t.Helper()
	ctx := t.Context()
	var all []listed
	for h, err := range s.List(ctx, savepoint.ListOptions{Deleted: true}) {
		require.NoError(t, err)
		l := listed{Head: h}
		if !h.Deleted {
			st, err := s.Load(ctx, h.ID)
			require.NoError(t, err)
			l.labels = lobby.Labels(&st.Value)
		}
		all = append(all, l)
	}
	byID := func(a, b listed) int { return strings.Compare(a.ID, b.ID) }
	hidden := !slices.IsSortedFunc(all, byID)
	slices.SortFunc(all, byID)
	for range long.Pick(8, 25) {
		o := randomList(r, now)
		if hidden && o.Until.IsZero() { // an unfiltered list has a different order
			o.Until = now
		}
		if db != s.DB() {
			o.Label = ""
		}
		var want, got []savepoint.Head
		for i := range all {
			if all[i].matches(&o) {
				want = append(want, all[i].Head)
			}
		}
		if o.Newest = r.IntN(2) == 0; o.Newest {
			slices.SortStableFunc(want, func(a, b savepoint.Head) int { return b.Updated.Compare(a.Updated) })
		}
		o.Limit = 1 + r.IntN(100)
		for more := true; more; {
			n := len(got)
			for h, err := range db.List(ctx, "lobby", o) {
				require.NoError(t, err, "%+v", o)
				got = append(got, h)
			}
			if more = len(got) == n+o.Limit; more {
				if o.After = got[len(got)-1].ID; o.Newest {
					o.Until = got[len(got)-1].Updated
				}
			}
		}
		require.Equal(t, want, got, "%+v", o)
	}
}

// TestStore_List compares lists by random combinations of label, phase and time with a filter over
// all heads. It does so while rooms change in every way, after a kill, without the kind, and on a
// read-only database.
func TestStore_List(t *testing.T) {
	t.Parallel()
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		t.Run(strategy.String(), func(t *testing.T) {
			long.Sample(t, strategy == savepoint.Hybrid)
			c, path, r := dbtest.NewClock(), filepath.Join(t.TempDir(), "game.db"), rand.New(rand.NewPCG(long.Seed(t), 1))
			o := savepoint.Options{Now: c.Now}
			db, s := lobby.Open(t, path, o, lobby.Kind(strategy))
			playSome(t, r, c, s)
			compareLists(t, r, c.Now(), s, db)
			playSome(t, r, c, s)
			compareLists(t, r, c.Now(), s, db)
			other := dbfile.Copied(t, path) // as after a kill
			compareLists(t, r, c.Now(), s, dbtest.Open(t, dbfile.Copied(t, path), nil))
			require.NoError(t, db.Close())

			for _, o.ReadOnly = range []bool{false, true} {
				db, s = lobby.Open(t, other, o, lobby.Kind(strategy))
				compareLists(t, r, c.Now(), s, db)
				require.NoError(t, db.Close())
			}
		})
	}
}

func playSome(t *testing.T, r *rand.Rand, c *dbtest.Clock, s *savepoint.Store[lobby.State]) {
	for range 200 {
		c.Turn(time.Duration(r.IntN(30)) * time.Second)
		play(t.Context(), r, s)
	}
}

// TestStore_List_Stores is TestStore_List for heads that are stored differently: with hidden IDs,
// with per-machine keys, and by two processes.
func TestStore_List_Stores(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(t *testing.T, c *dbtest.Clock) (a, b *savepoint.Store[lobby.State]){
		"hidden ids": func(t *testing.T, c *dbtest.Clock) (a, b *savepoint.Store[lobby.State]) {
			_, a = lobby.Open(t, filepath.Join(t.TempDir(), "game.db"), savepoint.Options{Now: c.Now, Encryption: encryption.File(dbtest.KeyFile(t, 1)), HideIDs: true}, lobby.Kind(0))
			return a, a
		},
		"erasable": func(t *testing.T, c *dbtest.Clock) (a, b *savepoint.Store[lobby.State]) {
			k := lobby.Kind(0)
			k.Erasable = true
			_, a = lobby.Open(t, savepoint.Memory, savepoint.Options{Now: c.Now, KeyStore: keystore.Dir(t.TempDir())}, k)
			return a, a
		},
		"shared": func(t *testing.T, c *dbtest.Clock) (a, b *savepoint.Store[lobby.State]) {
			e := memory.New()
			_, a = lobby.Open(t, "a", savepoint.Options{Now: c.Now, Engine: e, Shared: true}, lobby.Kind(0))
			_, b = lobby.Open(t, "b", savepoint.Options{Now: c.Now, Engine: e.Share(), Shared: true}, lobby.Kind(0))
			return a, b
		},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "shared")
			c, r := dbtest.NewClock(), rand.New(rand.NewPCG(long.Seed(t), 1))
			a, b := open(t, c)
			defer b.DB().Close()
			defer a.DB().Close()
			for range 2 {
				playSome(t, r, c, a)
				playSome(t, r, c, b)
				compareLists(t, r, c.Now(), a, a.DB())
			}
		})
	}
}

// TestStore_List_Damaged checks that a machine with a corrupt head appears in every list as an
// error that names it, and that the list continues after it. The corruption may occur before or
// after the heads are read.
func TestStore_List_Damaged(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	o := savepoint.Options{NoVerify: true}
	db, s := lobby.Open(t, path, o, lobby.Kind(0))
	for _, id := range []string{"a", "b", "c"} {
		_, err := s.Append(ctx, id, lobby.Entered{Player: "ann"})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	dbfile.Edit(t, path, func(tx *bolt.Tx) error {
		key := dbfile.HeadKey("lobby", "b")
		return tx.Bucket([]byte("machines")).Put(key, dbfile.Harm(dbfile.Value(t, tx, "machines", key)))
	})
	db, s = lobby.Open(t, path, o, lobby.Kind(0))
	defer db.Close()
	f := faulty.New()
	later, t2 := lobby.Open(t, "faulty", savepoint.Options{Engine: f, NoVerify: true}, lobby.Kind(0))
	defer later.Close()
	for _, id := range []string{"a", "b", "c"} {
		_, err := t2.Append(ctx, id, lobby.Entered{Player: "ann"})
		require.NoError(t, err)
	}
	for _, err := range t2.List(ctx, savepoint.ListOptions{Label: "open"}) {
		require.NoError(t, err)
	}
	f.Inject(faulty.CorruptHeads(func(machine string) error {
		if strings.HasSuffix(machine, "b") {
			return errors.New("a bit has changed")
		}
		return nil
	}))
	for _, s := range []*savepoint.Store[lobby.State]{s, t2} {
		for _, o := range []savepoint.ListOptions{{Label: "player:ann"}, {Phase: "waiting"}, {Since: time.Unix(1, 0)}, {Label: "open", Phase: "waiting", Limit: 3}} {
			var got []string
			for h, err := range s.List(ctx, o) {
				if got = append(got, h.ID); h.ID == "b" {
					dbtest.AssertError(t, err, savepoint.ErrCorrupt, "head", `"b"`)
				} else {
					require.NoError(t, err)
				}
			}
			assert.Equal(t, []string{"a", "b", "c"}, got, "%+v", o)
		}
	}
	require.NoError(t, s.Purge(ctx, "b"))
	assert.Equal(t, []string{"a", "c"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "open"}))
}

// TestStore_List_InDoubt checks that after a write in doubt, List reflects what the engine has
// stored.
func TestStore_List_InDoubt(t *testing.T) {
	f := faulty.New()
	db, s := lobby.Open(t, "faulty", savepoint.Options{Engine: f}, lobby.Kind(0))
	defer db.Close()
	for _, id := range []string{"a", "b"} {
		_, err := s.Append(t.Context(), id, lobby.Entered{Player: "ann"})
		require.NoError(t, err)
	}
	assert.Equal(t, []string{"a", "b"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "waiting"}))
	f.Inject(faulty.FailAfterStoring(errors.New("no answer")))
	_, err := s.Append(t.Context(), "b", lobby.Begun{})
	require.ErrorIs(t, err, savepoint.ErrInDoubt)
	assert.Equal(t, []string{"a"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "waiting"}))
	assert.Equal(t, []string{"b"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "playing"}))
}

// TestStore_List_Older lists machines that an older version wrote. They match by the old version's
// phase and the current version's labels. A failure of Labels is logged once per machine, with its
// name.
func TestStore_List_Older(t *testing.T) {
	ctx, path := t.Context(), filepath.Join(t.TempDir(), "game.db")
	db, s := lobby.Open(t, path, savepoint.Options{}, lobby.Kind(0))
	for _, id := range []string{"ann", "bob", "cid"} {
		_, err := s.Append(ctx, id, lobby.Entered{Player: id})
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())

	var log bytes.Buffer
	k := lobby.Kind(0)
	k.Version = savepoint.V(1, 1, 0)
	k.Labels = func(l *lobby.State) []string {
		switch l.Players[0] {
		case "ann":
			panic("who is ann?")
		case "bob":
			return []string{"a\nb"}
		}
		return []string{"room"}
	}
	db, s = lobby.Open(t, path, savepoint.Options{NoVerify: true, Logger: slog.New(slog.NewTextHandler(&log, nil))}, k)
	for range 3 {
		assert.Equal(t, []string{"cid"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "room"}))
		assert.Equal(t, []string{"ann", "bob", "cid"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Phase: "waiting"}))
	}
	_, err := s.Append(ctx, "cid", lobby.Entered{Player: "dan"})
	require.NoError(t, err)
	assert.Equal(t, []string{"cid"}, dbtest.ListIDs(t, s, savepoint.ListOptions{Label: "room", Phase: "waiting"}))
	require.NoError(t, db.Close())
	lines := slices.DeleteFunc(strings.Split(log.String(), "\n"), func(line string) bool { return !strings.Contains(line, "compute the labels") })
	slices.Sort(lines)
	require.Len(t, lines, 2)
	for _, words := range [][]string{{"kind=lobby", "id=ann", "panic in Labels: who is ann?"}, {"kind=lobby", "id=bob", "Labels returned an invalid label", "control character"}} {
		i := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, words[1]) })
		require.GreaterOrEqual(t, i, 0)
		for _, w := range words {
			assert.Contains(t, lines[i], w)
		}
	}
}

// TestStore_List_WhileWriting pages through lists during concurrent writes, starting with the first
// List. A machine that matches throughout must appear exactly once in each list.
func TestStore_List_WhileWriting(t *testing.T) {
	ctx, r := t.Context(), rand.New(rand.NewPCG(long.Seed(t), 1))
	for range 5 {
		db, s := lobby.Open(t, savepoint.Memory, savepoint.Options{}, lobby.Kind(0))
		var stay []string
		for i := range 100 {
			stay = append(stay, fmt.Sprintf("g%03d-", 3*i))
			_, err := s.Append(ctx, stay[i], lobby.Entered{Player: "ann"})
			require.NoError(t, err)
		}
		var writers sync.WaitGroup
		var over atomic.Bool
		for seed := range uint64(3) {
			r := rand.New(rand.NewPCG(r.Uint64(), seed))
			writers.Go(func() {
				for !over.Load() {
					play(ctx, r, s)
					_, err := s.Append(ctx, stay[r.IntN(len(stay))], lobby.Entered{Player: "bob"})
					assert.NoError(t, err)
				}
			})
		}
		for _, o := range []savepoint.ListOptions{{Phase: "waiting"}, {Label: "player:ann"}, {Label: "open", Since: time.Unix(1, 0)}, {Phase: "waiting"}} {
			got := dbtest.ListIDs(t, s, o)
			assert.True(t, slices.IsSorted(got))
			assert.Equal(t, stay, slices.DeleteFunc(got, func(id string) bool { return !strings.HasSuffix(id, "-") }), "%+v", o)
		}
		over.Store(true)
		writers.Wait()
		require.NoError(t, db.Close())
	}
}

// TestList_AfterLostWriteInDoubt checks that a machine stays listed under its phase after an
// in-doubt write that would have changed the phase but was not stored.
func TestList_AfterLostWriteInDoubt(t *testing.T) {
	f := faulty.New()
	db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.Plain())
	defer db.Close()
	listed := func() (ids []string) {
		for h, err := range s.List(t.Context(), savepoint.ListOptions{Phase: "any"}) {
			require.NoError(t, err)
			ids = append(ids, h.ID)
		}
		return ids
	}
	tally.Add(t, s, "g", 1)
	require.Equal(t, []string{"g"}, listed()) // builds the index

	f.Inject(faulty.FailCommits(savepoint.ErrInDoubt))
	_, err := s.Append(t.Context(), "g", &tally.Turned{To: "end"})
	require.ErrorIs(t, err, savepoint.ErrInDoubt)
	assert.Equal(t, []string{"g"}, listed())
}
