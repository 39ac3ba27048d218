package servertest

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// longDelay is a delay that does not run out during a test, whose waits end after waitLimit.
const (
	longDelay = time.Minute
	waitLimit = longDelay / 2
)

// tick makes n writes with Within to the machine "m", and returns their Acks.
func (s *servers) tick(x server, who string, n int, delay time.Duration) (acks []*savepoint.Ack) {
	for i := range n {
		acks = append(acks, x.Go(s.Context(), "m", added{who, fmt.Sprint(i)}, savepoint.Within(delay)))
	}
	return acks
}

// outcome returns the error of an Ack, which must resolve without being hurried.
func (s *servers) outcome(ack *savepoint.Ack) error {
	s.Helper()
	select {
	case <-ack.Done():
	case <-time.After(waitLimit):
		require.FailNow(s, "an Ack does not resolve")
	}
	return ack.Err()
}

// testWithin lets the servers take turns, so each must find the other's writes once their Acks have
// resolved.
func testWithin(s *servers) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		k := kindOf(strategy.String(), strategy)
		a, b := s.serve(k), s.serve(k)
		for _, x := range []server{a, b, a} {
			for _, ack := range s.tick(x, "x", 10, 5*time.Millisecond) {
				require.NoError(s, s.outcome(ack))
			}
		}
		s.requireSound(k, "m", 30)
	}
}

// testWithinHurried checks that the calls that need a write end its delay.
func testWithinHurried(s *servers) {
	a, b := s.two()
	stored := 0
	for _, call := range []struct {
		name string
		run  func(last *savepoint.Ack) error
	}{
		{"Err", (*savepoint.Ack).Err},
		{"Flush", func(*savepoint.Ack) error { return a.db.Flush(s.Context()) }},
		{"Load", func(*savepoint.Ack) error {
			_, err := a.Load(s.Context(), "m")
			return err
		}},
		{"a transaction that reads the machine", func(*savepoint.Ack) error {
			return a.db.Update(s.Context(), func(tx *savepoint.Tx) error {
				if _, err := a.In(tx, "m"); err != nil {
					return err
				}
				other, err := a.In(tx, "other")
				if err != nil {
					return err
				}
				return other.Append(added{"a", "reward"})
			})
		}},
		{"Close", func(*savepoint.Ack) error { return a.db.Close() }},
	} {
		began := time.Now()
		acks := s.tick(a, "a", 3, longDelay)
		require.NoError(s, call.run(acks[2]), call.name)
		for _, ack := range acks {
			require.NoError(s, s.outcome(ack), call.name)
		}
		require.Less(s, time.Since(began), longDelay, "%s waits for the delay", call.name)
		stored += len(acks)
		st, err := b.Load(s.Context(), "m")
		require.NoError(s, err)
		require.Equal(s, stored, st.Value.N, call.name)
	}
}

// testWithinOvertaken writes to a machine while the other server's writes to it are waiting. All of
// those must fail, even the ones whose seqs are still free.
func testWithinOvertaken(s *servers) {
	a, b := s.two()
	_, err := a.Append(s.Context(), "m", added{"first", "1"})
	require.NoError(s, err)
	acks := s.tick(a, "overtaken", 5, longDelay)
	head, err := b.Append(s.Context(), "m", added{"b", "1"})
	require.NoError(s, err)
	require.EqualValues(s, 2, head.Seq, "the other server's writes are still waiting")

	require.ErrorIs(s, acks[0].Err(), savepoint.ErrConflict)
	for _, ack := range acks[1:] {
		require.Error(s, s.outcome(ack))
	}
	require.NoError(s, s.outcome(s.tick(a, "again", 1, time.Millisecond)[0]))
	l := s.requireSound(kindOf("ledger", savepoint.Hybrid), "m", 3)
	require.Equal(s, map[string]int{"first": 1, "b": 1, "again": 1}, l.Who)
}
