package enginetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

func skipWithoutLoadMany(s *subject) {
	if _, ok := s.e.(engine.BulkLoader); !ok {
		s.t.Skip("the engine is not a BulkLoader")
	}
}

// checkLoadMany compares what LoadMany delivers with the results of Load and Written.
func (s *subject) checkLoadMany(machines []string, snapshots bool) {
	s.t.Helper()
	contents := s.e
	asked := slices.Clone(machines)
	var keys []string
	var items []item
	got := map[string]stored{}
	written := map[string][2]uint64{}
	err := s.e.(engine.BulkLoader).LoadMany(s.ctx(), machines, snapshots, collect(&items),
		func(machine string, h engine.Head, kind uint32, schema uint64) error {
			h.Bytes = bytes.Clone(h.Bytes)
			keys = append(keys, machine)
			got[machine], items = stored{h, items}, nil
			written[machine] = [2]uint64{uint64(kind), schema}
			return nil
		})
	require.NoError(s.t, err)
	require.Empty(s.t, items, "items after the last head")
	require.Equal(s.t, asked, machines, "LoadMany must not modify the caller's keys")

	want := everything
	if !snapshots {
		want.Snapshot = engine.NoSnapshot
	}
	var existing []string
	for _, machine := range machines {
		h, items := s.load(machine, want)
		if h.Number == 0 {
			continue
		}
		existing = append(existing, machine)
		require.Equal(s.t, stored{h, items}, got[machine], "%.40q in Load and LoadMany", machine)
		if contents != nil {
			kind, schema, err := contents.Written(s.ctx(), machine)
			require.NoError(s.t, err)
			require.Equal(s.t, [2]uint64{uint64(kind), schema}, written[machine], "kind and schema of %.40q", machine)
		}
	}
	require.Equal(s.t, existing, keys)
}

func testLoadMany(s *subject) {
	skipWithoutLoadMany(s)
	s.checkLoadMany([]string{"a", "b"}, true)
	var writes []engine.Write
	for i := 0; i < len(hostileKeys); i += 3 {
		w := with(grow(hostileKeys[i], 0, uint64(1+i%5)), 0, 1)
		w.Kind, w.Schema = uint32(1+i), uint64(100+i)
		writes = append(writes, w)
	}
	var many []string
	for i := range 600 {
		many = append(many, fmt.Sprintf("many%03d", i))
		writes = append(writes, grow(many[i], 0, 2))
	}
	s.store(writes...)
	trimmed := with(grow(many[3], 2, 1), 2)
	trimmed.TrimTo = 2
	s.store(trimmed, growTo(many[4], 2, 9, 1), with(growTo(many[5], 2, 5, 0), 5), purge(many[6], 2))
	for _, snapshots := range []bool{true, false} {
		s.checkLoadMany(nil, snapshots)
		s.checkLoadMany(hostileKeys, snapshots)
		s.checkLoadMany(many[2:8], snapshots)
		s.reopen()
	}
	s.checkLoadMany(many, true)
}

func testLoadManyStop(s *subject) {
	skipWithoutLoadMany(s)
	keys, writes := make([]string, 300), make([]engine.Write, 300)
	for i := range keys {
		keys[i] = fmt.Sprintf("%03d", i)
		writes[i] = grow(keys[i], 0, 1)
	}
	s.store(writes...)
	// The odd calls deliver an event, and the even ones a head.
	s.checkStop([]int{1, 2, 3, 256, 511, 512, 513, 600}, func(ctx context.Context, call func() error) error {
		return s.e.(engine.BulkLoader).LoadMany(ctx, keys, true,
			func(engine.Item) error { return call() },
			func(string, engine.Head, uint32, uint64) error { return call() })
	})
}
