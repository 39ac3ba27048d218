package core

import (
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file warns if recording floods the disk. It looks for a simulation with a fixed tick:
// one machine that keeps storing heavy records, at the pace of a game loop. Totals for the kind
// would prove nothing, because many card games together write just as much.

// A record is heavy if its delta meets all of these limits.
const (
	heavyDelta    = 1 << 10 // the least size in bytes, which is several times a card game's move
	heavyPerEvent = 4       // the least multiple of the event, which is stored without Recorded too
	heavyShare    = 16      // the state is at most this many times as large; a bank changes less of itself
)

// A streak is a flood if it lasts for floodTime, most of its records are heavy, and those arrive at
// the rate of ticks. Bots and tests that play at full speed are faster.
const (
	floodTime    = 20 * time.Second
	floodPause   = 2 * time.Second // a longer time without a heavy record ends a streak
	minFloodRate = 4               // heavy records per second
	maxFloodRate = 250
)

// A streak is a series of one machine's records that begins and ends with a heavy one.
type streak struct {
	id                string
	firstSeq, lastSeq uint64
	began, latest     time.Time
	heavy, bytes      int // the number of heavy records after the first, and the size of their deltas
}

// rate returns how many of something there are per second, if the streak has n of them.
func (s *streak) rate(n int) int { return int(float64(n) / s.latest.Sub(s.began).Seconds()) }

// floods reports whether a streak that has lasted for floodTime is a flood.
func (s *streak) floods() bool {
	mostlyHeavy := 2*uint64(s.heavy) > s.lastSeq-s.firstSeq
	rate := s.rate(s.heavy)
	return mostlyHeavy && rate >= minFloodRate && rate <= maxFloodRate
}

// A floodWatch follows the streak of one machine of a kind at a time, so that machines need no
// memory for it.
type floodWatch struct {
	mu      sync.Mutex
	current streak
	found   bool
}

// add takes a heavy record, whose delta has size bytes. It returns the kind's first flood, once.
func (w *floodWatch) add(id string, seq uint64, now time.Time, size int) (flood streak, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &w.current
	if w.found {
		return streak{}, false
	}
	if now.Sub(s.latest).Abs() > floodPause {
		*s = streak{id: id, firstSeq: seq, lastSeq: seq, began: now, latest: now}
	}
	if id != s.id || seq <= s.lastSeq { // A write that is rejected leaves its seq to the next one.
		return streak{}, false
	}
	s.lastSeq = seq
	s.latest = now
	s.heavy++
	s.bytes += size
	if now.Sub(s.began) < floodTime {
		return streak{}, false
	}
	flood = *s
	*s = streak{}
	w.found = flood.floods()
	return flood, w.found
}

// noteDelta warns, once per kind, if recording stores much of the state at every tick of a game.
// env is the draft's next record, for which recordState has been called.
func (d *Draft) noteDelta(env *record.Envelope) {
	size := len(env.Delta)
	if size < heavyDelta || size < heavyPerEvent*len(env.Payload) || size < len(d.recorded)/heavyShare {
		return
	}
	m := d.Machine
	if s, ok := m.Kind.flood.add(m.ID, d.Seq+1, TimeOf(env.Time), size); ok {
		d.DB.Log.Warn("recording stores much of the state at every tick of a game, which floods the disk: set Kind.Unrecorded for this kind, so that only the events are stored; see docs/REALTIME.md",
			"kind", m.Kind.Name, "id", m.ID, "bytes_per_event", s.bytes/s.heavy, "bytes_per_second", s.rate(s.bytes))
	}
}
