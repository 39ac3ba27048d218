package write_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// A diary is a state whose Apply keeps a package-level slice, and whose Phase changes it.
type diary struct {
	Lines  []string
	Phases int
}

var firstLines = []string{"first"}

type wrote struct{ Line string }

func (e wrote) Apply(d *diary, _ savepoint.Meta) error {
	switch {
	case e.Line == "reset":
		d.Lines = firstLines
	case e.Line == "edit":
		d.Lines[0] = "edited"
	default:
		d.Lines = append(d.Lines, e.Line)
	}
	return nil
}

func openDiaries(t *testing.T, cache savepoint.CacheOptions) *savepoint.Store[diary] {
	return dbtest.OpenKind(t, savepoint.Memory, savepoint.Options{Cache: cache}, savepoint.Kind[diary]{
		Name:   "diary",
		Events: savepoint.Events[diary]{"wrote": wrote{}},
		Phase: func(d *diary) string {
			d.Phases++
			return fmt.Sprint("page ", len(d.Lines)/3)
		},
	})
}

// longPause is longer than a machine stays awake.
const longPause = 2 * time.Second

func TestRest_KeepsOnlyBytes(t *testing.T) {
	for name, c := range map[string]struct {
		line  int
		ttl   time.Duration
		rests bool
	}{
		"small state":  {line: 15 << 10, rests: true},
		"large state":  {line: 17 << 10},
		"negative TTL": {line: 1, ttl: -1},
	} {
		t.Run(name, func(t *testing.T) {
			dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
				s := openDiaries(t, savepoint.CacheOptions{TTL: c.ttl})
				live := func() bool { return dbtest.CacheStats(s.DB()).Live > 0 }
				dbtest.Must(t)(s.Append(ctx, "a", wrote{strings.Repeat("x", c.line)}))
				for range 10 { // A game that is in use stays live.
					time.Sleep(900 * time.Millisecond)
					require.True(t, live())
					dbtest.Load(t, s, "a")
				}
				for range 3 {
					time.Sleep(longPause)
					assert.Equal(t, !c.rests, live())
					dbtest.Must(t)(s.Append(ctx, "a", wrote{}))
					dbtest.Load(t, s, "a")
					assert.Equal(t, !c.rests, live(), "after a move and its read")
				}
				dbtest.Load(t, s, "a")
				assert.True(t, live(), "after a further use")
				assert.Zero(t, dbtest.CacheStats(s.DB()).Misses)
			})
		})
	}
}

func TestRest_ChangesNoState(t *testing.T) {
	for _, pause := range []time.Duration{0, longPause} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			s := openDiaries(t, savepoint.CacheOptions{})
			for _, line := range []string{"a", "reset", "edit", "b", "reset", "edit", "c"} {
				if line != "edit" {
					time.Sleep(pause)
				}
				dbtest.Must(t)(s.Append(ctx, "a", wrote{line}))
			}
			for i := range 4 {
				time.Sleep(pause)
				if i >= 2 { // The read that follows a move must not take a state that a callback has had.
					dbtest.Must(t)(s.Append(ctx, "a", wrote{"edit"}))
				}
				if i%2 == 1 {
					require.NoError(t, s.View(ctx, "a", func(st *savepoint.State[diary]) error {
						st.Value.Phases++
						return nil
					}))
				}
				for range 4 {
					got := dbtest.Load(t, s, "a")
					require.Equal(t, diary{Lines: []string{"edited", "c"}}, got.Value)
					got.Value.Lines[0] = "the caller's own"
				}
			}
			assert.Equal(t, []string{"first"}, firstLines)
		})
	}
}

func TestRest_KeepsKeys(t *testing.T) {
	for _, moves := range []int{1, 2, 30, 255, 256, 257, 300} {
		dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
			s := openDiaries(t, savepoint.CacheOptions{TTL: time.Minute})
			play := func(i int) (savepoint.Head, error) {
				return s.Append(ctx, "a", wrote{fmt.Sprint(i)}, savepoint.Key(fmt.Sprint(i)), savepoint.By(fmt.Sprint("p", i%3)))
			}
			var heads []savepoint.Head
			for i := range moves {
				heads = append(heads, dbtest.Succeeds[savepoint.Head](t)(play(i)))
				if i%5 != 0 {
					time.Sleep(longPause)
				}
			}
			for i, want := range heads {
				time.Sleep(longPause)
				got := dbtest.Succeeds[savepoint.Head](t)(play(i))
				if want.Repeated = true; i < moves-256 { // Such a key is found in the log.
					want.Pos = got.Pos
				}
				require.Equal(t, want, got)
			}
			time.Sleep(longPause)
			_, err := s.Append(ctx, "a", wrote{"other"}, savepoint.Key("0"), savepoint.By("p0"))
			require.ErrorIs(t, err, savepoint.ErrKeyReused)
			time.Sleep(longPause)
			_, err = s.Append(ctx, "a", wrote{"0"}, savepoint.Key("0"), savepoint.By("p1"))
			require.ErrorIs(t, err, savepoint.ErrKeyReused)

			time.Sleep(longPause) // A snapshot stores packed keys too.
			dbtest.Must(t)(s.Snapshot(ctx, "a"))
			time.Sleep(2 * time.Minute)
			require.Zero(t, dbtest.CacheStats(s.DB()).Bytes)
			assert.True(t, dbtest.Succeeds[savepoint.Head](t)(play(0)).Repeated)
		})
	}
}
