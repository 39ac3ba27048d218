package bolt

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// corruptBases lists the base snapshots that were found corrupt and have not been repaired yet.
//
// A log cannot be replayed without its base snapshot, which the engine calls pinned. So the bucket
// "bases" holds a spare copy of each, under the same key. The copy is stored and removed together
// with the snapshot. A corrupt base is read from its copy, and is repaired by the machine's next
// write.
type corruptBases struct {
	mu    sync.Mutex
	found map[uint64][]uint64 // seqs by machine number
}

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

// readBase reads the spare copy of a base snapshot. The caller owns the result.
func (d *dictionaries) readBase(tx *txn, number, seq uint64, limit int) (h format.Header, text []byte, err error) {
	if !tx.bases.there() {
		return h, nil, fmt.Errorf("the spare copy of the base snapshot is missing")
	}
	var j format.Joiner
	h, payload, err := joinPieces(&tx.bases, &j, number, seq, limit)
	switch {
	case err != nil:
		return h, nil, err
	case h.Type != format.TypeSnapshot || h.Number != number || h.Seq != seq:
		return h, nil, fmt.Errorf("the copy of the base snapshot has the header of another value: type %s, seq %d, machine number %d", h.Type, h.Seq, h.Number)
	case h.Codec != format.Shared:
		text, _, err = format.Decode(nil, h.Codec, payload, h.Raw)
		return h, bytes.Clone(text), err
	}
	d.readAll(tx)
	id, err := format.DictionaryID(payload)
	cached, ok := d.known.Load(id)
	if err != nil || !ok {
		return h, nil, fmt.Errorf("the compression dictionary for the copy of the base snapshot is missing")
	}
	text, _, err = cached.(*format.Dictionary).Decode(nil, payload, h.Raw)
	return h, text, err
}

// copyOfBase returns the spare copy of a corrupt base snapshot. It fails with engine.ErrChanged if
// the machine's snapshots have changed since the load began.
func (l *loader) copyOfBase(seq uint64) (text []byte, err error) {
	e := l.e
	err = e.view(func(tx *txn) error {
		h, err := parseHead(tx.machines.get([]byte(l.key)), []byte(l.key), e.opt.maxValue())
		unchanged := err == nil && h.number == l.number && h.edits == l.fileHead.edits
		if l.headErr == nil && !unchanged {
			return engine.ErrChanged
		}
		_, text, err = e.dictionaries.readBase(tx, l.number, seq, e.opt.maxValue())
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

// repairBases rewrites the corrupt bases of a machine from their copies.
func repairBases(b *batch, m *machineState) error {
	number := m.head.number
	if number == 0 || number != m.before.number {
		return nil
	}
	for _, seq := range b.dictionaries.e.checks.bases.take(number) {
		h, text, err := b.dictionaries.readBase(b.buckets.tx, number, seq, b.opt.maxValue())
		if err != nil {
			continue // it was dropped in the meantime
		}
		if _, err := b.buckets.remove(&b.buckets.tx.snapshots, number, seq, seq); err != nil {
			return err
		}
		if err := b.buckets.put(&b.buckets.tx.snapshots, h, text); err != nil {
			return err
		}
	}
	return nil
}

// copiedBases limits the total size of the spare copies of base snapshots that an upgrade of the
// file format creates. This keeps the upgrade from taking much longer than reading the file. The
// remaining machines get a copy when their next base is stored.
const copiedBases = 64 << 20

// copyBases creates the spare copies of the base snapshots in an older file that has none yet, up
// to the limit copiedBases.
func copyBases(b *batch, tx *txn) error {
	type key struct{ number, seq uint64 }
	var pinned []key
	size := 0
	cur := tx.snapshots.cursor()
	for k, v := cur.first(); k != nil && size < copiedBases; k, v = cur.next() {
		number, seq, piece, ok := splitValueKey(k)
		if !ok || piece > 0 || len(v) < format.HeaderLen {
			continue
		}
		if format.PeekHeader(v).Codec == format.Shared { // a base has no dictionary
			continue
		}
		pinned = append(pinned, key{number, seq})
		size += len(v)
	}
	var j format.Joiner
	for _, k := range pinned {
		h, payload, err := joinPieces(&tx.snapshots, &j, k.number, k.seq, b.opt.maxValue())
		matchesKey := h.Type == format.TypeSnapshot && h.Number == k.number && h.Seq == k.seq
		if err != nil || !matchesKey {
			continue // reading the machine reports it
		}
		text, _, err := format.Decode(nil, h.Codec, payload, h.Raw)
		if err != nil || !record.Pinned(text) {
			continue
		}
		if err := b.buckets.put(&tx.bases, h, text); err != nil {
			return err
		}
	}
	return nil
}
