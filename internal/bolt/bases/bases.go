// Package bases reads and repairs corrupt base snapshots from their spare copies.
package bases

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/dictionary"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Spares reads the spare copies of base snapshots, and lists the bases that were found corrupt
// and have not been repaired yet.
//
// A log cannot be replayed without its base snapshot, which the engine calls pinned. So the bucket
// "bases" holds a spare copy of each, under the same key. The copy is stored and removed together
// with the snapshot. A corrupt base is read from its copy, and is repaired by the machine's next
// write.
type Spares struct {
	Dictionaries dictionary.Set // a spare copy may need one

	mu    sync.Mutex
	found map[uint64][]uint64 // seqs by machine number
}

// NoteCorrupt records that a base is corrupt, and reports whether that was not known yet.
func (c *Spares) NoteCorrupt(number, seq uint64) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.found[number], seq) {
		return false
	}
	if c.found == nil {
		c.found = map[uint64][]uint64{}
	}
	c.found[number] = append(c.found[number], seq)
	return true
}

// take returns the seqs of a machine's corrupt snapshots, and forgets them.
func (c *Spares) take(number uint64) []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	seqs := c.found[number]
	delete(c.found, number)
	return seqs
}

// Read reads the spare copy of a base snapshot. The caller owns the result.
func (c *Spares) Read(tx *buckets.Tx, number, seq uint64) (h format.Header, text []byte, err error) {
	h, payload, err := layout.JoinPieces(&tx.Bases, new(format.Joiner), number, seq, layout.MaxValue)
	switch {
	case err != nil:
		return h, nil, err
	case h.Type != format.TypeSnapshot || h.Number != number || h.Seq != seq:
		return h, nil, fmt.Errorf("the copy of the base snapshot has the header of another value: type %s, seq %d, machine number %d", h.Type, h.Seq, h.Number)
	}
	text, _, err = c.Dictionaries.Decode(nil, &h, payload)
	return h, bytes.Clone(text), err
}

// Repair rewrites the corrupt bases of a machine from their copies.
func (c *Spares) Repair(w *layout.Writer, number uint64) error {
	for _, seq := range c.take(number) {
		h, text, err := c.Read(w.Tx, number, seq)
		if err != nil {
			continue // it was dropped in the meantime
		}
		if _, err := w.Remove(&w.Tx.Snapshots, number, seq, seq); err != nil {
			return err
		}
		if err := w.Put(&w.Tx.Snapshots, h, text); err != nil {
			return err
		}
	}
	return nil
}
