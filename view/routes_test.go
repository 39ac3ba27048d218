//go:build slow

package view_test

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/view"
)

// unhurried returns options under which SnapshotOnly keeps writes made with Go in memory for an
// hour.
func unhurried(strategy savepoint.Strategy) savepoint.Options {
	return savepoint.Options{Strategy: strategy, Snapshot: savepoint.SnapshotPolicy{Every: time.Hour}}
}

func TestWatch_Go(t *testing.T) {
	for _, strategy := range strategies {
		synctest.Test(t, func(t *testing.T) {
			games, _ := open(t, unhurried(strategy))
			w := watch(t.Context(), view.New(games, see), "ann")
			w.has(t, []int{1}, nil)
			games.Go(t.Context(), "g", drawn{"ann", 2})
			w.has(t, []int{1, 2}, nil)
			games.GoUpdate(t.Context(), "g", func(m *savepoint.Machine[game]) error { return m.Append(drawn{"ann", 3}) })
			w.has(t, []int{1, 2, 3}, nil)
		})
	}
}

// Only a machine that is being watched is stored before the snapshot interval is over.
func TestWatch_GoUnwatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, faults := unhurried(savepoint.SnapshotOnly), savepointtest.NewFaults(nil)
		o.Engine = faults
		games, _ := open(t, o)
		ctx, cancel := context.WithCancel(t.Context())
		watch(ctx, view.New(games, see), "ann").has(t, []int{1}, nil)
		before := faults.Commits()
		games.Go(t.Context(), "other", drawn{"ann", 2})
		synctest.Wait()
		cancel()
		synctest.Wait()
		games.Go(t.Context(), "g", drawn{"ann", 2})
		synctest.Wait()
		assert.Equal(t, before, faults.Commits())
	})
}

// A write that is rolled back is never shown and does not end a watch, even if the watcher reads
// while it is queued.
func TestWatch_FailedWrite(t *testing.T) {
	writes := map[string]func(context.Context, *savepoint.Store[game]) error{
		"Go": func(ctx context.Context, games *savepoint.Store[game]) error {
			_, err := games.Go(ctx, "g", drawn{"ann", 2}).Wait(ctx)
			return err
		},
		"Delete": func(ctx context.Context, games *savepoint.Store[game]) error {
			_, err := games.Delete(ctx, "g")
			return err
		},
	}
	for name, write := range writes {
		for _, strategy := range strategies {
			for _, fault := range []savepointtest.Fault{savepointtest.FailOnce(1), savepointtest.DiskFull(1, 1)} {
				t.Run(fmt.Sprint(name, "/", strategy), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						o, faults := unhurried(strategy), savepointtest.NewFaults(nil)
						o.Engine = faults
						games, _ := open(t, o)
						tables := view.New(games, see)
						early := watch(t.Context(), tables, "ann")
						early.has(t, []int{1}, nil)
						fault.Delay = time.Second
						faults.Inject(fault)
						go func() { assert.ErrorIs(t, write(t.Context(), games), fault.Err) }()
						synctest.Wait()
						late := watch(t.Context(), tables, "bob")
						time.Sleep(time.Minute)
						early.has(t, []int{1}, nil)
						late.has(t, []int{1}, nil)
						draw(t, games, "ann", 3)
						early.has(t, []int{1, 2}, nil)
						late.has(t, []int{1, 2}, nil)
					})
				})
			}
		}
	}
}

// added adds to a total, by a factor that a test changes to simulate a bug in Apply.
type added struct{ N int }

var factor = 1

func (e added) Apply(total *int, _ savepoint.Meta) error { *total += factor * e.N; return nil }

// After each kind of maintenance, watchers show what Load returns, in this process and in another
// one on the same store.
func TestWatch_Maintenance(t *testing.T) {
	type store = *savepoint.Store[int]
	for name, c := range map[string]struct {
		do   func(context.Context, store) (any, error)
		want string
	}{
		"Rebuild": {func(ctx context.Context, s store) (any, error) {
			factor = 10
			return s.Rebuild(ctx, "g", savepoint.RebuildOptions{})
		}, "data: 30"},
		"Recover": {func(ctx context.Context, s store) (any, error) {
			return s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
		}, "data: 0"},
		"Redact": {func(ctx context.Context, s store) (any, error) {
			return nil, s.Redact(ctx, "g", []uint64{2}, func(r *savepoint.Record[int]) error { r.Event = added{7}; return nil })
		}, "data: 7"},
		"Purge": {func(ctx context.Context, s store) (any, error) { return nil, s.Purge(ctx, "g") }, "event: gone"},
		"Unarchive": {func(ctx context.Context, s store) (any, error) {
			if _, err := s.Compact(ctx, "g", savepoint.Latest()); err != nil {
				return nil, err
			}
			if _, err := s.Unarchive(ctx, "g"); err != nil {
				return nil, err
			}
			return s.Append(ctx, "g", added{1})
		}, "data: 4"},
		"DB.Update": {func(ctx context.Context, s store) (any, error) {
			return nil, s.DB().Update(ctx, func(tx *savepoint.Tx) error {
				m, err := s.In(tx, "g")
				if err != nil {
					return err
				}
				return m.Append(added{2})
			})
		}, "data: 5"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "archive")
			synctest.Test(t, func(t *testing.T) {
				defer func() { factor = 1 }()
				var stores []store
				e := memory.New()
				for _, e := range []*memory.Engine{e, e.Share()} {
					games, _ := open(t, savepoint.Options{Engine: e, Shared: true, Archive: archive.Dir(dir)})
					s, err := savepoint.Register(games.DB(), savepoint.Kind[int]{Name: "total", Events: savepoint.Events[int]{"added": added{}}, Unrecorded: true})
					require.NoError(t, err)
					_, err = s.Append(t.Context(), "g", added{3 * len(stores)})
					require.NoError(t, err)
					stores = append(stores, s)
				}
				var clients []*client
				for _, s := range stores {
					clients = append(clients, connect(t, view.New(s, func(total *int, _ string) int { return *total }), "", 0))
				}
				_, err := c.do(t.Context(), stores[0])
				require.NoError(t, err)
				time.Sleep(2 * time.Second)
				for _, client := range clients {
					got := client.received()
					require.Len(t, got, 2)
					assert.Equal(t, "0s data: 3", got[0])
					assert.Contains(t, got[1], c.want)
				}
			})
		})
	}
}

// A watcher follows a migration that is rolled back, and a record that is imported.
func TestWatch_RollbackAndImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		defer db.Close()
		v1, v2 := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
		games, err := savepoint.Register(db, savepoint.Kind[game]{Name: "game", Version: v2, Events: savepoint.Events[game]{"drawn": drawn{}}, Unrecorded: true,
			Migrations: []savepoint.Migration{{
				From: v1, To: v2,
				Up:   func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil },
				Down: func(savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{}, nil },
			}}})
		require.NoError(t, err)
		draw(t, games, "ann", 1)
		w := watch(t.Context(), view.New(games, see), "ann")
		w.has(t, []int{1}, nil)

		var next exchange.Record
		require.NoError(t, bridge.Of(db).Records(t.Context(), "game", "g", 1, 1, func(seq uint64, e *record.Envelope) bool {
			next.After, next.Seq = seq, seq+1
			next.Name, next.Time, next.Origin, next.Payload = e.Name, e.Time, e.Origin, bytes.Clone(e.Payload)
			return false
		}))
		_, err = bridge.Of(db).Put(t.Context(), "game", "g", &next)
		require.NoError(t, err)
		w.has(t, []int{1, 2}, nil)

		_, err = games.Migrate(t.Context(), savepoint.MigrateOptions{To: v1})
		require.NoError(t, err)
		w.has(t, []int{1, 2, 2}, nil) // The newer release still reads what Down has dropped.
	})
}
