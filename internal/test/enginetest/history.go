package enginetest

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// testHistory runs a random sequence of operations on both the engine and the model, and compares
// the results.
func testHistory(s *subject) {
	seed := number(s, "ENGINETEST_SEED", long.Seed(s.t))
	ops := number(s, "ENGINETEST_OPS", uint64(long.N(s.t, 1_500, 200_000)))
	s.t.Logf("replay with ENGINETEST_SEED=%d ENGINETEST_OPS=%d", seed, ops)
	h := newRandomHistory(s, seed)
	for h.ops < int(ops) {
		h.group()
		h.reads()
		if h.one(8) {
			h.model.requireCounts(h.s)
		}
	}
	h.model.requireAll(s, h.machines, h.notes)
	s.reopen()
	h.model.requireAll(s, h.machines, h.notes)
	for what, n := range h.did {
		if ops < 5000 {
			break // There are too few operations for every type to occur.
		}
		require.Positive(s.t, n, "the random history has no %s", what)
	}
	s.t.Logf("%d operations: %v, positions %d, numbers %d", h.ops, h.did, h.model.pos, len(h.model.numbers))
}

func number(s *subject, name string, unset uint64) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return unset
	}
	n, err := strconv.ParseUint(text, 10, 64)
	require.NoError(s.t, err, name)
	return n
}

// randomHistory generates and runs the random operations of testHistory. The operations depend only
// on the seed and the engine's limits, so a failure can be reproduced.
type randomHistory struct {
	s        *subject
	rng      *rand.Rand
	model    *model
	machines []string
	notes    []string
	across   bool
	largest  int // maximum size of a value, in bytes
	ops      int
	did      map[string]int
	memos    [2][]engine.Memo  // indexed like machines
	cut      map[string]uint64 // by machine, the seq up to which the current group may remove events
}

func newRandomHistory(s *subject, seed uint64) *randomHistory {
	h := &randomHistory{
		s:        s,
		rng:      rand.New(rand.NewPCG(seed, 1)),
		model:    newModel(),
		machines: []string{"game\x001", "game\x0010", "game\x00100", "game\x002", "gam\x00e1", "g", "gg", "g\x00", "g\xff", "g\xff\xff", "h"},
		notes:    []string{"n", "nn", "n\x00", "kind/1", "g"},
		across:   s.e.Limits().AtomicAcross,
		largest:  40_000,
		did:      map[string]int{"write": 0, "refusal": 0, "purge": 0, "trim": 0, "restore": 0, "drop": 0, "skip": 0, "read": 0, "scan": 0, "note": 0},
	}
	for i := 0; i < len(hostileKeys); i += 2 {
		h.machines = append(h.machines, hostileKeys[i])
	}
	h.memos = [2][]engine.Memo{make([]engine.Memo, len(h.machines)), make([]engine.Memo, len(h.machines))}
	if limit := s.e.Limits().MaxStep; limit > 0 {
		h.largest = min(h.largest, limit/64)
	}
	return h
}

func (h *randomHistory) one(in int) bool { return h.rng.IntN(in) == 0 }

// end is the seq and the token that a machine's head has after its latest write.
type end struct {
	seq   uint64
	token [16]byte
}

// group commits a random group of steps, and compares the results with the model. While generating
// the steps, it tracks the seq and token that each machine will have, so that most steps are valid
// even if an earlier step of the group writes to the same machine.
func (h *randomHistory) group() {
	ahead := make(map[string]end)
	h.cut = map[string]uint64{}
	endOf := func(machine string) end {
		if at, ok := ahead[machine]; ok {
			return at
		}
		return end{h.model.seq(machine), h.model.token(machine)}
	}
	steps := make([]engine.Step, 1+h.rng.IntN(12))
	few := h.one(3) // few machines, for long chains
	for i := range steps {
		writes := 1
		if h.one(6) && (h.across || h.one(10)) {
			writes = 1 + h.rng.IntN(4)
		}
		var taken []string
		for range writes {
			machine := h.machine(few)
			for slices.Contains(taken, machine) {
				machine = h.machine(false)
			}
			taken = append(taken, machine)
			w := h.write(machine, endOf(machine))
			h.noteCut(&w)
			steps[i].Writes = append(steps[i].Writes, w)
		}
		if h.one(12) {
			h.poison(&steps[i])
			continue
		}
		if writes > 1 && !h.across {
			continue
		}
		for _, w := range steps[i].Writes {
			ahead[w.Machine] = end{w.Seq, w.Token}
			if w.Purge {
				ahead[w.Machine] = end{}
			}
		}
	}
	out := h.s.commit(steps...)
	for i := range steps {
		checkLimits := h.s.checkLimits
		if errors.Is(out[i].Err, engine.ErrTooLarge) { // Beyond its Limits, an engine may accept a step, but need not.
			checkLimits = h.s.e.Limits().Check
		}
		require.NoError(h.s.t, h.model.take(steps[i], checkLimits, out[i]), "step %d of %d after %d operations: %s", i, len(steps), h.ops, outline(steps[i]))
		h.count(steps[i], out[i])
	}
	for _, step := range steps {
		for _, w := range step.Writes {
			if h.one(8) {
				h.model.requireMachine(h.s, w.Machine, h.want(w.Machine))
			}
		}
	}
	h.ops += len(steps)
}

// outline describes a step for a failure message, omitting the bytes of its values.
func outline(step engine.Step) string {
	var b strings.Builder
	for _, w := range step.Writes {
		fmt.Fprintf(&b, "\n  machine %.40q from %d (token %x) to %d (token %x): %d events, snapshots", w.Machine, w.Expect, w.Was[:4], w.Seq, w.Token[:4], len(w.Events))
		for _, s := range w.Snapshots {
			fmt.Fprintf(&b, " %d", s.Seq)
		}
		fmt.Fprintf(&b, ", drop %v, trim to %d, restore %d, purge %v", w.Drop, w.TrimTo, len(w.Restore), w.Purge)
	}
	return b.String()
}

func (h *randomHistory) count(step engine.Step, r engine.Result) {
	if r.Err != nil {
		h.did["refusal"]++
		return
	}
	for _, w := range step.Writes {
		h.did["write"]++
		for what, is := range map[string]bool{"purge": w.Purge, "trim": w.TrimTo > 0, "restore": len(w.Restore) > 0, "drop": len(w.Drop) > 0, "skip": w.Seq > w.Expect+uint64(len(w.Events))} {
			if is {
				h.did[what]++
			}
		}
	}
}

func (h *randomHistory) machine(few bool) string {
	if few || h.one(2) {
		return h.machines[h.rng.IntN(6)]
	}
	return h.machines[h.rng.IntN(len(h.machines))]
}

// write returns a random valid write for a machine whose head has the seq and token given by at.
func (h *randomHistory) write(machine string, at end) engine.Write {
	expect := at.seq
	w := engine.Write{Machine: machine, Kind: h.rng.Uint32N(3), Schema: h.rng.Uint64N(5) << 40, Expect: expect}
	if h.one(2) {
		w.Was = at.token
	}
	if !h.one(3) { // Mix two callers' memos per machine with writes that have none.
		w.Memo = &h.memos[h.rng.IntN(2)][slices.Index(h.machines, machine)]
	}
	if h.one(60) {
		w.Purge = true
		return w
	}
	skip := uint64(0)
	if h.one(15) {
		skip = 1 + h.rng.Uint64N(20)
		if h.one(10) {
			skip <<= 20
		}
	}
	events := 1 + h.rng.IntN(4)
	if h.one(40) {
		events = int(h.s.items(uint64(events + h.rng.IntN(80))))
	}
	if h.one(12) && expect+skip > 0 {
		events = 0
	}
	for range events {
		w.Events = append(w.Events, h.s.event(engine.Event{Bytes: h.bytes(events), Terms: terms(h.rng.Uint64())}))
	}
	w.Seq = expect + skip + uint64(events)
	w.Head = h.bytes(2)
	for i := range w.Token {
		w.Token[i] = byte(h.rng.Uint32())
	}
	if expect == 0 && h.one(2) {
		w.Snapshots = append(w.Snapshots, engine.Snapshot{Seq: 0, Bytes: h.bytes(4)})
	}
	for h.one(5) {
		seq := w.Seq
		if h.one(3) {
			seq = h.near(machine, w.Seq)
		}
		w.Snapshots = append(w.Snapshots, engine.Snapshot{Seq: seq, Bytes: h.bytes(4)})
	}
	for h.one(8) {
		w.Drop = append(w.Drop, h.near(machine, w.Seq))
	}
	if h.one(25) {
		w.TrimTo = min(w.Seq, h.near(machine, w.Seq))
	} else if h.one(20) {
		w.Restore = h.removed(machine, expect)
	} else if h.s.e.Limits().InPlace && h.one(10) {
		w.Restore, w.InPlace = h.replacements(machine), true
	}
	return w
}

// noteCut updates h.cut for a write of the current group.
func (h *randomHistory) noteCut(w *engine.Write) {
	to := w.TrimTo
	if n := len(w.Restore); n > 0 && !w.InPlace {
		to = w.Restore[n-1].Seq
	} else if w.Purge {
		to = engine.All
	}
	h.cut[w.Machine] = max(h.cut[w.Machine], to)
}

// replacements returns new contents for a few of the events that the machine is sure to have.
func (h *randomHistory) replacements(machine string) (events []engine.StoredEvent) {
	mm := h.model.machines[machine]
	if mm == nil {
		return nil
	}
	for _, seq := range slices.Sorted(maps.Keys(mm.events)) {
		if seq > h.cut[machine] && h.one(1+len(mm.events)/3) {
			pos := mm.events[seq].pos
			ev := engine.Event{Bytes: h.bytes(8), Terms: terms(h.rng.Uint64())}
			ev.Terms.Time = h.model.about[pos].Time
			events = append(events, engine.StoredEvent{Event: h.s.event(ev), Seq: seq, Pos: pos})
		}
	}
	return events
}

// removed returns events for Write.Restore: all of the machine's trimmed events up to the seq
// expect, or a random subset of them.
func (h *randomHistory) removed(machine string, expect uint64) []engine.StoredEvent {
	if h.model.machines[machine] == nil {
		return nil
	}
	some := h.one(2)
	return slices.DeleteFunc(h.model.removed(machine), func(o engine.StoredEvent) bool { return o.Seq > expect || (some && h.one(3)) })
}

// near returns a random seq that is not greater than last. The seq is either close to last, or is
// the seq of one of the machine's snapshots.
func (h *randomHistory) near(machine string, last uint64) uint64 {
	at := last - min(last, h.rng.Uint64N(50))
	if mm := h.model.machines[machine]; mm != nil {
		var seqs []uint64
		for seq := range mm.snapshots {
			seqs = append(seqs, seq)
		}
		slices.Sort(seqs)
		if len(seqs) > 0 && h.one(2) {
			at = seqs[h.rng.IntN(len(seqs))]
		}
	}
	return min(at, last)
}

// bytes returns a random value, which is usually short. Its argument is the number of such values
// in the write: the more there are, the less likely each is to be long.
func (h *randomHistory) bytes(of int) []byte {
	n := h.rng.IntN(120)
	switch {
	case h.one(20):
		n = 0
	case h.one(30 * of):
		n = h.rng.IntN(6000)
	case h.one(150 * of):
		n = h.rng.IntN(h.largest + 1)
	}
	n = min(n, h.largest)
	if h.one(2) {
		return []byte(strings.Repeat(string(rune('a'+h.rng.IntN(26))), n))
	}
	return block(n, h.rng.Uint64())
}

// poison makes a random change to the step that most likely makes it invalid. The model later
// determines whether the engine must reject the step.
func (h *randomHistory) poison(step *engine.Step) {
	w := &step.Writes[h.rng.IntN(len(step.Writes))]
	switch h.rng.IntN(11) {
	case 10:
		w.Was = [16]byte{byte(h.rng.Uint32())}
	case 0:
		w.Expect++
		w.Seq++
	case 1:
		w.Expect -= min(w.Expect, 1)
	case 2:
		w.Expect = h.rng.Uint64N(10)
		w.Seq = w.Expect + uint64(len(w.Events))
	case 3:
		w.Seq = max(w.Expect+uint64(len(w.Events)), 1) - 1
	case 4:
		w.Machine = ""
	case 5:
		step.Writes = append(step.Writes, *w)
	case 6:
		w.Snapshots = append(w.Snapshots, engine.Snapshot{Seq: w.Seq + 1})
	case 7:
		w.TrimTo = w.Seq + 1
	case 8:
		w.Expect += 1 << 40
		w.Seq += 1 << 40
	case 9:
		w.TrimTo, w.Restore = 0, []engine.StoredEvent{{Seq: w.Expect + 1, Pos: 1}}
	}
}

// want returns a random range for a Load of the machine.
func (h *randomHistory) want(machine string) engine.LoadRange {
	if h.one(4) {
		return everything
	}
	seq := h.model.seq(machine)
	bound := func() uint64 {
		switch h.rng.IntN(5) {
		case 0:
			return 0
		case 1:
			return engine.All
		case 2:
			return seq
		default:
			return h.near(machine, seq+1)
		}
	}
	return engine.LoadRange{
		Snapshot:   engine.SnapshotSelection(h.rng.IntN(3)),
		SnapshotTo: bound(),
		Events:     !h.one(5),
		After:      bound(),
		To:         bound(),
		Newest:     h.one(2),
	}
}

// query returns a query with random terms and a random range of positions.
func (h *randomHistory) query() engine.Query {
	q := engine.Query{Newest: h.one(2)}
	at := func() uint64 { return h.model.pos - min(h.model.pos, h.rng.Uint64N(300)) }
	if h.one(2) {
		q.After = at()
	}
	if h.one(2) {
		q.Before = at()
	}
	t := terms(h.rng.Uint64())
	if h.one(2) {
		q.Name, q.Origin = t.Name, t.Origin
	}
	if h.one(3) {
		q.From, q.To = t.From, t.To
	}
	if h.one(3) {
		q.Actor = t.Actor
	}
	if h.one(4) {
		q.MinTime, q.MaxTime = -(1 << 62), t.Time
	}
	if h.one(5) {
		q.Kind = h.model.about[at()].kind
	}
	return q
}

// reads runs a few random reads and compares the results with the model. Occasionally it also
// changes a note, reopens the engine, or compares the entire store.
func (h *randomHistory) reads() {
	for h.one(2) {
		machine := h.machine(false)
		h.model.requireMachine(h.s, machine, h.want(machine))
		h.ops++
		h.did["read"]++
	}
	if h.one(10) {
		prefix, after := "", ""
		if h.one(2) {
			prefix = h.machine(false)
			prefix = prefix[:h.rng.IntN(min(len(prefix), 5)+1)]
		}
		if h.one(2) {
			after = h.machine(false)
		}
		h.model.requireScan(h.s, prefix, after, h.rng.IntN(8))
		h.ops++
		h.did["scan"]++
	}
	if h.one(10) {
		h.note()
		h.ops++
	}
	if h.one(50) {
		h.model.requireFeed(h.s, h.model.pos-min(h.model.pos, h.rng.Uint64N(200)))
		h.model.requireQuery(h.s, h.query())
		h.ops++
	}
	if h.one(60) {
		h.model.requireAll(h.s, h.machines, h.notes)
	}
	if h.one(120) {
		h.s.reopen()
		h.model.requireAll(h.s, h.machines, h.notes)
	}
}

func (h *randomHistory) note() {
	name := h.notes[h.rng.IntN(len(h.notes))]
	h.did["note"]++
	switch h.rng.IntN(4) {
	case 0:
		h.model.requireNote(h.s, name)
	case 1:
		require.NoError(h.s.t, h.s.e.SetNote(h.s.ctx(), name, nil))
		delete(h.model.notes, name)
	default:
		value := append([]byte{}, h.bytes(4)...)
		h.model.notes[name] = string(value)
		require.NoError(h.s.t, h.s.e.SetNote(h.s.ctx(), name, value))
		overwrite(value)
	}
}
