//go:build slow

//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"net"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/keep/keeptest"
)

func TestOnce_IsDoneForASaveThatItMakes(t *testing.T) {
	type game struct {
		paid  sync.Once
		chips int
	}
	s, g := inMemory(t, keep.Kind[game]{}), new(game)
	finish := func(g *game) {
		g.paid.Do(func() {
			g.chips += 100
			save(t, s, "g", g)
		})
	}
	finish(g)
	g = load(t, s, "g")
	finish(g)
	assert.Equal(t, 100, g.chips)
}

func TestOnce_RevertSeparatesWhatWasSeparate(t *testing.T) {
	type game struct{ a, b *sync.Once }
	s, g := inMemory(t, keep.Kind[game]{}), &game{new(sync.Once), new(sync.Once)}
	g.a.Do(func() {})
	save(t, s, "g", g)
	g.a = g.b
	must(s.Reload(t.Context(), "g", g))
	g.a.Do(func() { t.Error("a has run again") })
	assert.NotSame(t, g.a, g.b)
}

func TestLocks_ByConnectionAreSkipped(t *testing.T) {
	type viewer struct{ out *tabwriter.Writer }
	type player struct{ name string }
	type game struct {
		byConn   map[net.Conn]*sync.Mutex
		byTCP    map[*net.TCPConn]*sync.Mutex
		byChan   []map[chan int]*sync.Once
		byViewer map[*viewer]*sync.Mutex
		byAny    map[any]*sync.Mutex
		byPlayer map[*player]*sync.Once
	}
	mu, conn := new(sync.Mutex), new(net.TCPConn)
	got := roundTrip(t, keep.Kind[game]{}, &game{
		map[net.Conn]*sync.Mutex{conn: mu}, map[*net.TCPConn]*sync.Mutex{conn: mu}, []map[chan int]*sync.Once{{make(chan int): nil}},
		map[*viewer]*sync.Mutex{{new(tabwriter.Writer)}: mu}, map[any]*sync.Mutex{conn: mu}, map[*player]*sync.Once{{"ann"}: new(sync.Once)},
	})
	assert.Zero(t, len(got.byConn)+len(got.byTCP)+len(got.byChan)+len(got.byViewer)+len(got.byAny))
	assert.Len(t, got.byPlayer, 1)
}

func TestLocks_InASyncMap(t *testing.T) {
	type game struct{ locks sync.Map }
	g := new(game)
	g.locks.Store("ann", new(sync.Mutex))
	mu, _ := roundTrip(t, keep.Kind[game]{}, g).locks.Load("ann")
	assert.IsType(t, new(sync.Mutex), mu)
}

func TestLocks_ThatAreNewerThanTheSaveStayLockedInReload(t *testing.T) {
	type game struct {
		cells  []sync.Mutex
		lazy   []*sync.Mutex
		byName map[string]*sync.Mutex
	}
	s := inMemory(t, keep.Kind[game]{})
	g := &game{make([]sync.Mutex, 2), make([]*sync.Mutex, 2), map[string]*sync.Mutex{"ann": {}}}
	save(t, s, "g", g)
	g.cells, g.lazy[0], g.byName["bob"] = make([]sync.Mutex, 3), new(sync.Mutex), new(sync.Mutex)
	delete(g.byName, "ann")
	held := func() []*sync.Mutex { return []*sync.Mutex{&g.cells[0], g.lazy[0], g.byName["bob"]} }
	for _, mu := range held() {
		mu.Lock()
	}
	must(s.Reload(t.Context(), "g", g))
	for i, mu := range held() {
		assert.True(t, mu != nil && !mu.TryLock(), i)
	}
	assert.Len(t, g.cells, 2)
	assert.NotNil(t, g.byName["ann"])
}

// A goroutine reads the pointer to a lock before it has the lock. This test needs the race detector.
func TestLocks_AreUsedDuringSaveAndReload(t *testing.T) {
	type game struct {
		mu, server *sync.Mutex
		cells      []sync.Mutex
		byName     map[string]*sync.Mutex
		wake       *sync.Cond
		turns      []sync.Cond
		read       sync.Locker
	}
	hub := new(lockedHub)
	s := inMemory(t, keep.Kind[game]{External: map[string]any{"hub": hub}})
	g := &game{new(sync.Mutex), &hub.mu, make([]sync.Mutex, 1), map[string]*sync.Mutex{"ann": {}}, sync.NewCond(&hub.mu), make([]sync.Cond, 1), &hub.mu}
	var wg sync.WaitGroup
	wg.Go(func() {
		g.turns[0].Signal()
		for _, l := range []sync.Locker{g.mu, g.server, &g.cells[0], g.byName["ann"], g.wake.L, g.read} {
			assert.NotNil(t, l)
		}
	})
	save(t, s, "g", g)
	must(s.Reload(t.Context(), "g", g))
	wg.Wait()
	require.Same(t, &hub.mu, g.server)
}

func TestLocks_ThatALoadAllocatesAreNoDifference(t *testing.T) {
	type game struct {
		mu     *sync.Mutex
		once   *sync.Once
		byName map[string]*sync.Mutex
	}
	keeptest.Restarts(t, keep.Kind[game]{Name: "g"}, func() *game { return new(game) }, func(*game, int) bool { return false })
}

func TestLocks_ConcurrentSaves(t *testing.T) {
	hub := new(lockedHub)
	s, r := inMemory(t, keep.Kind[lockedRoom]{External: map[string]any{"hub": hub}}), newLockedRoom(hub)
	save(t, s, "g", r)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			r.rw.RLock()
			defer r.rw.RUnlock()
			assert.EqualValues(t, 1, must(s.Save(t.Context(), "g", r)).Seq)
		})
	}
	wg.Wait()
	require.NoError(t, s.Redact(t.Context(), "g", func(r *lockedRoom, _ *savepoint.Meta) error { r.turn = 7; return nil }))
	assertSharedLocks(t, load(t, s, "g"), hub)
}
