package view_test

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/view"
)

// inMemory calls fn in a synctest bubble with a machine "g" that has one card. Leaked goroutines
// fail the test.
func inMemory(t *testing.T, kind savepoint.Kind[game], fn func(t *testing.T, games *savepoint.Store[game], tables *view.View[game, table])) {
	synctest.Test(t, func(t *testing.T) {
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		kind.Name, kind.Events = "game", savepoint.Events[game]{"drawn": drawn{}}
		games, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		draw(t, games, "ann", 1)
		fn(t, games, view.New(games, see))
		synctest.Wait()
		require.Zero(t, bridge.Of(db).Viewers(kind.Name), "nothing is left of those who have gone")
	})
}

func draw(t *testing.T, games *savepoint.Store[game], player string, card int) {
	t.Helper()
	_, err := games.Append(t.Context(), "g", drawn{player, card})
	require.NoError(t, err)
}

// watcher runs a Watch loop in its own goroutine.
type watcher struct {
	mu    sync.Mutex
	cards []int // from each state received
	err   error
	errs  int
}

func watch(ctx context.Context, tables *view.View[game, table], viewer string) *watcher {
	w := &watcher{}
	go func() {
		for seen, err := range tables.Watch(ctx, "g", viewer) {
			w.mu.Lock()
			if err != nil {
				w.err, w.errs = err, w.errs+1
			} else {
				w.cards = append(w.cards, seen.Value.Cards)
			}
			w.mu.Unlock()
		}
	}()
	return w
}

// has waits until all goroutines are idle, and checks what the watcher has received.
func (w *watcher) has(t *testing.T, cards []int, err error) {
	t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	require.Equal(t, cards, w.cards)
	require.ErrorIs(t, w.err, err)
	require.Equal(t, err != nil, w.errs == 1)
}

// TestWatch_Lives watches a machine from several loops through everything that can happen to it.
// Each loop receives the latest state or a single error, and a new Watch starts afresh.
func TestWatch_Lives(t *testing.T) {
	none := savepoint.Kind[game]{}
	for name, c := range map[string]struct {
		kind   savepoint.Kind[game]
		change func(ctx context.Context, games *savepoint.Store[game]) error
		cards  []int
		err    error
	}{
		"append": {none, func(ctx context.Context, games *savepoint.Store[game]) error {
			_, err := games.Append(ctx, "g", drawn{"bob", 2})
			return err
		}, []int{1, 2}, nil},
		"snapshot-only": {savepoint.Kind[game]{Strategy: savepoint.SnapshotOnly}, func(ctx context.Context, games *savepoint.Store[game]) error {
			_, err := games.Save(ctx, "g", game{Hands: map[string][]int{"bob": {1, 2, 3}}})
			return err
		}, []int{1, 3}, nil},
		"another machine": {none, func(ctx context.Context, games *savepoint.Store[game]) error {
			_, err := games.Append(ctx, "other", drawn{"bob", 2})
			return err
		}, []int{1}, nil},
		"undo": {none, func(ctx context.Context, games *savepoint.Store[game]) error {
			if _, err := games.Append(ctx, "g", drawn{"bob", 2}); err != nil {
				return err
			}
			synctest.Wait()
			_, err := games.Update(ctx, "g", func(m *savepoint.Machine[game]) error { return m.RevertTo(savepoint.AtSeq(1)) })
			return err
		}, []int{1, 2, 1}, nil},
		"delete": {none, func(ctx context.Context, games *savepoint.Store[game]) error {
			_, err := games.Delete(ctx, "g")
			return err
		}, []int{1}, savepoint.ErrDeleted},
		"purge": {none, func(ctx context.Context, games *savepoint.Store[game]) error { return games.Purge(ctx, "g") }, []int{1}, savepoint.ErrNotFound},
		"purge and a new one": {none, func(ctx context.Context, games *savepoint.Store[game]) error {
			if err := games.Purge(ctx, "g"); err != nil {
				return err
			}
			synctest.Wait()
			_, err := games.Append(ctx, "g", drawn{"bob", 2})
			return err
		}, []int{1}, savepoint.ErrNotFound},
		"recover": {none, func(ctx context.Context, games *savepoint.Store[game]) error {
			if _, err := games.Append(ctx, "g", drawn{"bob", 2}); err != nil {
				return err
			}
			synctest.Wait()
			_, err := games.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
			return err
		}, []int{1, 2, 1}, nil},
		"close": {none, func(_ context.Context, games *savepoint.Store[game]) error { return games.DB().Close() }, []int{1}, savepoint.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			inMemory(t, c.kind, func(t *testing.T, games *savepoint.Store[game], tables *view.View[game, table]) {
				ctx, cancel := context.WithCancel(t.Context())
				all := []*watcher{watch(ctx, tables, "ann"), watch(ctx, tables, "ann"), watch(ctx, tables, "bob"), watch(ctx, tables, "")}
				for _, w := range all {
					w.has(t, []int{1}, nil)
				}
				require.NoError(t, c.change(ctx, games))
				for _, w := range all {
					w.has(t, c.cards, c.err)
				}
				if c.err != nil {
					_, err := tables.Load(ctx, "g", "ann")
					again := watch(ctx, tables, "ann")
					if err == nil {
						again.has(t, []int{1}, nil)
					} else {
						again.has(t, nil, c.err)
					}
				}
				cancel()
				synctest.Wait()
			})
		})
	}
}

// TestWatch_ReaderLeaves repeatedly cancels the watcher that is reading on behalf of all, before
// the store responds. The last watcher still gets the state.
func TestWatch_ReaderLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newAwayEngine()
		db, err := savepoint.Open("slow", &savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
		require.NoError(t, err)
		defer db.Close()
		games, tables := register(t, db)
		draw(t, games, "ann", 1)
		all, leave := make([]*watcher, 4), make([]context.CancelCauseFunc, 4)
		for i := range all {
			var ctx context.Context
			ctx, leave[i] = context.WithCancelCause(context.WithValue(t.Context(), reader{}, i))
			all[i] = watch(ctx, tables, "ann")
			all[i].has(t, []int{1}, nil)
		}
		answer := make(chan struct{})
		e.slowAfter.Store(&answer)
		draw(t, games, "ann", 2)
		gone := errors.New("gone")
		left := map[int]bool{}
		for range len(all) - 1 {
			synctest.Wait()
			i := int(e.reader.Load())
			require.False(t, left[i], "another one reads")
			left[i] = true
			leave[i](gone)
			all[i].has(t, []int{1}, gone)
		}
		close(answer)
		for i, w := range all {
			if !left[i] {
				w.has(t, []int{1, 2}, nil)
			}
			leave[i](gone)
		}
		synctest.Wait()
	})
}

// reader is the context key for a watcher's number.
type reader struct{}

// TestWatch_Slow checks that a slow loop skips states but never the latest one, and that a loop
// that starts later immediately sees what was already acknowledged.
func TestWatch_Slow(t *testing.T) {
	inMemory(t, savepoint.Kind[game]{}, func(t *testing.T, games *savepoint.Store[game], tables *view.View[game, table]) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		quick := watch(ctx, tables, "bob")
		var slow []int
		go func() {
			for seen, err := range tables.Watch(ctx, "g", "ann") {
				if err == nil {
					slow = append(slow, seen.Value.Cards)
					time.Sleep(time.Minute)
				}
			}
		}()
		synctest.Wait()
		want := []int{1}
		for n := 2; n < 20; n++ {
			draw(t, games, "ann", n)
			for seen, err := range tables.Watch(ctx, "g", "ann") {
				require.NoError(t, err)
				require.Equal(t, n, seen.Value.Cards)
				break
			}
			synctest.Wait()
			want = append(want, n)
		}
		quick.has(t, want, nil)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		require.Equal(t, []int{1, 19}, slow)
	})
}

// TestWatch_InCallback checks that inside a callback, Watch yields the first value and then fails
// instead of waiting for a second.
func TestWatch_InCallback(t *testing.T) {
	inMemory(t, savepoint.Kind[game]{}, func(t *testing.T, games *savepoint.Store[game], tables *view.View[game, table]) {
		n := 0
		err := games.View(t.Context(), "g", func(*savepoint.State[game]) error {
			for _, err := range tables.Watch(t.Context(), "other", "ann") {
				n++
				require.ErrorIs(t, err, savepoint.ErrNotFound)
			}
			return nil
		})
		require.NoError(t, err)
		_, err = games.Append(t.Context(), "other", drawn{"ann", 1})
		require.NoError(t, err)
		err = games.View(t.Context(), "g", func(*savepoint.State[game]) error {
			for seen, err := range tables.Watch(t.Context(), "other", "ann") {
				if n++; err != nil {
					return err
				}
				require.Equal(t, 1, seen.Value.Cards)
			}
			return nil
		})
		require.ErrorIs(t, err, savepoint.ErrNested)
		require.Equal(t, 3, n)
		t.Log(err)
	})
}

// TestView_Panic checks that a panic in see reaches every call for that viewer, including Watch
// loops, and does not affect other viewers.
func TestView_Panic(t *testing.T) {
	inMemory(t, savepoint.Kind[game]{}, func(t *testing.T, games *savepoint.Store[game], _ *view.View[game, table]) {
		var runs atomic.Int32 // for ann
		tables := view.New(games, func(g *game, viewer string) table {
			switch viewer {
			case "eve":
				panic("who is eve?")
			case "ann":
				runs.Add(1)
			}
			return see(g, viewer)
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ann, tab := watch(ctx, tables, "ann"), watch(ctx, tables, "ann")
		synctest.Wait()
		assert.PanicsWithValue(t, "who is eve?", func() { _, _ = tables.Load(ctx, "g", "eve") })
		for range 2 {
			assert.PanicsWithValue(t, "who is eve?", func() {
				for range tables.Watch(ctx, "g", "eve") {
					t.Error("eve was shown something")
				}
			})
		}
		before := runs.Load()
		draw(t, games, "ann", 2)
		ann.has(t, []int{1, 2}, nil)
		tab.has(t, []int{1, 2}, nil)
		assert.Equal(t, before+2, runs.Load(), "once for each loop")
	})
}

// TestWatch_Unavailable checks that each watcher gets one error while the store is unreachable, and
// gets the state when it watches again afterwards.
func TestWatch_Unavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newAwayEngine()
		db, err := savepoint.Open("away", &savepoint.Options{Engine: e, Cache: savepoint.CacheOptions{Off: true}})
		require.NoError(t, err)
		defer db.Close()
		games, tables := register(t, db)
		draw(t, games, "ann", 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		all := []*watcher{watch(ctx, tables, "ann"), watch(ctx, tables, "bob")}
		for _, w := range all {
			w.has(t, []int{1}, nil)
		}
		e.away.Store(true)
		again := watch(ctx, tables, "ann")
		again.has(t, nil, savepoint.ErrUnavailable)
		e.away.Store(false)
		draw(t, games, "ann", 2)
		for _, w := range all {
			w.has(t, []int{1, 2}, nil)
		}
		slow := 0 // This watcher sleeps through the outage.
		go func() {
			for seen, err := range tables.Watch(ctx, "g", "eve") {
				if err != nil {
					assert.ErrorIs(t, err, context.Canceled)
					return
				}
				slow = seen.Value.Cards
				time.Sleep(time.Minute)
			}
		}()
		synctest.Wait()
		e.awayAfter.Store(true) // The outage starts after the next write.
		draw(t, games, "ann", 3)
		for _, w := range all {
			w.has(t, []int{1, 2}, savepoint.ErrUnavailable)
		}
		e.away.Store(false)
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		require.Equal(t, 3, slow)
		watch(ctx, tables, "ann").has(t, []int{3}, nil)
		cancel()
		synctest.Wait()
	})
}

// TestWatch_Stopped checks that when the database stops accepting writes, even the watchers of an
// intact machine get ErrStopped.
func TestWatch_Stopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newAwayEngine()
		db, err := savepoint.Open("away", &savepoint.Options{Engine: e})
		require.NoError(t, err)
		defer db.Close()
		games, tables := register(t, db)
		draw(t, games, "ann", 1)
		w := watch(t.Context(), tables, "ann")
		w.has(t, []int{1}, nil)
		e.broken.Store(true)
		_, err = games.Append(t.Context(), "other", drawn{"ann", 1})
		require.ErrorIs(t, err, savepoint.ErrInDoubt)
		w.has(t, []int{1}, savepoint.ErrStopped)
		watch(t.Context(), tables, "ann").has(t, []int{1}, savepoint.ErrStopped)
	})
}

// awayEngine fails reads while away is set, and writes while broken is set.
type awayEngine struct {
	*faulty.Engine
	away, awayAfter, broken atomic.Bool

	slow, slowAfter atomic.Pointer[chan struct{}] // Reads block until slow is closed. slowAfter replaces it after the next write.
	reader          atomic.Int64                  // the number of the watcher whose read is blocked
}

func newAwayEngine() *awayEngine {
	e := new(awayEngine)
	e.Engine = faulty.New(faulty.Fault{Load: e.load, Commit: e.commit})
	return e
}

func (e *awayEngine) load(c faulty.Load) (engine.Head, error) {
	if e.away.Load() {
		return engine.Head{}, engine.ErrUnavailable
	}
	if slow := e.slow.Load(); slow != nil {
		if i, ok := c.Ctx.Value(reader{}).(int); ok {
			e.reader.Store(int64(i))
		}
		select {
		case <-*slow:
		case <-c.Ctx.Done():
			return engine.Head{}, context.Cause(c.Ctx)
		}
	}
	return c.Run()
}

func (e *awayEngine) commit(c faulty.Commit) error {
	if e.broken.Load() {
		return errors.New("broken")
	}
	err := c.Run()
	if e.awayAfter.Swap(false) {
		e.away.Store(true)
	}
	e.slow.Store(e.slowAfter.Load())
	return err
}

// TestWatch_NextProgram watches a machine until the database is closed, then from a newer version
// of the application, and while that version migrates it.
func TestWatch_NextProgram(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	kind := savepoint.Kind[game]{Name: "game", Version: savepoint.V(1, 0, 0), Events: savepoint.Events[game]{"drawn": drawn{}}, Unrecorded: true}
	for version := 1; version < 3; version++ {
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		games, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		if version == 1 {
			draw(t, games, "ann", 1)
		}
		step := 0
		for seen, err := range view.New(games, see).Watch(t.Context(), "g", "ann") {
			switch step++; step {
			case 1:
				require.NoError(t, err)
				require.Equal(t, table{Mine: []int{1}, Cards: 1}, seen.Value)
				if version == 2 {
					_, err := games.Migrate(t.Context(), savepoint.MigrateOptions{})
					require.NoError(t, err)
					continue
				}
				require.NoError(t, db.Close())
			case 2:
				if version == 2 {
					require.NoError(t, err)
					require.Equal(t, table{Mine: []int{1}, Cards: 1}, seen.Value)
					require.NoError(t, db.Close())
					continue
				}
				require.ErrorIs(t, err, savepoint.ErrClosed)
			default:
				require.ErrorIs(t, err, savepoint.ErrClosed)
			}
		}
		require.Equal(t, version+1, step)
		kind.Version = savepoint.V(2, 0, 0)
		kind.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: kind.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
	}
}

// TestView_Watch_PurgedAndRecreated checks that a watcher sees a machine that was purged and
// created again, although the new one has the same seq as the old one.
func TestView_Watch_PurgedAndRecreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		games, tables := register(t, db)
		_, err = games.Append(ctx, "g", drawn{"ann", 1})
		require.NoError(t, err)

		var hands [][]int
		for seen, err := range tables.Watch(ctx, "g", "ann") {
			require.NoError(t, err)
			if hands = append(hands, seen.Value.Mine); len(hands) == 2 {
				break
			}
			require.NoError(t, games.Purge(ctx, "g"))
			_, err = games.Append(ctx, "g", drawn{"ann", 5})
			require.NoError(t, err)
		}
		assert.Equal(t, [][]int{{1}, {5}}, hands)
	})
}

// A redaction changes the state without adding a record. Maintenance that leaves the state alone
// sends nothing.
func TestWatch_Redact(t *testing.T) {
	inMemory(t, savepoint.Kind[game]{}, func(t *testing.T, games *savepoint.Store[game], tables *view.View[game, table]) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var hands [][]int
		go func() {
			for seen, err := range tables.Watch(ctx, "g", "ann") {
				if err == nil {
					hands = append(hands, seen.Value.Mine)
				}
			}
		}()
		synctest.Wait()
		require.NoError(t, games.RedactWith(ctx, "g", []uint64{1}, func(r *savepoint.Record[game]) error {
			r.Event = drawn{"ann", 9}
			return nil
		}, savepoint.RedactOptions[game]{State: func(g *game, _ savepoint.Meta) error {
			g.Hands["ann"][0] = 9
			return nil
		}}))
		synctest.Wait()
		_, err := games.Compact(ctx, "g", savepoint.Latest())
		require.NoError(t, err)
		synctest.Wait()
		assert.Equal(t, [][]int{{1}, {9}}, hands)
	})
}
