package kinds_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// quarry is a state of any size that needs a walk after Apply.
type quarry struct {
	Rock       string
	Digs       int
	Deck, Hand []int
	A, B       *int
	At         time.Time
	Any        any
	Probe      passProbe `msgpack:",omitempty"`
}

// A passProbe counts the passes over a state: each encoding and each walk calls it once.
type passProbe struct{ Set bool }

// The tests that use these counters do not run in parallel.
var quarryPasses, quarryApplies atomic.Int64

func (p passProbe) IsZero() bool { quarryPasses.Add(1); return !p.Set }

// quarried is the event of a quarry. Some values of Do leave a state that is not normalized.
type quarried struct {
	Do    string
	Grow  int
	Takes time.Duration
}

var errNoDigging = errors.New("no digging")

func (e quarried) Check(q *quarry, _ savepoint.Meta) error {
	switch e.Do {
	case "mutate in Check":
		q.Digs += 1000
		fallthrough
	case "fail Check":
		return errNoDigging
	}
	return nil
}

func (e quarried) Apply(q *quarry, _ savepoint.Meta) error {
	quarryApplies.Add(1)
	time.Sleep(e.Takes)
	q.Rock += strings.Repeat("x", e.Grow)
	switch e.Do {
	case "fail Apply":
		return errNoDigging
	case "share a slice":
		q.Hand = q.Deck[:1]
	case "share spare capacity":
		q.Hand = append(q.Deck, 0)
	case "add capacity":
		q.Deck = append(make([]int, 0, 8), q.Deck...)
	case "share a pointer":
		q.B = q.A
	case "set a zone":
		q.At = q.At.In(time.FixedZone("east", 3600))
	case "store an int":
		q.Any = 1
	case "store a channel":
		q.Any = make(chan int)
	case "clean up":
		q.Hand, q.B, q.At, q.Any = nil, nil, q.At.UTC(), nil
	}
	// The rest gives a different result if the state was not normalized.
	q.Digs += 1 + q.At.Hour()
	if _, isInt := q.Any.(int); isInt {
		q.Digs++
	}
	q.Deck[0]++
	*q.A++
	return nil
}

func quarryKind(size int) savepoint.Kind[quarry] {
	return savepoint.Kind[quarry]{Name: "quarry", Events: savepoint.Events[quarry]{"quarried": quarried{}}, Unrecorded: true, Normalized: true,
		New: func() quarry { return quarry{Rock: strings.Repeat("x", size), Deck: []int{0}, A: new(int)} }}
}

func openQuarry(t *testing.T, path string, o *savepoint.Options, k savepoint.Kind[quarry]) *savepoint.Store[quarry] {
	t.Helper()
	s, err := savepoint.Register(dbtest.Open(t, path, o), k)
	require.NoError(t, err)
	return s
}

// dig appends an event n times to machine "q", each in a write of its own.
func dig(t *testing.T, s *savepoint.Store[quarry], n int, e quarried) {
	t.Helper()
	acks := make([]*savepoint.Ack, n)
	for i := range acks {
		acks[i] = s.Go(context.Background(), "q", e)
	}
	require.NoError(t, s.DB().Flush(context.Background()))
	for _, ack := range acks {
		require.NoError(t, ack.Err())
	}
}

func loadQuarry(t *testing.T, s *savepoint.Store[quarry]) quarry {
	t.Helper()
	st, err := s.Load(context.Background(), "q")
	require.NoError(t, err)
	return st.Value
}

// increaseOf returns by how much fn increases a counter.
func increaseOf(counter *atomic.Int64, fn func()) int {
	before := counter.Load()
	fn()
	return int(counter.Load() - before)
}

// verifyQuarry compares the state with replays from each snapshot to the next, and with one replay
// of the entire log.
func verifyQuarry(t *testing.T, s *savepoint.Store[quarry]) {
	t.Helper()
	rep, err := s.Verify(context.Background(), "q")
	require.NoError(t, err)
	require.Empty(t, rep.Divergences)
	rebuilt, err := s.Rebuild(context.Background(), "q", savepoint.RebuildOptions{DryRun: true})
	require.NoError(t, err)
	require.Empty(t, rebuilt.Differences)
}
