package enginetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// model holds, in plain maps, the data that the engine should contain.
type model struct {
	machines map[string]*modelMachine
	notes    map[string]string
	numbers  map[uint64]string // the machine key for each number seen so far
	pos      uint64            // the last position assigned
	about    map[uint64]about  // every event ever stored, by position
}

type modelMachine struct {
	number    uint64 // 0 until the machine was read
	seq, pos  uint64
	token     [16]byte
	kind      uint32
	schema    uint64
	head      string
	events    map[uint64]item
	snapshots map[uint64]item
	trimmed   map[uint64]item // events that were removed
}

func newModel() *model {
	return &model{machines: map[string]*modelMachine{}, notes: map[string]string{}, numbers: map[uint64]string{}, about: map[uint64]about{}}
}

func (m *model) seq(machine string) uint64 {
	if mm := m.machines[machine]; mm != nil {
		return mm.seq
	}
	return 0
}

func (m *model) token(machine string) (token [16]byte) {
	if mm := m.machines[machine]; mm != nil {
		token = mm.token
	}
	return token
}

// take checks that r, the engine's result for a step, is what the model expects. If the step is
// valid, take also applies it to the model.
func (m *model) take(step engine.Step, checkLimits func(*engine.Step) error, r engine.Result) error {
	if broken(step) || checkLimits(&step) != nil {
		if r.Err == nil || r.Pos != nil {
			return fmt.Errorf("a step that breaks a rule was not rejected: %+v", r)
		}
		return nil
	}
	conflict := false
	for _, w := range step.Writes {
		conflict = conflict || w.Expect != m.seq(w.Machine) || (w.Was != [16]byte{} && w.Was != m.token(w.Machine))
	}
	if conflict {
		return m.conflict(step, r)
	}
	if r.Err != nil {
		return fmt.Errorf("a valid step was rejected: %w", r.Err)
	}
	if len(r.Pos) != len(step.Writes) {
		return fmt.Errorf("%d positions for %d writes", len(r.Pos), len(step.Writes))
	}
	for i, w := range step.Writes {
		if err := m.write(w, r.Pos[i]); err != nil {
			return fmt.Errorf("write %d: %w", i, err)
		}
	}
	return nil
}

// conflict returns an error unless r reports an engine.Conflict that one of the step's writes
// really has.
func (m *model) conflict(step engine.Step, r engine.Result) error {
	var c *engine.Conflict
	if !errors.As(r.Err, &c) || r.Pos != nil {
		return fmt.Errorf("a conflict is not reported: %+v", r)
	}
	for _, w := range step.Writes {
		other := w.Was != [16]byte{} && w.Was != m.token(w.Machine)
		if w.Machine == c.Machine && w.Expect == c.Want && m.seq(w.Machine) == c.Have && c.Other == (c.Want == c.Have) && (!c.Other || other) {
			return nil
		}
	}
	return fmt.Errorf("the reported conflict does not occur in this step: %w", c)
}

// broken reports whether a step is malformed according to the rules of package engine. It
// implements those rules independently of Step.Check, which the engines use.
func broken(step engine.Step) bool {
	machines := map[string]int{}
	for _, w := range step.Writes {
		machines[w.Machine]++
		if w.Machine == "" || machines[w.Machine] > 1 || (w.Expect == 0 && w.Was != [16]byte{}) {
			return true
		}
		if w.Purge {
			continue
		}
		if w.Seq < 1 || w.Seq < w.Expect+uint64(len(w.Events)) || w.TrimTo > w.Seq {
			return true
		}
		for _, s := range w.Snapshots {
			if s.Seq > w.Seq {
				return true
			}
		}
		for i, o := range w.Restore {
			if w.TrimTo > 0 || o.Seq == 0 || o.Seq > w.Expect || o.Pos == 0 || (i > 0 && (o.Seq <= w.Restore[i-1].Seq || o.Pos <= w.Restore[i-1].Pos)) {
				return true
			}
		}
	}
	return false
}

func (m *model) write(w engine.Write, pos uint64) error {
	mm := m.machines[w.Machine]
	if w.Purge {
		delete(m.machines, w.Machine)
		if pos != 0 {
			return fmt.Errorf("purge has pos %d", pos)
		}
		return nil
	}
	if mm == nil {
		mm = &modelMachine{events: map[uint64]item{}, snapshots: map[uint64]item{}, trimmed: map[uint64]item{}}
		m.machines[w.Machine] = mm
	}
	if taken := w.Seq - w.Expect; taken == 0 {
		if pos != mm.pos {
			return fmt.Errorf("a write without events has position %d, but the head had position %d", pos, mm.pos)
		}
	} else if pos < m.pos+taken {
		return fmt.Errorf("position %d for a write that occupies %d positions, but the last position assigned was %d", pos, taken, m.pos)
	} else {
		m.pos = pos
	}
	mm.seq, mm.pos, mm.token, mm.head = w.Seq, pos, w.Token, string(w.Head)
	mm.kind, mm.schema = w.Kind, w.Schema
	for i, ev := range w.Events {
		back := uint64(len(w.Events) - 1 - i)
		mm.events[w.Seq-back] = item{engine.PartEvent, w.Seq - back, pos - back, string(ev.Bytes)}
		m.about[pos-back] = about{w.Kind, ev.Terms}
	}
	mm.trim(w.TrimTo)
	if n := len(w.Restore); n > 0 && !w.InPlace {
		mm.trim(w.Restore[n-1].Seq)
	}
	for _, o := range w.Restore {
		mm.events[o.Seq] = item{engine.PartEvent, o.Seq, o.Pos, string(o.Bytes)}
		m.about[o.Pos] = about{w.Kind, o.Terms}
	}
	for _, seq := range w.Drop {
		delete(mm.snapshots, seq)
	}
	for _, s := range w.Snapshots {
		mm.snapshots[s.Seq] = item{engine.PartSnapshot, s.Seq, 0, string(s.Bytes)}
	}
	return nil
}

func (mm *modelMachine) trim(to uint64) {
	for seq, it := range mm.events {
		if seq <= to {
			mm.trimmed[seq] = it
			delete(mm.events, seq)
		}
	}
}

// removed returns the events that were trimmed from a machine, for use in Write.Restore.
func (m *model) removed(machine string) (out []engine.StoredEvent) {
	mm := m.machines[machine]
	for _, seq := range slices.Sorted(maps.Keys(mm.trimmed)) {
		it := mm.trimmed[seq]
		out = append(out, engine.StoredEvent{Seq: seq, Pos: it.pos, Event: engine.Event{Bytes: []byte(it.bytes), Terms: m.about[it.pos].Terms}})
	}
	return out
}

// keys returns the keys of the machines, sorted.
func (m *model) keys() []string { return slices.Sorted(maps.Keys(m.machines)) }

// items returns what a Load of want should deliver.
func (mm *modelMachine) items(want engine.LoadRange) []item {
	after := want.After
	var snapshots, events []item
	for _, seq := range slices.Sorted(maps.Keys(mm.snapshots)) {
		if want.Snapshot != engine.NoSnapshot && seq <= want.SnapshotTo {
			snapshots = append(snapshots, mm.snapshots[seq])
		}
	}
	if want.Snapshot == engine.NewestSnapshot && len(snapshots) > 0 {
		snapshots = snapshots[len(snapshots)-1:]
		after = max(after, snapshots[0].seq)
	}
	for _, seq := range slices.Sorted(maps.Keys(mm.events)) {
		if want.Events && after < seq && seq <= want.To {
			events = append(events, mm.events[seq])
		}
	}
	if want.Newest {
		return newestFirst(snapshots, events)
	}
	return append(snapshots, events...)
}

// requireHead checks that h matches the model's head for the machine. The model cannot predict the
// number that the engine assigns to a machine, so it records the number from the first head that it
// sees.
func (m *model) requireHead(s *subject, machine string, h engine.Head) {
	s.t.Helper()
	mm := m.machines[machine]
	if mm == nil {
		require.Equal(s.t, engine.Head{}, h, "machine %.40q must not exist", machine)
		return
	}
	if mm.number == 0 {
		require.NotZero(s.t, h.Number, "machine %.40q must exist", machine)
		whose, given := m.numbers[h.Number]
		require.False(s.t, given, "number %d of %.40q was already assigned to %.40q", h.Number, machine, whose)
		mm.number = h.Number
		m.numbers[h.Number] = machine
	}
	if h.Number != mm.number || h.Seq != mm.seq || h.Pos != mm.pos || h.Token != mm.token || string(h.Bytes) != mm.head || h.Err != nil {
		want := engine.Head{Number: mm.number, Seq: mm.seq, Pos: mm.pos, Token: mm.token, Bytes: []byte(mm.head)}
		require.Equal(s.t, want, h, "head of %.40q", machine)
	}
}

// requireMachine loads the range want of a machine, and checks that the result matches the model.
func (m *model) requireMachine(s *subject, machine string, want engine.LoadRange) {
	s.t.Helper()
	h, items := s.load(machine, want)
	m.requireHead(s, machine, h)
	var expected []item
	if mm := m.machines[machine]; mm != nil {
		expected = mm.items(want)
	}
	if !slices.Equal(expected, items) {
		require.Equal(s.t, expected, items, "items of %.40q, want %+v", machine, want)
	}
}

// requireScan calls Scan, and checks that the delivered keys and heads match the model.
func (m *model) requireScan(s *subject, prefix, after string, limit int) {
	s.t.Helper()
	got := s.scan(prefix, after, limit)
	var keys []string
	for _, at := range got {
		keys = append(keys, at.machine)
	}
	require.Equal(s.t, scanned(m.keys(), prefix, after, limit), keys, "scan prefix %.40q after %.40q limit %d", prefix, after, limit)
	for _, at := range got {
		m.requireHead(s, at.machine, at.head)
	}
}

func (m *model) requireNote(s *subject, name string) {
	s.t.Helper()
	got, err := s.e.Note(s.ctx(), name)
	require.NoError(s.t, err)
	want, there := m.notes[name]
	require.Equal(s.t, there, got != nil, "whether note %q exists", name)
	require.Equal(s.t, want, string(got), "note %q", name)
}

// requireAll checks that the entire database matches the model. machines and notes list the names
// to read, and may include names that do not exist.
func (m *model) requireAll(s *subject, machines, notes []string) {
	s.t.Helper()
	m.requireScan(s, "", "", 0)
	for _, machine := range machines {
		m.requireMachine(s, machine, everything)
	}
	for _, name := range notes {
		m.requireNote(s, name)
	}
	m.requireFeed(s, 0)
	size, err := s.e.Size(s.ctx())
	require.NoError(s.t, err)
	require.Equal(s.t, int64(len(m.machines)), size.Machines)
	m.requireCounts(s)
}

// requireCounts checks that the engine's machine counts by kind and schema version match the model.
// It ignores phases, because some engines parse the phase from a head's bytes, which are random in
// these tests.
func (m *model) requireCounts(s *subject) {
	s.t.Helper()
	want, have := map[engine.Count]int64{}, map[engine.Count]int64{}
	for _, mm := range m.machines {
		want[engine.Count{Kind: mm.kind, Schema: mm.schema}]++
	}
	got, err := s.e.Counts(s.ctx())
	require.NoError(s.t, err)
	for _, c := range got {
		have[engine.Count{Kind: c.Kind, Schema: c.Schema}] += c.Machines
	}
	require.Equal(s.t, want, have)
}
