package read

import (
	"cmp"
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/feedindex"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Rebuild recovers index entries from the events, for positions that no index page covers
// because a page is missing or corrupt. It reads all blocks in short
// transactions and keeps a bounded number of entries: those with the lowest positions, or the
// highest if latest is set.
type Rebuild struct {
	reader   *Reader
	Within   feedindex.PageKey // the positions that entries cover
	latest   bool
	Machines map[uint64]string // keys by machine number
	Entries  []format.IndexEntry
	blocks   layout.BlockReader
}

// RebuildIndex builds the index entries for the positions in within by reading all stored
// events. If there are more than Reader.Gathered entries, it keeps only the lowest positions, or
// the highest if latest is set. The within field of the result is the range that the kept entries
// cover.
func (reader *Reader) RebuildIndex(ctx context.Context, within feedindex.PageKey, latest bool) (*Rebuild, error) {
	r := &Rebuild{reader: reader, Within: within, latest: latest, Machines: map[uint64]string{}}
	err := reader.Scan(ctx, "", "", 0, func(machine string, h engine.Head) error {
		r.Machines[h.Number] = machine // a corrupt head has number 0, which no block uses
		return nil
	})
	if err != nil {
		return nil, err
	}
	from := []byte{0}
	for from != nil {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		err := reader.View(func(tx *buckets.Tx) error {
			from = r.readRound(tx, from)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	r.sortAndLimit()
	return r, nil
}

// readRound reads up to Reader.ReadBytes of blocks, and returns the key at which to continue, or
// nil at the end. It skips corrupt blocks, which Load reports.
func (r *Rebuild) readRound(tx *buckets.Tx, from []byte) []byte {
	read := 0
	cur := tx.Events.Cursor()
	for k, v := cur.Seek(from); k != nil; k, v = cur.Next() {
		number, seq, piece, ok := buckets.SplitValueKey(k)
		if !ok || piece > 0 {
			continue
		}
		if read >= r.reader.ReadBytes {
			return append([]byte(nil), k...)
		}
		read += len(v)
		r.addBlock(tx, number, seq)
	}
	return nil
}

// addBlock adds the entries for those events of a block whose positions are in r.Within.
func (r *Rebuild) addBlock(tx *buckets.Tx, number, seq uint64) {
	b, err := r.blocks.Read(tx, number, seq)
	if err != nil || b.LastPos < r.Within.First || b.FirstPos > r.Within.Last {
		return
	}
	for ev, ok := b.Next(); ok; ev, ok = b.Next() {
		if ev.Pos >= r.Within.First && ev.Pos <= r.Within.Last {
			r.Entries = append(r.Entries, format.IndexEntry{Pos: ev.Pos, Number: number, Seq: ev.Seq, Time: ev.Time, Terms: feedindex.HashesOf(b.Header.Kind, ev.Bytes)})
		}
	}
	if len(r.Entries) > 2*r.reader.Gathered {
		r.sortAndLimit()
	}
}

// sortAndLimit sorts the entries, and drops those that exceed the limit Reader.Gathered.
func (r *Rebuild) sortAndLimit() {
	slices.SortFunc(r.Entries, func(a, b format.IndexEntry) int { return cmp.Compare(a.Pos, b.Pos) })
	limit := r.reader.Gathered
	over := len(r.Entries) - limit
	switch {
	case over <= 0:
	case r.latest:
		r.Entries = slices.Delete(r.Entries, 0, over)
		r.Within.First = r.Entries[0].Pos
	default:
		r.Entries = r.Entries[:limit]
		r.Within.Last = r.Entries[limit-1].Pos
	}
}
