package enginetest

import (
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

func testLimits(s *subject) {
	l := s.e.Limits()
	require.True(s.t, l.MaxItems == 0 || l.MaxItems >= 64, "an engine must accept at least 64 items in a step: %+v", l)
	require.True(s.t, l.MaxKey == 0 || l.MaxKey >= 1024, "an engine must accept keys of at least 1,024 bytes: %+v", l)
	longest := strings.Repeat("k", max(l.MaxKey, 1024))
	s.store(grow("a", 0, 1), grow(longest, 0, 1))
	before := s.all()
	reject := func(w engine.Write) {
		s.t.Helper()
		out := s.commit(step(w))
		require.ErrorIs(s.t, out[0].Err, engine.ErrTooLarge)
		require.Nil(s.t, out[0].Pos)
		require.Equal(s.t, before, s.all())
	}
	reject(grow(longest+"k", 0, 1))
	if l.MaxItems == 0 {
		return
	}
	largest := grow("a", 1, uint64(l.MaxItems)-1) // the head is the last item
	reject(with(largest, 5))
	more := largest
	more.Drop = []uint64{0}
	reject(more)
	if l.AtomicAcross {
		out := s.commit(step(largest, grow("b", 0, 1)))
		require.ErrorIs(s.t, out[0].Err, engine.ErrTooLarge)
	}
	s.store(largest)
}

func testMaxSeq(s *subject) {
	// Seqs and positions must fit into a signed 64-bit integer, with one bit to spare.
	pos := s.store(grow("a", 0, 1))[0]
	for _, seq := range []uint64{engine.MaxSeq + 1, 1 << 63, engine.All - 1} {
		out := s.commit(step(growTo("b", 0, seq, 1)), step(growTo("a", 1, seq, 1)))
		require.Error(s.t, out[0].Err, seq)
		require.Error(s.t, out[1].Err, seq)
	}
	out := s.commit(step(growTo("b", 0, engine.MaxSeq, 1))) // the position would exceed MaxSeq
	require.Error(s.t, out[0].Err)
	s.store(growTo("a", 1, engine.MaxSeq-pos-1<<20, 1), grow("b", 0, 1))
	h, _ := s.load("b", everything)
	require.LessOrEqual(s.t, h.Pos, uint64(engine.MaxSeq))
	require.Error(s.t, s.commit(step(growTo("b", 1, 1<<21, 1)))[0].Err, "no positions are left")
	s.reopen()
	s.store(grow("b", 1, 1))
}

// storeMany stores 30 events for each of two machines, and 30 snapshots.
func storeMany(s *subject) {
	for seq := range uint64(30) {
		s.store(with(grow("a", seq, 1), seq), grow("b", seq, 1))
	}
}

// testLoadLimit checks that Load delivers no more items than its limit. testFeedLimit and
// testQueryLimit do the same for Feed and Query.
func testLoadLimit(s *subject) {
	storeMany(s)
	for _, newest := range []bool{false, true} {
		want := everything
		want.Newest = newest
		h, all := s.load("a", want)
		require.Len(s.t, all, 60)
		for _, limit := range []int{1, 2, 7, 29, 30, 31, 59, 60, 61} {
			want.Limit = limit
			got, items := s.load("a", want)
			require.Equal(s.t, h, got)
			require.Equal(s.t, all[:min(limit, len(all))], items, "LoadRange.Limit %d", limit)
		}
	}
}

func testFeedLimit(s *subject) {
	f := s.e
	storeMany(s)
	all, _ := s.feed(0)
	for _, limit := range []int{1, 7, 59, 60, 61} {
		var got []placed
		for at := uint64(0); ; {
			n := 0
			upTo, err := f.Feed(s.ctx(), at, limit, func(r engine.Record) error {
				n++
				got = append(got, placed{r.Machine, r.Seq, r.Pos, string(r.Bytes)})
				return r.Err
			})
			require.NoError(s.t, err)
			require.LessOrEqual(s.t, n, limit, "the Feed delivers more than its limit")
			if n == limit {
				require.Equal(s.t, got[len(got)-1].pos, upTo)
			}
			at = upTo
			if n == 0 {
				break
			}
		}
		require.Equal(s.t, all, got, "limit %d", limit)
	}
}

func testQueryLimit(s *subject) {
	storeMany(s)
	for _, newest := range []bool{false, true} {
		all := s.query(engine.Query{Newest: newest}, 0)
		for _, limit := range []int{1, 33, 60, 61} {
			require.Equal(s.t, all[:min(limit, len(all))], s.query(engine.Query{Newest: newest, Limit: limit}, 0), "Query.Limit %d", limit)
		}
	}
}
