package read_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// A reader in another process is told at once of the records that a failed Unarchive has left out.
func TestUnarchive_AFailureHidesNoLossFromOthers(t *testing.T) {
	for name, o := range map[string]savepoint.Options{"shared": {Shared: true}, "follower": {ReadOnly: true}} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", restarts), func(t *testing.T) {
				dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
					data, a := memory.New(), &patchyArchive{Archive: dbtest.NewShelf(), failsAt: 4}
					s := dbtest.OpenKind(t, "", savepoint.Options{Engine: data, Archive: a, Shared: o.Shared}, ledger.Kind(0))
					ledger.Write(t, s, "g", 1, 1)
					o.Engine = faulty.WrapMemory(data.Share(), faulty.Fault{Feed: forgetTrimmed})
					db := dbtest.Open(t, "", &o)
					ctx, cancel := context.WithTimeout(ctx, time.Minute)
					defer cancel()
					next, stop := iter.Pull2(db.Feed(ctx, 0))
					defer stop()
					first, err, _ := next()
					require.NoError(t, err)

					ledger.Write(t, s, "g", 2, 9)
					for _, seq := range []uint64{4, 6} {
						dbtest.Must(t)(s.Compact(ctx, "g", savepoint.AtSeq(seq)))
					}
					_, err = s.Unarchive(ctx, "g")
					require.Error(t, err)
					if restarts {
						next, stop = iter.Pull2(db.Feed(ctx, first.Pos))
						defer stop()
					}
					_, err, _ = next()
					require.ErrorIs(t, err, savepoint.ErrCompacted)
				})
			})
		}
	}
}

// forgetTrimmed omits the markers of trimmed events, as an engine may once later ones are restored.
func forgetTrimmed(c faulty.Feed) (uint64, error) {
	yield := c.Yield
	c.Yield = func(r engine.Record) error {
		if errors.Is(r.Err, engine.ErrTrimmed) {
			return nil
		}
		return yield(r)
	}
	return c.Run()
}

// A reader that has caught up does not ask for the unfinished calls of Unarchive with each record.
func TestUnarchive_CostsACurrentReaderNothing(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		data := memory.New()
		s := dbtest.OpenKind(t, "", savepoint.Options{Engine: data}, ledger.Kind(0))
		e := faulty.WrapMemory(data.Share())
		next, stop := iter.Pull2(dbtest.Open(t, "", &savepoint.Options{Engine: e, ReadOnly: true}).Feed(ctx, 0))
		defer stop()
		notes := 0
		for i := 1; i <= 10; i++ {
			ledger.Write(t, s, "g", i, i)
			_, err, _ := next()
			require.NoError(t, err)
			if i == 1 {
				e.Inject(faulty.Fault{Before: func(c faulty.Call) error {
					if c.Method == "Note" {
						notes++
					}
					return nil
				}})
			}
		}
		require.Zero(t, notes)
	})
}
