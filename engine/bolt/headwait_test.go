package bolt_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/record"
)

type purse struct{ Coins int }

type paid struct{}

func (paid) Apply(p *purse, _ savepoint.Meta) error { p.Coins++; return nil }

func openPurses(t *testing.T, path string, o savepoint.Options) *savepoint.Store[purse] {
	t.Helper()
	o.Logger = slog.New(slog.DiscardHandler)
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := savepoint.Register(db, savepoint.Kind[purse]{Name: "purse", Events: savepoint.Events[purse]{"paid": paid{}}})
	require.NoError(t, err)
	return s
}

// While the heads are compared, a server starts and stores moves in its games. Calls that need the
// result wait outside the committer, and fail if a head was lost.
func TestHeadComparison_MovesContinue(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("lost=", lost), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, path := t.Context(), filepath.Join(t.TempDir(), "test.db")
				s := openPurses(t, path, savepoint.Options{})
				for _, id := range []string{"ann", "bob", "cy", "dee", "eve"} {
					_, err := s.Append(ctx, id, paid{})
					require.NoError(t, err)
				}
				require.NoError(t, s.DB().Close())
				if lost {
					file, err := bbolt.Open(path, 0o600, nil)
					require.NoError(t, err)
					require.NoError(t, file.Update(func(tx *bbolt.Tx) error {
						return tx.Bucket([]byte("machines")).Delete([]byte(record.MachineKey("purse", "ann")))
					}))
					require.NoError(t, file.Close())
				}

				e, proceed, err := bolt.OpenComparing(path)
				require.NoError(t, err)
				s = openPurses(t, path, savepoint.Options{Engine: e})
				require.NoError(t, s.Purge(ctx, "eve"))
				calls := []func() error{
					func() error { _, err := s.Append(ctx, "new", paid{}); return err },
					func() error { _, err := s.Append(ctx, "eve", paid{}); return err },
					func() error { return s.Go(ctx, "queued", paid{}).Err() },
					func() error { _, err := s.Fork(ctx, "cy", savepoint.Latest(), "fork"); return err },
					func() error {
						for _, err := range s.List(ctx, savepoint.ListOptions{Limit: 1}) {
							return err
						}
						return nil
					},
				}
				if lost {
					calls = append(calls, func() error { _, err := s.Load(ctx, "ann"); return err })
				}
				results := make(chan error, len(calls))
				for _, call := range calls {
					go func() { results <- call() }()
				}
				synctest.Wait()
				for _, id := range []string{"bob", "cy", "dee"} {
					head, err := s.Append(ctx, id, paid{})
					require.NoError(t, err)
					require.EqualValues(t, 2, head.Seq)
				}
				require.Empty(t, results)

				proceed()
				for range calls {
					if lost {
						require.ErrorIs(t, <-results, savepoint.ErrCorrupt)
					} else {
						require.NoError(t, <-results)
					}
				}
			})
		})
	}
}
