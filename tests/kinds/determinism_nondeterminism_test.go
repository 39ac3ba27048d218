//go:build slow

package kinds_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// felt is a state that each test's Apply changes differently. Its loose field is encoded as a
// string with the cards in any order.
type felt struct {
	Deck []int
	Turn int
	At   time.Time
	Sec  int64
	Bag  loose
}

type loose struct{ cards map[string]int }

func (b loose) MarshalBinary() ([]byte, error) {
	var out []byte
	for k, n := range b.cards {
		out = fmt.Appendf(out, "%q:%d,", k, n)
	}
	return out, nil
}

func (b *loose) UnmarshalBinary(text []byte) error {
	b.cards = map[string]int{}
	return json.Unmarshal([]byte("{"+strings.TrimSuffix(string(text), ",")+"}"), &b.cards)
}

type dealtAgain struct{ N int }

// deals holds the function that dealtAgain.Apply runs, and counts its calls. A second run that
// blocks is abandoned, and may still access both during the next test.
var deals struct {
	do   atomic.Value // holds a dealFunc
	runs atomic.Int64
}

type dealFunc func(s *felt, m savepoint.Meta, run int) error

func (e dealtAgain) Apply(s *felt, m savepoint.Meta) error {
	s.Turn += e.N
	return deals.do.Load().(dealFunc)(s, m, int(deals.runs.Add(1)))
}

// TestApply_Twice appends three events for each sort of Apply. An Apply that depends on anything
// but the state, the event and its Meta is reported, along with the field that differs. Nothing is
// rejected, and the state is the result of the first run. Deterministic ones are not reported.
func TestApply_Twice(t *testing.T) {
	var blocked chan struct{}
	for name, c := range map[string]struct {
		field string // expected in the log; "fails" if the second run fails
		do    func(s *felt, m savepoint.Meta, run int) error
	}{
		"clock": {"At", func(s *felt, _ savepoint.Meta, _ int) error {
			time.Sleep(time.Nanosecond)
			s.At = time.Now()
			return nil
		}},
		"random source":    {"Deck", func(s *felt, _ savepoint.Meta, _ int) error { s.Deck = rand.Perm(52); return nil }},
		"other variable":   {"Turn", func(s *felt, _ savepoint.Meta, run int) error { s.Turn += run; return nil }},
		"error":            {"fails", func(_ *felt, _ savepoint.Meta, run int) error { return map[int]error{2: errRefused}[run] }},
		"panic":            {"fails", func(_ *felt, _ savepoint.Meta, run int) error { return onSecondRun(run, func() { panic("again") }) }},
		"end of goroutine": {"", func(_ *felt, _ savepoint.Meta, run int) error { return onSecondRun(run, runtime.Goexit) }},
		"blocks":           {"", func(_ *felt, _ savepoint.Meta, run int) error { return onSecondRun(run, func() { <-blocked }) }},
		"steady":           {"", func(s *felt, _ savepoint.Meta, _ int) error { s.Deck = append(s.Deck, s.Turn); return nil }},
		"Meta": {"", func(s *felt, m savepoint.Meta, _ int) error {
			s.Deck, s.At = m.Rand().Perm(52), m.Time
			return nil
		}},
		"encoding in any order": {"", func(s *felt, m savepoint.Meta, _ int) error {
			s.Bag.cards = map[string]int{"a": 1, "b": 2, "c": 3, "d": int(m.Seq)}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				blocked = make(chan struct{})
				defer close(blocked)
				deals.do.Store(dealFunc(c.do))
				deals.runs.Store(0)
				var log bytes.Buffer
				db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
				s, err := savepoint.Register(db, savepoint.Kind[felt]{Name: "table", Events: savepoint.Events[felt]{"Deal": dealtAgain{}}})
				require.NoError(t, err)
				for i := range 3 {
					_, err := s.Append(t.Context(), "a", dealtAgain{1})
					require.NoError(t, err, i)
				}
				st, err := s.Load(t.Context(), "a")
				require.NoError(t, err)
				if c.field != "Turn" {
					assert.Equal(t, 3, st.Value.Turn)
				}
				found, health := db.Stats().Nondeterminism, db.Health().String()
				require.NoError(t, db.Close())
				if c.field == "" {
					assert.Zero(t, found)
					assert.Empty(t, log.String())
					return
				}
				assert.EqualValues(t, 1, found.Count)
				assert.Equal(t, []string{"table", "Deal"}, []string{found.Kind, found.Event})
				assert.Equal(t, 1, strings.Count(log.String(), "\n"), log.String())
				assert.Contains(t, health, "Apply of table/Deal")
				if c.field == "fails" {
					assert.Regexp(t, "Apply fails when run a second time.* kind=table event=Deal ", log.String())
					return
				}
				assert.Equal(t, c.field, found.Field)
				assert.Regexp(t, "Apply produces a different state.* kind=table event=Deal field="+c.field+" ", log.String())
			})
		})
	}
}

func onSecondRun(run int, fn func()) error {
	if run == 2 {
		fn()
	}
	return nil
}

// TestApply_Seconds uses an Apply that reads a clock with a resolution of seconds. That is detected
// at a later event, or when a state is about to be stored. No other function is blamed, and the
// state is kept.
func TestApply_Seconds(t *testing.T) {
	for _, later := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			deals.do.Store(dealFunc(func(s *felt, _ savepoint.Meta, _ int) error { s.Sec = time.Now().Unix(); return nil }))
			db, err := savepoint.Open(savepoint.Memory, &savepoint.Options{Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			defer db.Close()
			s, err := savepoint.Register(db, savepoint.Kind[felt]{Name: "table", Events: savepoint.Events[felt]{"Deal": dealtAgain{}}})
			require.NoError(t, err)
			_, err = s.Append(t.Context(), "a", dealtAgain{1})
			require.NoError(t, err)
			want := time.Now().Unix()
			require.Zero(t, db.Stats().Nondeterminism)
			time.Sleep(2 * time.Second)
			if later {
				_, err = s.Append(t.Context(), "b", dealtAgain{1})
			} else {
				_, err = s.Snapshot(t.Context(), "a")
			}
			require.NoError(t, err)
			assert.Equal(t, "Sec", db.Stats().Nondeterminism.Field)
			assert.Zero(t, db.Stats().Mutations)
			st, err := s.Load(t.Context(), "a")
			require.NoError(t, err)
			assert.Equal(t, want, st.Value.Sec)
		})
	}
}

// TestApply_FewRuns checks that Apply runs twice only for the first events of each type, even for
// types that are always rejected.
func TestApply_FewRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deals.do.Store(dealFunc(func(s *felt, _ savepoint.Meta, _ int) error {
			if s.Turn > 50 {
				return errRefused
			}
			return nil
		}))
		s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), savepoint.Kind[felt]{Name: "table", Events: savepoint.Events[felt]{"Deal": dealtAgain{}}})
		require.NoError(t, err)
		deals.runs.Store(0)
		for range 20 { // Later, the state is encoded for the cache or a digest, and compared with a replay.
			_, err := s.Append(t.Context(), "a", dealtAgain{1})
			require.NoError(t, err)
		}
		assert.EqualValues(t, 23, deals.runs.Load())
	})
}
