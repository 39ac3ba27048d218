//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type soldier struct {
	name   string
	hp     int
	notes  [200]byte
	target *soldier
	war    *war
}

type war struct {
	alive    []*soldier
	ready    map[*soldier]bool
	selected *soldier
	soldiers []*soldier
	byName   map[string]*soldier
	pieces   []struct{ hp, x int }
	chosen   *int
	log      []string
	terrain  []byte
	chat     string
}

// A small change stores under 100 bytes whatever the size of the game, before and after a restart.
// A save without changes stores nothing.
func TestSave_StoresOnlyTheChange(t *testing.T) {
	for _, n := range []int{100, long.Pick(500, 10_000)} {
		s := inMemory(t, keep.Kind[war]{})
		w := &war{byName: map[string]*soldier{}, pieces: make([]struct{ hp, x int }, n), terrain: make([]byte, 20*n), chat: string(bytes.Repeat([]byte("hi "), n))}
		for i := range n {
			u := &soldier{name: fmt.Sprint("s", i), war: w}
			if w.soldiers, w.log = append(w.soldiers, u), append(w.log, u.name); i < 15 || i > 40 {
				w.byName[u.name] = u
			}
		}
		seq := save(t, s, "w", w).Seq
		for round := range 2 {
			for i, change := range []func(){
				func() { w.soldiers[n/2].hp++ },
				func() { w.selected = w.soldiers[7+round] },
				func() { w.alive = append(w.alive, w.soldiers[20+round]) },
				func() { w.ready = map[*soldier]bool{w.soldiers[30+round]: true} },
				func() { w.soldiers[9].target = w.soldiers[n/3+round] },
				func() { delete(w.byName, w.soldiers[0].name); w.soldiers = w.soldiers[1:] },
				func() { w.soldiers[3], w.soldiers[n-9] = w.soldiers[n-9], w.soldiers[3] },
				func() { w.chosen = &w.pieces[5].hp },
				func() { *w.chosen-- },
				func() { w.chosen = nil },
				func() { w.log = append(w.log[1:], "a new line") },
				func() { w.terrain[n]++ },
				func() { w.chat += "gg" },
			} {
				change()
				seq++
				require.Equal(t, seq, save(t, s, "w", w).Seq)
				require.Less(t, len(lastPatch(t, s, "w")), 100, "change %d of %d soldiers", i, n)
				require.Equal(t, seq, save(t, s, "w", w).Seq)
			}
			w = load(t, s, "w")
			require.Equal(t, seq, save(t, s, "w", w).Seq)
		}
	}
}

func TestSave_LargeChangesAndNewLives(t *testing.T) {
	s := register(t, open(t, savepoint.Memory, &savepoint.Options{MaxEvent: 64}), keep.Kind[war]{Name: "war"})
	w := new(war)
	save(t, s, "w", w)
	w.chat = string(make([]byte, 100))
	save(t, s, "w", w) // Its patch would exceed MaxEvent.
	require.Equal(t, w, load(t, s, "w"))

	_, err := s.Machines().Delete(t.Context(), "w")
	require.NoError(t, err)
	save(t, s, "w", w)
	require.Equal(t, w, load(t, s, "w"))
	_, err = s.At(t.Context(), "w", savepoint.AtSeq(0))
	require.ErrorIs(t, err, savepoint.ErrNoPoint)
	_, err = s.Save(t.Context(), "w", nil)
	require.ErrorContains(t, err, "the game is nil")
}

func TestSave_KeysAndConflicts(t *testing.T) {
	s, table := inMemory(t, keep.Kind[Table]{}), newTable("ann")
	first := save(t, s, "t", table)
	for try := range 2 { // A client sends its move twice.
		table.turn.score += 10
		head := save(t, s, "t", table, savepoint.Key("move 1"))
		require.Equal(t, try == 1, head.Repeated)
	}
	must(s.Reload(t.Context(), "t", table))
	require.Equal(t, 10, table.turn.score)

	table.turn.score++
	_, err := s.Save(t.Context(), "t", table, savepoint.IfSeq(first.Seq))
	require.ErrorIs(t, err, savepoint.ErrConflict)
}

func TestGo_DoesNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := savepointtest.NewFaults(nil)
		s := register(t, open(t, savepoint.Memory, &savepoint.Options{Engine: faults}), keep.Kind[Table]{Name: "table"})
		table := newTable("ann")
		save(t, s, "t", table)
		faults.Inject(savepointtest.Slow(time.Second))
		start := time.Now()
		var acks []*savepoint.Ack
		for range 3 {
			table.turn.score++
			acks = append(acks, s.Go(t.Context(), "t", table))
		}
		require.Zero(t, time.Since(start))
		save(t, s, "t", table) // It has no changes, but must not return before the earlier ones are durable.
		require.Positive(t, time.Since(start))
		table.turn.score = 99
		for i, ack := range acks {
			require.Equal(t, i+1, must(s.At(t.Context(), "t", savepoint.AtSeq(ack.Head().Seq))).Value.turn.score)
		}
	})
}

func connected(names ...string) *Table {
	table := newTable(names...)
	for _, p := range table.players {
		p.conn = &net.TCPConn{}
	}
	return table
}

func TestReload_AfterAFailedSave(t *testing.T) {
	faults := savepointtest.NewFaults(nil)
	s := register(t, open(t, savepoint.Memory, &savepoint.Options{Engine: faults}), keep.Kind[Table]{Name: "table"})
	table := connected("ann", "bob")
	ann, bob := table.players[0], table.players[1]
	annsConn := ann.conn
	save(t, s, "t", table)

	table.mu.Lock()
	table.players, table.turn, bob.score = []*Player{bob, {name: "eve"}}, bob, 5
	faults.Inject(savepointtest.FailOnce(1))
	_, err := s.Save(t.Context(), "t", table)
	require.Error(t, err)

	head, err := s.Reload(t.Context(), "t", table)
	require.NoError(t, err)
	require.EqualValues(t, 1, head.Seq)
	require.False(t, table.mu.TryLock())
	require.True(t, slices.Equal([]*Player{ann, bob}, table.players) && table.turn == ann && ann.table == table)
	require.Same(t, annsConn, ann.conn)
	require.Zero(t, bob.score)
	require.EqualValues(t, 1, save(t, s, "t", table).Seq)

	// Without Reload, the next save includes the change.
	bob.score = 5
	faults.Inject(savepointtest.FailOnce(1))
	require.Error(t, s.Go(t.Context(), "t", table).Err())
	ann.score = 1
	save(t, s, "t", table)
	got := load(t, s, "t")
	require.Equal(t, []int{1, 5}, []int{got.players[0].score, got.players[1].score})
}

// A player who takes another player's seat after a restart must not inherit that player's identity.
// Otherwise an undo would send the previous player's cards to the new player's connection.
func TestRevert_NeverMovesAConnection(t *testing.T) {
	s, table := inMemory(t, keep.Kind[Table]{}), connected("ann", "bob")
	save(t, s, "t", table)
	table.players = table.players[:1]
	save(t, s, "t", table)

	table = load(t, s, "t")
	ann, eve := table.players[0], &Player{name: "eve", conn: &net.TCPConn{}}
	table.players = append(table.players, eve)
	save(t, s, "t", table)
	must(s.Revert(t.Context(), "t", table, savepoint.AtSeq(1)))
	require.Same(t, ann, table.players[0])
	require.Equal(t, &Player{name: "bob", table: table}, table.players[1])
	require.Equal(t, "eve", eve.name)

	must(s.Revert(t.Context(), "t", table, savepoint.AtSeq(3)))
	require.Same(t, eve, table.players[1])
}

func TestRevert_NotBeforeTheFirstSave(t *testing.T) {
	s, table := inMemory(t, keep.Kind[Table]{}), newTable("ann")
	save(t, s, "t", table)
	_, err := s.Revert(t.Context(), "t", table, savepoint.BeforeLast())
	require.ErrorIs(t, err, savepoint.ErrNoPoint)
	require.ErrorIs(t, err, savepoint.ErrRefused)
	require.EqualValues(t, 1, save(t, s, "t", table).Seq)
}

func TestStore_DoesNotKeepGamesAlive(t *testing.T) {
	s, table := inMemory(t, keep.Kind[Table]{}), connected("ann", "bob")
	save(t, s, "t", table)
	saved, loaded := weak.Make(table), weak.Make(load(t, s, "t"))
	// The runtime does not promise to free an unreachable value in one collection.
	require.Eventually(t, func() bool {
		runtime.GC()
		return saved.Value() == nil && loaded.Value() == nil
	}, time.Minute, time.Millisecond)
	runtime.KeepAlive(s)
}

type match struct {
	phase   string
	players map[string]bool
	due     time.Time
}

var matches = keep.Kind[match]{
	Name:  "match",
	Phase: func(m *match) string { return m.phase },
	Legal: map[string][]string{"lobby": {"playing"}, "playing": {"over"}},
	Final: []string{"over"},
	Labels: func(m *match) (labels []string) {
		for name := range m.players {
			labels = append(labels, "player:"+name)
		}
		return labels
	},
	Deadline: func(m *match) time.Time { return m.due },
}

func listed[T any](t *testing.T, s *keep.Store[T], o savepoint.ListOptions) (ids []string) {
	for head, err := range s.Machines().List(t.Context(), o) {
		require.NoError(t, err)
		ids = append(ids, head.ID)
	}
	return ids
}

func TestPhasesAndLabels(t *testing.T) {
	s := inMemory(t, matches)
	m := &match{phase: "lobby", players: map[string]bool{"ann": true, "bob": true, "eve": true}}
	for range 10 {
		require.EqualValues(t, 1, save(t, s, "a", m).Seq)
	}
	save(t, s, "b", &match{phase: "playing"})
	save(t, s, "c", &match{phase: "over"})
	save(t, s, "d", &match{phase: "playing"})
	must(s.Machines().Delete(t.Context(), "d"))
	m.phase = "over"
	_, err := s.Save(t.Context(), "a", m)
	require.ErrorIs(t, err, savepoint.ErrIllegal)
	must(s.Machines().Fork(t.Context(), "a", savepoint.Latest(), "fork"))

	assert.Equal(t, []string{"a", "fork"}, listed(t, s, savepoint.ListOptions{Label: "player:bob"}))
	assert.Equal(t, []string{"b"}, listed(t, s, savepoint.ListOptions{Phase: "playing"}))
	var active []string
	for state, err := range s.Active(t.Context()) {
		require.NoError(t, err)
		active = append(active, state.ID+" "+state.Value.phase)
	}
	assert.Equal(t, []string{"a lobby", "b playing", "fork lobby"}, active)
}

func TestWatch(t *testing.T) {
	s, table := inMemory(t, keep.Kind[Table]{}), newTable("ann")
	save(t, s, "t", table)
	ctx, cancel := context.WithCancel(t.Context())
	next, stop := iter.Pull2(s.Watch(ctx, "t"))
	defer stop()
	for score := range 3 {
		state, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, score, state.Value.turn.score)
		if table.turn.score++; score < 2 {
			save(t, s, "t", table)
		}
	}
	cancel()
	_, err, _ := next()
	require.ErrorIs(t, err, context.Canceled)
}

func TestRunTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults, start := savepointtest.NewFaults(nil), time.Now()
		db := must(savepoint.Open(savepoint.Memory, &savepoint.Options{Engine: faults}))
		s := register(t, db, matches)
		for _, id := range []string{"moves", "fails", "forgets", "panics"} {
			save(t, s, id, &match{phase: "playing", due: start.Add(10 * time.Second)})
		}
		save(t, s, "over", &match{phase: "over", due: start})
		require.NoError(t, db.Close())

		var log bytes.Buffer
		s = register(t, open(t, savepoint.Memory, &savepoint.Options{Engine: faults, Logger: slog.New(slog.NewTextHandler(&log, nil))}), matches)
		require.ErrorIs(t, s.Machines().RunTimers(t.Context()), savepoint.ErrUnsupported)
		var mu sync.Mutex
		calls := map[string][]int{}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
		defer cancel()
		err := s.RunTimers(ctx, func(ctx context.Context, id string) error {
			mu.Lock()
			calls[id] = append(calls[id], int(time.Since(start).Seconds()))
			mu.Unlock()
			switch id {
			case "fails":
				return errors.New("no table")
			case "forgets":
				return nil
			case "panics":
				panic("no table")
			}
			m := must(s.Load(ctx, id)).Value
			m.due = time.Now().Add(40 * time.Second)
			_, err := s.Save(ctx, id, m)
			return err
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, map[string][]int{"moves": {10, 50, 90}, "fails": {10, 70}, "forgets": {10, 70}, "panics": {10, 70}}, calls)
		require.NoError(t, s.Machines().DB().Close()) // Close flushes the log.
		assert.Contains(t, log.String(), "it must save the game with a later deadline")
	})
}

func TestSave_Concurrently(t *testing.T) {
	s := inMemory(t, keep.Kind[Table]{})
	tables := []*Table{connected("ann", "bob"), connected("eve")}
	var players sync.WaitGroup
	for i := range 8 {
		players.Go(func() {
			table := tables[i%2]
			for range 50 {
				table.mu.Lock()
				table.turn.score++
				ack := s.Go(t.Context(), fmt.Sprint(i%2), table)
				table.mu.Unlock()
				assert.NoError(t, ack.Err())
			}
		})
	}
	players.Wait()
	for i := range 2 {
		require.Equal(t, 200, load(t, s, fmt.Sprint(i)).turn.score)
	}
}

func TestStore_NilStoreSendsAndSavesNothing(t *testing.T) {
	var s *keep.Store[den]
	sent := false
	s.Send("a", new(den), nil, func() { sent = true })
	assert.True(t, sent)
	s.Send("a", nil, nil, nil)
	assert.Nil(t, s.Go(t.Context(), "a", new(den)))
}

func TestStore_RejectsANilGame(t *testing.T) {
	withDens(t, nil, func(t *testing.T, s *dens) {
		ctx, reloaded := t.Context(), make(chan error, 8)
		s.onRepair(func(_ string, reload func(*den) error) { reloaded <- reload(nil) })
		defer runtime.KeepAlive(s.playedDen())
		repairs["another copy"](s)
		errorOf := func(_ any, err error) error { return err }
		for call, err := range map[string]error{
			"Save":         errorOf(s.Save(ctx, "a", nil)),
			"Go":           s.Go(ctx, "a", nil).Err(),
			"Reload":       errorOf(s.Reload(ctx, "a", nil)),
			"Revert":       errorOf(s.Revert(ctx, "a", nil, savepoint.BeforeLast())),
			"Delete":       s.Delete(ctx, "a", nil),
			"LoadOrCreate": errorOf(s.LoadOrCreate(ctx, "b", func() *den { return nil })),
			"Repaired":     <-reloaded,
		} {
			assert.ErrorContains(t, err, "the game is nil", call)
		}
	})
}

func TestStore_ZeroStoreHasNoMachines(t *testing.T) {
	assert.Nil(t, new(keep.Store[den]).Machines())
}

func TestStore_SequencesNeedNoStoreUntilTheyRun(t *testing.T) {
	var s *keep.Store[den]
	assert.NotPanics(t, func() { s.Active(t.Context()) })
	assert.NotPanics(t, func() { s.Watch(t.Context(), "a") })
}
