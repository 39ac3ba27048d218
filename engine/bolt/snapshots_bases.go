package bolt

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// corruptBases reads the spare copies of base snapshots, and lists the bases that were found corrupt
// and have not been repaired yet.
//
// A log cannot be replayed without its base snapshot, which the engine calls pinned. So the bucket
// "bases" holds a spare copy of each, under the same key. The copy is stored and removed together
// with the snapshot. A corrupt base is read from its copy, and is repaired by the machine's next
// write.
type corruptBases struct {
	dictionaries dictionaries // a spare copy may need one

	mu    sync.Mutex
	found map[uint64][]uint64 // seqs by machine number
}

// add records that a base is corrupt, and reports whether that was not known yet.
func (c *corruptBases) add(number, seq uint64) (first bool) {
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
func (c *corruptBases) take(number uint64) []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	seqs := c.found[number]
	delete(c.found, number)
	return seqs
}

// read reads the spare copy of a base snapshot. The caller owns the result.
func (c *corruptBases) read(tx *txn, number, seq uint64) (h format.Header, text []byte, err error) {
	h, payload, err := joinPieces(&tx.bases, new(format.Joiner), number, seq, maxValue)
	switch {
	case err != nil:
		return h, nil, err
	case h.Type != format.TypeSnapshot || h.Number != number || h.Seq != seq:
		return h, nil, fmt.Errorf("the copy of the base snapshot has the header of another value: type %s, seq %d, machine number %d", h.Type, h.Seq, h.Number)
	}
	text, _, err = c.dictionaries.decode(nil, &h, payload)
	return h, bytes.Clone(text), err
}

// copyOfBase returns the spare copy of a corrupt base snapshot. It fails with engine.ErrChanged if
// the machine's snapshots have changed since the load began.
func (l *loader) copyOfBase(seq uint64) (text []byte, err error) {
	e := l.e
	err = e.view(func(tx *txn) error {
		h, err := parseHead(tx.machines.get([]byte(l.key)), []byte(l.key))
		unchanged := err == nil && h.number == l.number && h.edits == l.fileHead.edits
		if l.headErr == nil && !unchanged {
			return engine.ErrChanged
		}
		_, text, err = e.checks.bases.read(tx, l.number, seq)
		return err
	})
	if err == nil {
		l.noteCopy(seq)
	}
	return text, err
}

// noteCopy records that a base snapshot had to be read from its spare copy, so that the machine's
// next write repairs it. It logs a warning the first time.
func (l *loader) noteCopy(seq uint64) {
	if first := l.e.checks.bases.add(l.number, seq); first {
		l.e.opt.logger.Warn("a machine's base snapshot is corrupt or missing; using its copy, so nothing is lost; the machine's next write will store the snapshot again", "file", l.e.path, "machine", l.key, "seq", seq)
	}
}

// repair rewrites the corrupt bases of a machine from their copies.
func (c *corruptBases) repair(w *bucketWriter, number uint64) error {
	for _, seq := range c.take(number) {
		h, text, err := c.read(w.tx, number, seq)
		if err != nil {
			continue // it was dropped in the meantime
		}
		if _, err := w.remove(&w.tx.snapshots, number, seq, seq); err != nil {
			return err
		}
		if err := w.put(&w.tx.snapshots, h, text); err != nil {
			return err
		}
	}
	return nil
}
