package core

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A hint is a warning, logged once per kind, that the application uses the library in a needlessly
// expensive way.

// kindHints holds the evidence for each hint about one kind; see tallyHint.
type kindHints struct {
	slowWalks     atomic.Int32 // see noteWalk
	wastefulSaves atomic.Int32 // see noteSave
	flood         floodWatch   // see noteDelta
}

// tallyHint decides when to log a one-time warning. It increments count if evidence is true, and
// otherwise decrements it, but not below zero. It returns true only once, when count reaches limit.
func tallyHint(count *atomic.Int32, evidence bool, limit int32) bool {
	n := count.Load()
	switch {
	case n >= limit:
	case evidence:
		return count.Add(1) == limit
	case n > 0:
		count.CompareAndSwap(n, n-1)
	}
	return false
}

// These constants determine when noteWalk suggests Kind.Normalized: once a kind's slow
// normalizations outnumber its other ones by hintAfter. A normalization is slow if it takes longer
// than both Apply and slowWalk. slowWalk is several times as long as the rest of a write takes.
const (
	hintAfter = 256
	slowWalk  = 50 * time.Microsecond
)

// noteWalk takes the time that Apply took and the time that normalizing the state took (walk). If
// normalizing dominates the cost of a kind's events, it logs a suggestion to set Kind.Normalized,
// once per kind.
func (db *DB) noteWalk(m *Machine, t *EventType, apply, walk time.Duration, size int) {
	k := m.Kind
	if k.settler == nil || t.settled || k.normal.declared || k.Recorded {
		return
	}
	slow := walk > max(apply, slowWalk)
	warn := tallyHint(&k.hints.slowWalks, slow, hintAfter)
	if warn {
		db.Log.Warn("events spend most of their time normalizing the state after Apply: see Kind.Normalized for how to skip that",
			"kind", k.Name, "id", m.ID, "took", walk.Round(time.Microsecond), "bytes", size)
	}
}

// A Save is wasteful if the state has at least largeState bytes and has barely changed. A warning
// is logged once a kind's wasteful saves outnumber its other saves of large states by
// wastefulSaves.
const (
	wastefulSaves = 32
	largeState    = 8 << 10 // encoded bytes
)

// noteSave warns, once per kind, about an application that keeps saving nearly the same state.
func (db *DB) noteSave(m *Machine, enc []byte) {
	k := m.Kind
	count := &k.hints.wastefulSaves
	if len(enc) < largeState || !m.Exists() {
		return
	}
	alreadyWarned := count.Load() >= wastefulSaves
	if alreadyWarned || k.StateType.PkgPath() == codec.KeepPackage {
		return
	}
	wasteful := mostlySameBytes(m.encoded.state, enc)
	warn := tallyHint(count, wasteful, wastefulSaves)
	if warn {
		db.Log.Warn("Save keeps storing the whole state although little has changed: to store only the changes, use package "+codec.KeepPackage+", or append events instead",
			"kind", k.Name, "id", m.ID, "bytes", len(enc))
	}
}

// mostlySameBytes estimates whether most of b also occurs in a. b must have at least largeState
// bytes. It takes a few short pieces of b and looks for each near the corresponding offset in a, so
// its cost does not depend on the size.
func mostlySameBytes(a, b []byte) bool {
	const (
		pieces    = 16
		length    = 24      // of a piece, in bytes
		reach     = 1 << 10 // how far from its offset a piece is looked for
		mayDiffer = 3       // how many pieces may be missing
	)
	missing := 0
	for i := range pieces {
		at := (2*i + 1) * len(b) / (2 * pieces)
		near := func(center int) bool {
			from, to := max(0, center-reach), min(len(a), center+reach)
			return from < to && bytes.Contains(a[from:to], b[at:at+length])
		}
		if !near(at) && !near(at+len(a)-len(b)) {
			missing++
			if missing > mayDiffer {
				return false
			}
		}
	}
	return true
}
