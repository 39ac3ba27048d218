package core

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/config"
)

// TestLevel_LeastRecentlyUsed uses, adds and removes machines in random order, sometimes with equal
// timestamps. It checks that oldest always returns a least recently used machine.
func TestLevel_LeastRecentlyUsed(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var l level
		var now int64
		var n int
		for range 6000 {
			now += rng.Int64N(3)
			growing := seed%2 == 0 && len(l.all) < 900
			adds := 2 // in ten operations
			if growing {
				adds = 4
			}
			switch op := rng.IntN(10); {
			case op < adds || len(l.all) == 0:
				m := &Machine{ID: fmt.Sprint(n)}
				m.use(now - rng.Int64N(100)) // like a machine moved from the other level
				l.add(m)
				n++
			case op < 8:
				m := l.all[rng.IntN(len(l.all))]
				m.use(now - rng.Int64N(90)) // a use records the time when its call began
			default:
				first := slices.MinFunc(l.all, func(a, b *Machine) int { return int(a.slot.used.Load() - b.slot.used.Load()) })
				m := l.oldest()
				require.Equal(t, first.slot.used.Load(), m.slot.used.Load(), "seed %d", seed)
				require.LessOrEqual(t, l.earliestUse(), m.slot.used.Load())
				if op == 9 {
					l.remove(m)
				}
			}
		}
	}
}

// TestMachineTable_SameHash checks that machines whose IDs have the same hash can each be found
// until they are removed.
func TestMachineTable_SameHash(t *testing.T) {
	var table machineTable
	all := make([]*Machine, 4)
	for i := range all {
		all[i] = &Machine{ID: "g"}
		table.add(all[i])
		all[i].ID = fmt.Sprint("g", i) // it keeps the hash of "g"
	}
	p, hash := table.part("g")
	listed := func() (ids []string) {
		for m := p.byHash[hash]; m != nil; m = m.slot.same {
			ids = append(ids, m.ID)
		}
		return ids
	}
	require.Equal(t, []string{"g3", "g2", "g1", "g0"}, listed())
	for _, i := range []int{1, 3, 0, 2} {
		all[i].ID = "g"
		table.remove(all[i])
		assert.NotContains(t, listed(), "g")
	}
	assert.Empty(t, p.byHash)
}

// TestCache_Default checks that the default options allow 256 MiB of machines in use.
func TestCache_Default(t *testing.T) {
	for percent, want := range map[int]int64{100: 256 << 20, 300: 128 << 20, -1: 256 << 20, 900: 256 << 20} {
		was := debug.SetGCPercent(percent)
		assert.Equal(t, want, newCache(config.CacheOptions{}.WithDefaults(), nil).limit, "GOGC=%d", percent)
		debug.SetGCPercent(was)
	}
}

// TestDB_TimeOfRecords checks that the clock is read again if a reading predates the machine's
// latest record, unless the application has set Options.Now.
func TestDB_TimeOfRecords(t *testing.T) {
	early := time.Now().Add(-time.Hour)
	db := &DB{Options: (*config.Options)(nil).WithDefaults()}
	m := &Machine{}
	now, err := db.timeOfRecords(m, early)
	require.NoError(t, err)
	assert.Equal(t, early.UnixMicro(), now, "one reading is used for the entire write")
	m.Head.Updated = early.UnixMicro() + 1
	now, err = db.timeOfRecords(m, early)
	require.NoError(t, err)
	assert.Greater(t, now, m.Head.Updated)

	fixed := time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC)
	db = &DB{Options: (&config.Options{Now: func() time.Time { return fixed }}).WithDefaults()}
	now, err = db.timeOfRecords(m, time.Now())
	require.NoError(t, err)
	assert.Equal(t, fixed.UnixMicro(), now)
}

// TestMachine_CommitterHasOneLine checks that the fields of a machine that the committer uses for
// each write fit in one cache line.
func TestMachine_CommitterHasOneLine(t *testing.T) {
	if strconv.IntSize != 64 {
		t.Skip("the expected sizes are for 64-bit systems")
	}
	state, found := reflect.TypeFor[Machine]().FieldByName("commitState")
	require.True(t, found)
	writes, found := state.Type.FieldByName("writes")
	require.True(t, found)
	assert.Zero(t, state.Offset%64)
	assert.LessOrEqual(t, writes.Offset, uintptr(64))
	assert.Zero(t, codec.Allocated(int64(reflect.TypeFor[Machine]().Size()))%64)
}

// TestCache_CountsLateDigests checks that the digests kept for evicted machines count against the
// cache's limit, but never take most of it.
func TestCache_CountsLateDigests(t *testing.T) {
	db := &DB{Cache: &Cache{limit: 80 * lateBytes}}
	for n := range int64(20) {
		db.keepSums(nil, false)
		assert.Equal(t, max(80-n, 70)*lateBytes, db.Cache.Room())
		db.late.add(string(rune('a'+n)), lateSum{})
	}
}

// TestCache_DemoteClips checks that a demoted machine keeps its records but releases its spare
// capacity.
func TestCache_DemoteClips(t *testing.T) {
	c := newCache(config.CacheOptions{Bytes: 1 << 20}, nil)
	m := c.get(&Kind{machines: new(machineTable)}, "a")
	m.encoded.state = []byte{0}
	m.encoded.tail.add([]byte("first"))
	before := m.size().encoded
	assert.True(t, c.demote(m))
	assert.Less(t, m.size().encoded, before-firstBytes/2)
	m.encoded.tail.add([]byte("second"))
	assert.Equal(t, "first second", string(m.encoded.tail.Record(0))+" "+string(m.encoded.tail.Record(1)))
}
