package etcdtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/etcd"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// room is the state type in these tests.
type room struct{ Moves []string }

type moved struct{ Move string }

func (m moved) Apply(r *room, _ savepoint.Meta) error {
	r.Moves = append(r.Moves, m.Move)
	return nil
}

func openRooms(t testing.TB, e engine.Engine) (*savepoint.DB, *savepoint.Store[room]) {
	t.Helper()
	db, err := savepoint.Open("rooms", &savepoint.Options{Engine: e})
	require.NoError(t, err)
	rooms, err := savepoint.Register(db, savepoint.Kind[room]{Name: "room", Events: savepoint.Events[room]{"moved": moved{}}, Unrecorded: true})
	require.NoError(t, err)
	return db, rooms
}

// TestSavepoint uses a shard through the typed API, as an application does, and reopens it.
func TestSavepoint(t *testing.T) {
	t.Parallel()
	ctx, client := t.Context(), connect(t, single.addr)
	opt := etcd.Options{Shard: fmt.Sprint("shard ", shards.Add(1))}
	open := func() (*savepoint.DB, *savepoint.Store[room]) {
		e, err := etcd.Open(ctx, client, opt)
		require.NoError(t, err)
		return openRooms(t, e)
	}
	db, rooms := open()
	require.True(t, db.OpenReport().Created)
	for n := range 50 {
		for _, id := range []string{"a", "b"} {
			_, err := rooms.Append(ctx, id, moved{fmt.Sprint(id, n)})
			require.NoError(t, err)
		}
	}
	require.NoError(t, rooms.Go(ctx, "c", moved{"c0"}).Err())
	require.NoError(t, db.Close())

	db, rooms = open()
	defer func() { require.NoError(t, db.Close()) }()
	require.True(t, db.OpenReport().Clean)
	require.False(t, db.OpenReport().Created)
	a, err := rooms.Load(ctx, "a")
	require.NoError(t, err)
	require.Len(t, a.Value.Moves, 50)
	_, err = rooms.Compact(ctx, "a", savepoint.AtSeq(20))
	require.NoError(t, err)
	require.NoError(t, rooms.Purge(ctx, "b"))
	for _, id := range []string{"a", "c"} {
		rep, err := rooms.Verify(ctx, id)
		require.NoError(t, err)
		require.Empty(t, rep.Divergences)
	}
	page, err := rooms.Query(ctx, savepoint.Query{Newest: true, Limit: 3})
	require.NoError(t, err)
	require.Len(t, page.Records, 3)
	require.Equal(t, "c", page.Records[0].ID)
}

// outcomes contains the moves of one writer, grouped by result.
type outcomes struct{ stored, refused, doubt []string }

// TestKill kills cluster members while 64 goroutines write. Each acknowledged write must be stored
// exactly once, and no rejected write may be stored.
func TestKill(t *testing.T) {
	t.Parallel()
	kills := long.N(t, 3, 100)
	members := startMembers(t, 3)
	client := connect(t, addrsOf(members)...)
	e, err := etcd.Open(t.Context(), client, etcd.Options{})
	require.NoError(t, err)
	db, rooms := openRooms(t, e)
	var (
		wg      sync.WaitGroup
		stop    atomic.Bool
		acks    atomic.Int64
		writers [64]outcomes
	)
	for i := range writers {
		wg.Go(func() {
			for n := 0; !stop.Load(); n++ {
				move := fmt.Sprint(i, "/", n)
				_, err := rooms.Append(t.Context(), fmt.Sprint("room ", n%8*8+i%8), moved{move})
				switch to := &writers[i]; {
				case err == nil:
					to.stored = append(to.stored, move)
					acks.Add(1)
				case errors.Is(err, savepoint.ErrInDoubt):
					to.doubt = append(to.doubt, move)
				default:
					to.refused = append(to.refused, move)
				}
			}
		})
	}
	progress := func() {
		t.Helper()
		from := acks.Load()
		require.Eventually(t, func() bool { return acks.Load() > from+200 }, time.Minute, time.Millisecond, "the writers do not continue")
	}
	progress()
	longest, rng := time.Duration(0), rand.New(rand.NewPCG(long.Seed(t), 0))
	for k := range kills {
		victims := members[k%3 : k%3+1]
		if k%3 == 2 { // a majority, so writes block until one of them is back
			victims = members[1:]
		}
		for _, m := range victims {
			m.kill()
		}
		began := time.Now()
		if len(victims) == 1 {
			progress()
		}
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
		for _, m := range victims {
			m.start(t)
		}
		progress()
		longest = max(longest, time.Since(began))
	}
	stop.Store(true)
	wg.Wait()
	require.NoError(t, db.Close())

	e, err = etcd.Open(t.Context(), client, etcd.Options{})
	require.NoError(t, err)
	db, rooms = openRooms(t, e)
	defer db.Close()
	there := map[string]int{}
	for i := range 64 {
		st, err := rooms.Load(t.Context(), fmt.Sprint("room ", i))
		require.NoError(t, err)
		for _, move := range st.Value.Moves {
			there[move]++
		}
	}
	var all outcomes
	for _, w := range writers {
		all.stored, all.refused, all.doubt = append(all.stored, w.stored...), append(all.refused, w.refused...), append(all.doubt, w.doubt...)
	}
	t.Logf("%d kills, %d acknowledged, %d refused, %d in doubt; at most %v until 200 writes after a kill", kills, len(all.stored), len(all.refused), len(all.doubt), longest)
	for _, move := range all.stored {
		require.Equal(t, 1, there[move], "%s was acknowledged", move)
	}
	for _, move := range all.refused {
		require.Zero(t, there[move], "%s was refused", move)
	}
	for move, n := range there {
		require.Equal(t, 1, n, "%s appears twice", move)
	}
	assert.Empty(t, all.doubt)
	assert.Equal(t, len(there), len(all.stored)+len(slices.DeleteFunc(all.doubt, func(move string) bool { return there[move] == 0 })))
}
