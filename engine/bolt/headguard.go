package bolt

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/format"
)

// If the disk loses a write to a page of heads, the page can revert to an older, valid version,
// with stale heads and without the latest machines. Only the checksum of all heads proves that this
// has not happened. With more than maxHeadsAtOpen machines, Open does not compute it. Instead:
//
//   - Open looks up the heads of the most recently created machines.
//   - The first read or write of each machine looks for events and snapshots beyond its head, which
//     a write would overwrite.
//   - A scrub computes the checksum.
//
// The first two only raise a suspicion, which the checksum then confirms or clears. Until a scrub
// has run, an older machine whose head is missing counts as not found. Creating it again gives it a
// new number, so its stored events and snapshots are not overwritten.

const (
	maxHeadsAtOpen = 100_000 // the default of config.maxHeadsAtOpen
	recentMachines = 256     // number of machines whose heads Open looks up
)

// hasRecentHeads reports whether each of the most recently created machines has its head.
func hasRecentHeads(tx *txn) bool {
	if !tx.numbers.there() {
		return false
	}
	cur := tx.numbers.cursor()
	k, v := cur.last()
	for range recentMachines {
		if k == nil {
			break
		}
		h, key, err := format.ParseValue(v, maxKey)
		if err != nil {
			return false
		}
		if head := tx.machines.get(key); len(head) < format.HeaderLen || format.PeekHeader(head).Number != h.Number {
			return false
		}
		k, v = cur.prev()
	}
	return true
}

// headGuard detects stale heads when Open has not verified all heads against the checksum of their
// bucket. Until that checksum is verified, the guard checks each head when it is first used. A nil
// guard accepts every head.
type headGuard struct {
	e        *Engine
	last     uint64 // the highest machine number at Open
	machines uint64 // the number of machines at Open

	mu        sync.Mutex
	confirmed map[uint64]uint64 // a bit for each machine number, by number/64

	comparing sync.Mutex
	matched   atomic.Bool           // the heads match their checksum
	lost      atomic.Pointer[error] // the error, if the heads do not match
}

func newHeadGuard(e *Engine) *headGuard {
	return &headGuard{e: e, last: e.counters.number, machines: e.counters.machines, confirmed: map[uint64]uint64{}}
}

// active reports whether the heads have yet to be verified against their checksum.
func (g *headGuard) active() bool { return g != nil && !g.matched.Load() }

// confirm checks h, the machine's head as read in tx. If the buckets contain events or snapshots
// beyond h, it verifies all heads, and returns an error that matches engine.ErrCorrupt if they do
// not match their checksum.
func (g *headGuard) confirm(tx *txn, machine string, h *storedHead) error {
	if !g.active() || h.number > g.last {
		return nil
	}
	word, bit := h.number/64, uint64(1)<<(h.number%64)
	g.mu.Lock()
	known := g.confirmed[word]&bit != 0
	g.mu.Unlock()
	if known {
		return nil
	}
	if !g.inMemtable(machine) && hasItemsAfter(tx, h, g.e.opt.maxValue()) {
		return g.compare(tx)
	}
	g.mu.Lock()
	g.confirmed[word] |= bit
	g.mu.Unlock()
	return nil
}

// inMemtable reports whether the memtable contains writes to a machine. If so, confirm need not
// check the machine's head, because those writes were already checked against it. Such a machine
// may also legitimately have events beyond its head, because a checkpoint stores events before
// heads.
func (g *headGuard) inMemtable(machine string) bool {
	if g.e.memtable == nil {
		return false
	}
	_, ok := g.e.memtable.latest(machine)
	return ok
}

// hasItemsAfter reports whether the buckets contain an event or a snapshot of h's machine with a
// seq greater than h.seq.
func hasItemsAfter(tx *txn, h *storedHead, limit int) bool {
	end := appendValueAfter(nil, h.number, engine.All)
	latest := func(t *tree) (seq uint64, ok bool) {
		k, v := t.cursor().before(end)
		number, seq, _, _ := splitValueKey(k)
		return seq, number == h.number && confirmed(k, v)
	}
	if seq, ok := latest(&tx.snapshots); ok && seq > h.seq {
		return true
	}
	first, ok := latest(&tx.events)
	if !ok {
		return false
	}
	r := blockReader{limit: limit}
	block, err := r.read(tx, h.number, first)
	return first > h.seq || err == nil && block.Last > h.seq
}

// compare verifies all heads against the checksum of their bucket. Later calls return the same
// verdict without repeating the work. A mismatch stops all writing.
func (g *headGuard) compare(tx *txn) error {
	g.comparing.Lock()
	defer g.comparing.Unlock()
	if err := g.err(); err != nil || g.matched.Load() {
		return err
	}
	if err := tx.sums.read(&tx.counters); err != nil {
		return err
	}
	var r engine.CheckReport
	c := bucketCheck{number: sumMachines}
	c.round(&tx.machines, 0)
	if c.addTo(&r, string(bucketMachines), tx.sums.of[sumMachines]); len(r.Differs) == 0 {
		g.matched.Store(true)
		return nil
	}
	err := lostPages(g.e, r.Differs[0].String())
	g.lost.Store(&err)
	g.e.checks.recheck.Store(true)
	go func() { // The caller is in a transaction.
		g.e.flushSession()
		g.e.halt(err)
	}()
	return err
}

// scrubbed is called when a scrub has compared all heads with their checksum; differs reports a
// mismatch. A scrub reads the disk, whereas the engine may be using an intact copy in the page
// cache. After a mismatch, scrubbed therefore also compares the heads that the engine sees, and
// writing stops only if they differ too.
func (g *headGuard) scrubbed(differs bool) {
	switch {
	case g == nil:
	case !differs:
		g.matched.Store(true)
	default:
		g.compareAll()
	}
}

// compareAll runs compare in its own transaction. A corrupt page also stops all writing.
func (g *headGuard) compareAll() {
	if err := g.e.view(g.compare); errors.Is(err, engine.ErrCorrupt) {
		g.e.halt(err)
	}
}

// err returns an error if the heads are known not to match their checksum, and nil otherwise.
// Readers report this error instead of "not found", because the machine's head may have been lost.
func (g *headGuard) err() error {
	if g == nil || g.lost.Load() == nil {
		return nil
	}
	return fmt.Errorf("%w: machines may be missing from the file, so a machine that was not found may have existed", *g.lost.Load())
}
