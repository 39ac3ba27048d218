//go:build slow

package operations_test

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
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
	bridge.Of(db).SetLargeKind(2)
	s, err := savepoint.Register(db, savepoint.Kind[purse]{Name: "purse", Events: savepoint.Events[purse]{"paid": paid{}}, Unrecorded: true,
		Phase: func(p *purse) string { return []string{"open", "full"}[p.Coins/fullPurse] }, Final: []string{"full"}})
	require.NoError(t, err)
	return s
}

const fullPurse = 3

// loseHead removes the head of a purse from a closed file, as a lost write would.
func loseHead(t *testing.T, path, id string) {
	t.Helper()
	file, err := bbolt.Open(path, 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, file.Update(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("machines")).Delete([]byte(record.MachineKey("purse", id)))
	}))
	require.NoError(t, file.Close())
}

// pursesInPlay returns a closed file with the open purses "ann" and "bob", and enough full ones for
// the set of machines in play to be stored.
func pursesInPlay(t *testing.T) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "test.db")
	s := openPurses(t, path, savepoint.Options{})
	for id, coins := range map[string]int{"ann": 1, "bob": 1, "cy": fullPurse, "dee": fullPurse} {
		for range coins {
			_, err := s.Append(t.Context(), id, paid{})
			require.NoError(t, err)
		}
	}
	require.NoError(t, s.DB().Close())
	return path
}

// comparing opens a file, and holds the comparison of its heads until proceed is called.
func comparing(t *testing.T, path string) (s *savepoint.Store[purse], proceed func()) {
	t.Helper()
	e, proceed, err := boltbridge.OpenComparing(path)
	require.NoError(t, err)
	return openPurses(t, path, savepoint.Options{Engine: e}), proceed
}

func openIDs(t *testing.T, s *savepoint.Store[purse]) (ids []string, err error) {
	for h, err := range s.List(t.Context(), savepoint.ListOptions{Phase: "open"}) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, h.ID)
	}
	return ids, nil
}

// A lobby that uses the stored set of machines in play does not wait for the comparison, unless a
// member of the set has lost its head.
func TestHeadComparison_Lobby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := pursesInPlay(t)
		s, _ := comparing(t, path)
		ids, err := openIDs(t, s)
		require.NoError(t, err)
		require.Equal(t, []string{"ann", "bob"}, ids)
		require.NoError(t, s.DB().Close())

		loseHead(t, path, "ann")
		s, proceed := comparing(t, path)
		result := make(chan error, 1)
		go func() { _, err := openIDs(t, s); result <- err }()
		synctest.Wait()
		require.Empty(t, result)
		proceed()
		require.ErrorIs(t, <-result, savepoint.ErrCorrupt)
	})
}

// These operations do not wait for the comparison. They do wait for running calls, and so for a
// creation, but a move does not wait behind them.
func TestHeadComparison_Operations(t *testing.T) {
	for name, operation := range map[string]func(t *testing.T, db *savepoint.DB) error{
		"backup": func(t *testing.T, db *savepoint.DB) error {
			_, err := db.BackupFile(t.Context(), filepath.Join(t.TempDir(), "copy.db"))
			return err
		},
		"pause": func(t *testing.T, db *savepoint.DB) error { return db.Pause(t.Context(), func() error { return nil }) },
		"flush": func(t *testing.T, db *savepoint.DB) error { return db.Flush(t.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, proceed := comparing(t, pursesInPlay(t))
				require.NoError(t, operation(t, s.DB()))

				results := make(chan error, 2)
				go func() { _, err := s.Append(t.Context(), "new", paid{}); results <- err }()
				synctest.Wait()
				go func() { results <- operation(t, s.DB()) }()
				synctest.Wait()
				_, err := s.Append(t.Context(), "ann", paid{})
				require.NoError(t, err)
				proceed()
				require.NoError(t, <-results)
				require.NoError(t, <-results)
			})
		})
	}
}

// A comparison that finds a loss during a Pause gives its result to the calls that wait for it.
func TestHeadComparison_LossDuringPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := pursesInPlay(t)
		loseHead(t, path, "ann")
		s, proceed := comparing(t, path)
		require.ErrorIs(t, s.DB().Pause(t.Context(), func() error {
			loaded := make(chan error, 1)
			go func() { _, err := s.Load(t.Context(), "ann"); loaded <- err }()
			proceed()
			return <-loaded
		}), savepoint.ErrCorrupt)
		synctest.Wait()
		_, err := s.Append(t.Context(), "bob", paid{})
		require.ErrorIs(t, err, savepoint.ErrStopped)
	})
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
					loseHead(t, path, "ann")
				}

				s, proceed := comparing(t, path)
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

// Register compares a new program with samples of the games, for which it need not know them all.
func TestHeadComparison_NewProgram(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		synctest.Test(t, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "test.db")
			k := tally.Kind("tally", strategy, savepoint.SnapshotPolicy{})
			s := dbtest.OpenKind(t, path, savepoint.Options{}, k)
			tally.Add(t, s, "a", 1)
			tally.Add(t, s, "b", 1)
			other, err := savepoint.Register(s.DB(), tally.Kind("other", savepoint.Hybrid, savepoint.SnapshotPolicy{}))
			require.NoError(t, err)
			for range 5000 { // The latest records do not lead to the games.
				other.Go(t.Context(), "long", tally.Added{N: 1})
			}
			require.NoError(t, s.DB().Close())

			e, _, err := boltbridge.OpenComparing(path)
			require.NoError(t, err)
			phase, sampled := k.Phase, false
			k.Phase = func(s *tally.State) string { sampled = true; return phase(s) }
			s = dbtest.OpenKind(t, path, savepoint.Options{Engine: e}, k)
			require.True(t, sampled)
			tally.Add(t, s, "a", 1)
		})
	}
}

// A process vouches only for heads that it has compared, and only for the file as it has left it.
func TestHeadComparison_Vouching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := pursesInPlay(t)
		closeAndVouch := func(s *savepoint.Store[purse]) string {
			require.NoError(t, s.DB().Close())
			return bridge.Of(s.DB()).ComparedHeads()
		}
		s, _ := comparing(t, path)
		require.Empty(t, closeAndVouch(s))
		sum := closeAndVouch(openPurses(t, path, savepoint.Options{}))

		for _, waits := range []bool{false, true} { // The first round changes the heads.
			e, proceed, err := boltbridge.OpenComparing(path)
			require.NoError(t, err)
			boltbridge.FileOf(e).TrustHeads(sum)
			s := openPurses(t, path, savepoint.Options{Engine: e})
			created := make(chan error, 1)
			go func() { _, err := s.Append(t.Context(), fmt.Sprint(waits), paid{}); created <- err }()
			synctest.Wait()
			require.Equal(t, waits, len(created) == 0)
			proceed()
			require.NoError(t, <-created)
			require.NoError(t, s.DB().Close())
		}
	})
}
