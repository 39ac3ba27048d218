package write_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/hoard"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStore_Keys retries writes with their keys. Each write happens once and returns its first
// result, and a different write with the same key is rejected.
func TestStore_Keys(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		ctx := t.Context()
		s := table.Register(t, db)
		h1, err := s.Append(ctx, "g-1", table.Deal(), savepoint.Key("k1"), savepoint.IfSeq(0))
		require.NoError(t, err)
		start2, err := s.Append(ctx, "g-1", table.Plays[0], savepoint.Key("k2"))
		require.NoError(t, err)
		again, err := s.Append(ctx, "g-1", table.Deal(), savepoint.Key("k1"), savepoint.IfSeq(0))
		require.NoError(t, err, "the key is looked up before IfSeq and Check")
		h1.Repeated = true
		assert.Equal(t, h1, again)
		again, err = s.Append(ctx, "g-1", table.Plays[0], savepoint.Key("k2"))
		require.NoError(t, err)
		assert.Equal(t, start2.Seq, again.Seq)
		_, err = s.Append(ctx, "g-1", table.Plays[1], savepoint.Key("k2"))
		require.ErrorIs(t, err, savepoint.ErrKeyReused)
		ran := 0
		for range 2 {
			_, err = s.Update(ctx, "g-1", func(m *savepoint.Machine[table.State]) error {
				ran++
				return m.Append(table.Plays[1], table.Plays[2])
			}, savepoint.Key("k3"))
			require.NoError(t, err)
		}
		assert.Equal(t, 1, ran)
		assert.EqualValues(t, 4, dbtest.Load(t, s, "g-1").Seq)
	})
}

// TestStore_Keys_OfOneLife randomly appends, deletes, recovers and reopens, using a small set of
// keys, and compares the results with a model. A key is valid until the machine is deleted, the key
// of a deletion is valid forever, and the Head indicates which results are repeats.
func TestStore_Keys_OfOneLife(t *testing.T) {
	for _, strategy := range dbtest.Strategies {
		t.Run(strategy.String(), func(t *testing.T) {
			long.Sample(t, strategy == savepoint.Hybrid || strategy == savepoint.SnapshotOnly)
			seed := long.Seed(t)
			r := rand.New(rand.NewPCG(seed, 0))
			at, ctx := dbtest.Somewhere(t), t.Context()
			k := tally.Kind("tally", strategy, savepoint.SnapshotPolicy{Events: 3, Every: -1})
			seq, deleted := uint64(0), false
			life, past, deletions := map[string]uint64{}, map[string]uint64{}, map[string]uint64{} // the seq of the write that used each key
			for range 40 {
				dbtest.Use(t, at, k, func(s *savepoint.Store[tally.State]) {
					for range 1 + r.IntN(8) {
						name := fmt.Sprint("k", r.IntN(6))
						switch n := r.IntN(10); {
						case n < 7:
							h, err := s.Append(ctx, "a", tally.Added{N: int64(name[1])}, savepoint.Key(name))
							require.NoError(t, err, "seed %d", seed)
							first, repeated := life[name]
							if !repeated {
								if seq++; deleted { // plus a record that restarts from New
									seq++
								}
								first, life[name], deleted = seq, seq, false
							}
							require.Equal(t, repeated, h.Repeated, "seed %d: %s at %d", seed, name, seq)
							require.Equal(t, first, h.Seq, "seed %d", seed)
						case n < 9:
							name = "delete " + name
							h, err := s.Delete(ctx, "a", savepoint.Key(name))
							first, repeated := deletions[name]
							if !repeated && (seq == 0 || deleted) {
								require.ErrorIs(t, err, savepoint.ErrNotFound, "seed %d", seed)
								continue
							}
							require.NoError(t, err, "seed %d", seed)
							if !repeated {
								seq++
								first, deletions[name], deleted, life, past = seq, seq, true, map[string]uint64{}, life
							}
							require.Equal(t, repeated, h.Repeated, "seed %d", seed)
							require.Equal(t, first, h.Seq, "seed %d", seed)
						case deleted:
							_, err := s.Recover(ctx, "a", savepoint.RecoverOptions{To: savepoint.AtSeq(seq - 1)})
							require.NoError(t, err, "seed %d", seed)
							seq++
							deleted, life = false, past
						}
					}
				})
			}
		})
	}
}

// TestStore_Keys_LateRetryAfterDelete retries a write from before the deletion. With MustExist, it
// does not recreate the machine.
func TestStore_Keys_LateRetryAfterDelete(t *testing.T) {
	dbtest.OnEach(t, func(t *testing.T, db *savepoint.DB) {
		s, ctx := table.Register(t, db), t.Context()
		_, err := s.Append(ctx, "g", &table.Noted{Text: "x"}, savepoint.Key("k"))
		require.NoError(t, err)
		_, err = s.Delete(ctx, "g")
		require.NoError(t, err)
		_, err = s.Append(ctx, "g", &table.Noted{Text: "x"}, savepoint.Key("k"), savepoint.MustExist())
		require.ErrorIs(t, err, savepoint.ErrDeleted)
		h, err := s.Append(ctx, "g", &table.Noted{Text: "x"}, savepoint.Key("k"))
		require.NoError(t, err)
		assert.False(t, h.Repeated)
		assert.Equal(t, "x by ", dbtest.Load(t, s, "g").Value.Note)
	})
}

// A write that repeats the key of a DB.Update gets the head of its own machine.
func TestKey_RepeatedAfterUpdateOfSeveral(t *testing.T) {
	ctx, s := t.Context(), dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{}, hoard.Kind())
	require.NoError(t, s.DB().Update(ctx, func(tx *savepoint.Tx) error {
		in := dbtest.Succeeds[*savepoint.Machine[hoard.State]](t)
		require.NoError(t, in(s.In(tx, "a")).Append(hoard.Dug{N: 1}))
		return in(s.In(tx, "b")).Append(hoard.Dug{N: 1}, hoard.Dug{N: hoard.Full})
	}, savepoint.Key("k")))
	for _, id := range []string{"a", "b"} {
		want := dbtest.Load(t, s, id).Head
		want.Repeated = true
		got, err := s.Update(ctx, id, func(*savepoint.Machine[hoard.State]) error { return nil }, savepoint.Key("k"))
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}
