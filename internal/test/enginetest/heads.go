package enginetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

func keysOf(headings []heading) (keys []string) {
	for _, at := range headings {
		keys = append(keys, at.machine)
	}
	return keys
}

func testHeads(s *subject) {
	// Every third machine exists. The keys before, after and between them do not, nor does a key
	// that is too long.
	require.Empty(s.t, s.heads([]string{"a", "b"}))
	var writes []engine.Write
	for i := 0; i < len(hostileKeys); i += 3 {
		writes = append(writes, grow(hostileKeys[i], 0, uint64(1+i)))
	}
	var many []string
	for i := range 1500 {
		many = append(many, fmt.Sprintf("many%04d", i))
		writes = append(writes, grow(many[i], 0, 1))
	}
	s.store(writes...)
	all := s.scan("", "", 0)
	of := func(keys []string) (want []heading) {
		for _, at := range all {
			if _, found := slices.BinarySearch(keys, at.machine); found {
				want = append(want, at)
			}
		}
		return want
	}
	require.Len(s.t, all, len(writes))
	for range 2 {
		require.Empty(s.t, s.heads(nil))
		require.Equal(s.t, of(hostileKeys), s.heads(hostileKeys))
		require.Equal(s.t, of(many), s.heads(many))
		for i, key := range hostileKeys {
			require.Equal(s.t, of([]string{key}), s.heads([]string{key}))
			require.Equal(s.t, of(hostileKeys[i:min(i+5, len(hostileKeys))]), s.heads(hostileKeys[i:min(i+5, len(hostileKeys))]))
		}
		require.Equal(s.t, of([]string{many[3]}), s.heads([]string{many[3], "many0003x", "many" + string(bytes.Repeat([]byte("x"), 1<<16))}))
		s.reopen()
	}
	s.store(grow(many[5], 1, 2), purge(many[6], 1))
	got := s.heads(many[4:8])
	require.Equal(s.t, []string{many[4], many[5], many[7]}, keysOf(got))
	require.Equal(s.t, uint64(3), got[1].head.Seq)
}

func testHeadsStop(s *subject) {
	var keys []string
	for i := range 300 {
		keys = append(keys, fmt.Sprintf("%03d", i))
		s.store(grow(keys[i], 0, 1))
	}
	s.checkStop([]int{1, 2, 128, 129, 256, 300}, func(ctx context.Context, call func() error) error {
		return s.e.Heads(ctx, keys, func(string, engine.Head) error { return call() })
	})
}
