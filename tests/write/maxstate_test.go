//go:build slow

package write_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// heap is a state that events make larger and smaller.
type heap struct{ Text string }

// piled truncates the text to Keep bytes and appends Text to it Times+1 times.
type piled struct {
	Keep, Times int
	Text        string
}

func (e piled) Apply(h *heap, _ savepoint.Meta) error {
	h.Text = h.Text[:min(e.Keep, len(h.Text))] + strings.Repeat(e.Text, e.Times+1)
	return nil
}

func heapKind(st savepoint.Strategy) savepoint.Kind[heap] {
	return savepoint.Kind[heap]{Name: "heap", Strategy: st, Events: savepoint.Events[heap]{"piled": piled{}}, Unrecorded: true}
}

// TestMaxState_Events writes random events that grow and shrink a state, singly and several per
// Update, under every strategy. An event is rejected if and only if the resulting state exceeds
// MaxState, and a rejection leaves the state unchanged.
func TestMaxState_Events(t *testing.T) {
	const limit = 1000
	size := func(text string) int {
		b, err := codec.Marshal(&heap{Text: text})
		require.NoError(t, err)
		return len(b)
	}
	for _, st := range dbtest.Strategies {
		t.Run(fmt.Sprint(st), func(t *testing.T) {
			seed := long.Seed(t)
			rng := rand.New(rand.NewPCG(seed, 0))
			ctx := t.Context()
			db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{MaxState: limit})
			s, err := savepoint.Register(db, heapKind(st))
			require.NoError(t, err)
			_, err = s.Append(ctx, "g", piled{})
			require.NoError(t, err)
			want, refused := heap{}, 0
			for i := range 400 {
				next, fits := want, true
				var events []piled
				for range 1 + rng.IntN(3) {
					e := piled{Keep: limit, Text: strings.Repeat("x", rng.IntN(150))}
					if rng.IntN(8) == 0 {
						e.Keep = rng.IntN(limit)
					}
					require.NoError(t, e.Apply(&next, savepoint.Meta{}))
					events, fits = append(events, e), fits && size(next.Text) <= limit
				}
				if len(events) == 1 && i%2 == 0 {
					_, err = s.Append(ctx, "g", events[0])
				} else {
					_, err = s.Update(ctx, "g", func(m *savepoint.Machine[heap]) error {
						for _, e := range events {
							if err := m.Append(e); err != nil {
								return err
							}
						}
						return nil
					})
				}
				if fits {
					require.NoError(t, err, "write %d", i)
					want = next
				} else {
					dbtest.AssertError(t, err, savepoint.ErrTooLarge, `"g"`, "MaxState 1000")
					refused++
				}
				got, err := s.Load(ctx, "g")
				require.NoError(t, err)
				require.Equal(t, want, got.Value)
			}
			assert.Greater(t, refused, 10)
		})
	}
}

// TestMaxState_Passed writes small events that grow a state so much that it exceeds MaxState
// unnoticed, under the strategies that keep events. Events must be rejected by the 64th record at
// the latest. The machine can still be snapshotted, closed, reopened, shrunk and deleted.
func TestMaxState_Passed(t *testing.T) {
	t.Parallel()
	for _, st := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced} {
		for name, mend := range map[string]func(s *savepoint.Store[heap]) error{
			"smaller event": func(s *savepoint.Store[heap]) error { _, err := s.Append(t.Context(), "g", piled{}); return err },
			"save": func(s *savepoint.Store[heap]) error {
				_, err := s.Save(t.Context(), "g", heap{Text: "new"})
				return err
			},
			"delete": func(s *savepoint.Store[heap]) error { _, err := s.Delete(t.Context(), "g"); return err },
		} {
			t.Run(fmt.Sprint(st, " ", name), func(t *testing.T) {
				long.Sample(t, st == savepoint.Hybrid)
				ctx, path, o := t.Context(), dbtest.Engines["file"](t), &savepoint.Options{MaxState: 20_000}
				db := dbtest.Open(t, path, o)
				k := heapKind(st)
				k.Snapshot = savepoint.SnapshotPolicy{Events: 1000, Every: time.Hour}
				s, err := savepoint.Register(db, k)
				require.NoError(t, err)
				_, err = s.Append(ctx, "g", piled{Text: "x", Times: 30_000})
				require.NoError(t, err, "its bytes do not tell")
				var n int
				for n = 1; err == nil && n <= 64; n++ {
					_, err = s.Append(ctx, "g", piled{Keep: 1 << 20, Text: "y"})
				}
				dbtest.AssertError(t, err, savepoint.ErrTooLarge, "MaxState 20000")
				before, err := s.Load(ctx, "g")
				require.NoError(t, err)
				require.Greater(t, len(before.Value.Text), 30_000)
				_, err = s.Snapshot(ctx, "g")
				require.NoError(t, err)
				require.NoError(t, db.Close())

				s, err = savepoint.Register(dbtest.Open(t, path, o), k)
				require.NoError(t, err)
				again, err := s.Load(ctx, "g")
				require.NoError(t, err)
				require.Equal(t, before.Value, again.Value)
				require.NoError(t, mend(s))
				_, err = s.Append(ctx, "g", piled{Keep: 10, Text: "goes on"})
				require.NoError(t, err)
			})
		}
	}
}
