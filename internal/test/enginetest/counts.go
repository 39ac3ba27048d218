package enginetest

import (
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// requireCounts checks that the engine's Counts method reports exactly the counts in want. Each key
// of want is an engine.Count with Machines set to 0, and its value is the expected number of
// machines.
func requireCounts(s *subject, want map[engine.Count]int64) {
	s.t.Helper()
	got, err := s.e.Counts(s.ctx())
	require.NoError(s.t, err)
	require.True(s.t, slices.IsSortedFunc(got, engine.Count.Compare), "%+v", got)
	have := map[engine.Count]int64{}
	for _, c := range got {
		n := c.Machines
		c.Machines = 0
		have[c] = n
	}
	require.Len(s.t, got, len(have), "each group must be reported once")
	require.Equal(s.t, want, have)
}

// testCounts checks the machine counts after every type of write that changes them.
func testCounts(s *subject) {
	at := func(machine string, expect, schema uint64, phase string) engine.Write {
		w := grow(machine, expect, 1)
		w.Schema, w.Phase, w.Deleted = schema, phase, phase == "over"
		if s.config.Head != nil {
			w.Head = s.config.Head(w.Phase, w.Deleted)
		}
		return w
	}
	want := map[engine.Count]int64{}
	of := func(schema uint64, phase string) engine.Count {
		return engine.Count{Kind: 7, Schema: schema, Phase: phase, Deleted: phase == "over"}
	}
	check := func() {
		s.t.Helper()
		for range 2 {
			requireCounts(s, want)
			s.reopen()
		}
	}
	check()
	other := at("other", 0, 3, "turn")
	other.Kind = 8
	s.store(other, at("a", 0, 1, ""), at("b", 0, 1, ""), at("c", 0, 2, "turn"))
	want[engine.Count{Kind: 8, Schema: 3, Phase: "turn"}] = 1
	want[of(1, "")], want[of(2, "turn")] = 2, 1
	check()
	s.store(at("a", 1, 1, "turn"), at("b", 1, 2, "x"), at("b", 2, 3, "turn")) // the last write of a group wins
	delete(want, of(1, ""))
	want[of(1, "turn")], want[of(3, "turn")] = 1, 1
	check()
	s.store(at("b", 3, 3, "over")) // a group with a single write
	delete(want, of(3, "turn"))
	want[of(3, "over")] = 1
	check()
	same := at("a", 2, 2, "over")
	same.Seq, same.Events = 2, nil
	s.store(same) // no new seq
	delete(want, of(1, "turn"))
	want[of(2, "over")] = 1
	check()
	s.store(purge("c", 1), at("c", 0, 1, "turn"), at("d", 0, 1, "turn"), purge("d", 1))
	delete(want, of(2, "turn"))
	want[of(1, "turn")] = 1
	check()
	out := s.commit(step(at("a", 99, 9, "")))
	require.Error(s.t, out[0].Err)
	check()
	var many []engine.Write
	for i := range 600 {
		many = append(many, at(fmt.Sprint("many ", i), 0, 4, fmt.Sprint("phase ", i%200)))
	}
	s.store(many...)
	for i := range 200 {
		want[of(4, fmt.Sprint("phase ", i))] = 3
	}
	check()
}
