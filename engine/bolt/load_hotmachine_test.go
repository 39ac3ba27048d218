package bolt

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestHotMachine_Ranges compares what loads return of a machine with hundreds of writes in the
// journal with a plain slice: ranges in both directions, with limits and callers that stop, after
// writes without records, skipped seqs, purges, trims, restored events, checkpoints and a kill.
func TestHotMachine_Ranges(t *testing.T) {
	for seed := range long.Seeds(t, 1) {
		m := hotMachine{t: t, rng: rand.New(rand.NewPCG(seed, 7)), e: openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 4 << 20})}
		for round := range long.N(t, 30, 300) {
			m.write()
			for range 20 {
				m.compare()
			}
			switch round % 10 {
			case 3:
				m.change()
			case 6: // later writes are in another generation
				require.NoError(t, makeCheckpoint(m.e, nil))
			}
		}
		m.e = openAt(t, copyFile(t, m.e), config{journalBytes: 4 << 20, resumeBytes: 1}) // as after a kill
		require.True(t, m.e.report.Replay.Resumed)
		for range 100 {
			m.compare()
		}
	}
}

// hotMachine is one machine among others, with the results that loads must return for it.
type hotMachine struct {
	t      *testing.T
	rng    *rand.Rand
	e      *Engine
	seq    uint64
	events []engine.Item // in the order of their seqs
	snaps  []uint64
	trims  int
}

func (m *hotMachine) bytes(seq uint64) []byte { return fmt.Appendf(nil, "event %d, %d", seq, m.trims) }

// write adds a group of many writes.
func (m *hotMachine) write() {
	steps := make([]engine.Step, 1+m.rng.IntN(120))
	for i := range steps {
		w := writeOf("hot", m.seq, 0)
		n := uint64(m.rng.IntN(4))
		if m.seq == 0 {
			n = 1
		}
		skipped := uint64(0)
		if m.rng.IntN(20) == 0 {
			skipped = uint64(m.rng.IntN(2000))
		}
		w.Seq += n + skipped
		for seq := w.Seq - n + 1; seq <= w.Seq; seq++ {
			w.Events = append(w.Events, engine.Event{Bytes: m.bytes(seq)})
		}
		if m.rng.IntN(12) == 0 {
			m.snapshots(&w)
		}
		m.seq = w.Seq
		steps[i] = stepOf(w)
	}
	out := make([]engine.Result, len(steps))
	require.NoError(m.t, m.e.Commit(m.t.Context(), steps, out))
	for i := range steps {
		require.NoError(m.t, out[i].Err)
		w := &steps[i].Writes[0]
		for k := range w.Events {
			back := uint64(len(w.Events) - 1 - k)
			m.events = append(m.events, engine.Item{Part: engine.PartEvent, Seq: w.Seq - back, Last: w.Seq - back, Pos: out[i].Pos[0] - back, Bytes: w.Events[k].Bytes})
		}
	}
}

// snapshots lets a write store a snapshot of its seq or of an older one, and drop some.
func (m *hotMachine) snapshots(w *engine.Write) {
	if len(m.snaps) > 4 {
		w.Drop = []uint64{m.snaps[0], m.snaps[m.rng.IntN(len(m.snaps))]}
		m.snaps = slices.DeleteFunc(m.snaps, func(seq uint64) bool { return slices.Contains(w.Drop, seq) })
	}
	seq := w.Seq
	if m.rng.IntN(4) == 0 {
		seq -= min(seq, uint64(m.rng.IntN(300)))
	}
	w.Snapshots = []engine.Snapshot{{Seq: seq, Bytes: fmt.Appendf(nil, "snapshot %d", seq)}}
	if at, found := slices.BinarySearch(m.snaps, seq); !found {
		m.snaps = slices.Insert(m.snaps, at, seq)
	}
}

// change makes a write that bypasses the journal: a trim, a restore or a purge.
func (m *hotMachine) change() {
	w := writeOf("hot", m.seq, 0)
	switch m.rng.IntN(3) {
	case 0:
		w.Purge = true
		m.seq = 0
		m.events = nil
		m.snaps = nil
	case 1:
		w.TrimTo = m.seq - uint64(m.rng.IntN(int(min(m.seq, 400))))
		m.events = slices.DeleteFunc(m.events, func(it engine.Item) bool { return it.Seq <= w.TrimTo })
	default:
		m.trims++
		for i := range m.events[:len(m.events)/2] {
			it := &m.events[i]
			it.Bytes = m.bytes(it.Seq)
			w.Restore = append(w.Restore, engine.StoredEvent{Seq: it.Seq, Pos: it.Pos, Event: engine.Event{Bytes: it.Bytes}})
		}
	}
	require.NoError(m.t, commitSteps(m.e, stepOf(w)))
}

// compare loads a random range.
func (m *hotMachine) compare() {
	near := func() uint64 { return m.seq - min(m.seq, uint64(m.rng.IntN(600))) }
	r := engine.LoadRange{Events: true, After: near(), To: near(), Newest: m.rng.IntN(2) == 0, Limit: m.rng.IntN(5) * m.rng.IntN(200),
		Snapshot: engine.SnapshotSelection(m.rng.IntN(3)), SnapshotTo: near()}
	if m.rng.IntN(3) == 0 {
		r.To = engine.All
		r.SnapshotTo = engine.All
	}
	if m.rng.IntN(4) == 0 {
		r.After = 0
	}
	want := m.wanted(r)
	var got []engine.Item
	stop := -1 // by the caller
	if len(want) > 0 && m.rng.IntN(3) == 0 {
		stop = 1 + m.rng.IntN(len(want))
		want = want[:stop]
	}
	h, err := m.e.Load(m.t.Context(), "hot", r, func(it engine.Item) error {
		it.Bytes = slices.Clone(it.Bytes)
		got = append(got, it)
		if len(got) == stop {
			return engine.Stop
		}
		return nil
	})
	require.NoError(m.t, err)
	require.Equal(m.t, m.seq, h.Seq)
	require.Equal(m.t, want, got, "%+v", r)
}

func (m *hotMachine) wanted(r engine.LoadRange) (items []engine.Item) {
	for _, seq := range m.snaps {
		if seq <= r.SnapshotTo && r.Snapshot != engine.NoSnapshot {
			items = append(items, engine.Item{Part: engine.PartSnapshot, Seq: seq, Last: seq, Bytes: fmt.Appendf(nil, "snapshot %d", seq)})
		}
	}
	if r.Snapshot == engine.NewestSnapshot && len(items) > 0 {
		items = items[len(items)-1:]
		r.After = max(r.After, items[0].Seq)
	}
	if r.Newest {
		slices.Reverse(items)
	}
	events := slices.DeleteFunc(slices.Clone(m.events), func(it engine.Item) bool { return it.Seq <= r.After || it.Seq > r.To })
	if r.Newest {
		slices.Reverse(events)
	}
	items = append(items, events...)
	if r.Limit > 0 && len(items) > r.Limit {
		items = items[:r.Limit]
	}
	return items
}

// TestLoad_CheckpointMeanwhile checks that the groups that a load reads stay in memory until it
// ends, even if a checkpoint has stored them and later groups need memory. Otherwise the load would
// return the later groups' data, or the process would crash.
func TestLoad_CheckpointMeanwhile(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Usual"])
	const events = 200
	write := func(machine string) {
		for seq := range uint64(events) {
			require.NoError(t, commitSteps(e, stepOf(writeOf(machine, seq, 1))))
		}
	}
	for _, machine := range []string{"kept", "returned"} { // what happens to the memory
		write(machine)
		n := uint64(0)
		_, err := e.Load(t.Context(), machine, engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error {
			n++
			if n == 1 {
				require.NoError(t, makeCheckpoint(e, nil))
				if machine == "returned" {
					e.memtable.FreeUnused()
				}
				write("after " + machine)
			}
			require.Equal(t, fmt.Sprintf("event %d of %s", n, machine), string(it.Bytes))
			return nil
		})
		require.NoError(t, err)
		require.EqualValues(t, events, n)
	}
	_, err := e.Load(t.Context(), "after returned", engine.LoadRange{Events: true, To: engine.All}, func(engine.Item) error {
		require.Equal(t, 1, e.memtable.Holds())
		return nil
	})
	require.NoError(t, err)
	require.Zero(t, e.memtable.Holds(), "the loads have let go")
}

// BenchmarkHotMachine reads a machine that has 60,000 writes in the journal.
func BenchmarkHotMachine(b *testing.B) {
	const writes = 60_000
	e := openAt(b, filepath.Join(b.TempDir(), "game.db"), config{journalBytes: 64 << 20})
	steps := make([]engine.Step, 1000)
	for seq := uint64(0); seq < writes; {
		for i := range steps {
			w := writeOf("hot", seq, 1)
			seq++
			if seq%100 == 0 {
				w.Snapshots = []engine.Snapshot{{Seq: seq, Bytes: benchEvent(rand.New(rand.NewPCG(seq, 1)))}}
			}
			steps[i] = stepOf(w)
		}
		require.NoError(b, commitSteps(e, steps...))
	}
	for _, c := range []struct {
		name string
		want engine.LoadRange
		n    int
	}{
		{"head", engine.LoadRange{}, 0},
		{"newest", engine.LoadRange{Events: true, To: engine.All, Newest: true, Limit: 1}, 1},
		{"range", engine.LoadRange{Events: true, After: writes / 3, To: writes/3 + 10}, 10},
		{"state", engine.LoadRange{Snapshot: engine.NewestSnapshot, SnapshotTo: writes - 50, Events: true, To: writes - 50}, 51},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				n := 0
				_, err := e.Load(b.Context(), "hot", c.want, func(engine.Item) error { n++; return nil })
				require.NoError(b, err)
				require.Equal(b, c.n, n)
			}
		})
	}
}
