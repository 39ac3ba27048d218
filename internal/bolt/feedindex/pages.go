package feedindex

import (
	"fmt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// PageKey is the range of positions that an index page covers.
type PageKey struct{ First, Last uint64 }

// Size returns how many positions the page covers.
func (k PageKey) Size() uint64 { return k.Last - k.First + 1 }

// ParsePageKey parses the key of a page, or of one of its pieces.
func ParsePageKey(k []byte) (s PageKey, ok bool) {
	s.First, s.Last, _, ok = buckets.SplitValueKey(k)
	return s, ok && s.Last >= s.First && s.First > 0
}

// PageAt returns the range of the index page that covers pos, and true. If no page covers pos,
// it returns the range of uncovered positions around pos, limited to 1 through last, and false. A
// page whose header does not match its key counts as missing.
func PageAt(tx *buckets.Tx, pos, last uint64) (s PageKey, there bool) {
	unindexed := PageKey{1, last}
	cur := tx.Positions.Cursor()
	key := buckets.AppendValueAfter(nil, pos, engine.All)
	for k, v := cur.Before(key); k != nil; k, v = cur.Prev() {
		if s, ok := confirmedPage(k, v); ok {
			if s.Last >= pos {
				return s, true
			}
			unindexed.First = s.Last + 1
			break
		}
	}
	for k, v := cur.Seek(key); k != nil; k, v = cur.Next() {
		if s, ok := confirmedPage(k, v); ok {
			unindexed.Last = min(last, s.First-1)
			break
		}
	}
	return unindexed, false
}

// confirmedPage returns the range of the index page that is stored, in whole or in part, as the
// bucket entry k, v. ok is false if the header of v does not match the key.
func confirmedPage(k, v []byte) (s PageKey, ok bool) {
	s, ok = ParsePageKey(k)
	return s, ok && buckets.HeaderMatchesKey(k, v)
}

// ReadPage appends the entries of a page to dst.
func ReadPage(tx *buckets.Tx, s PageKey, j *format.Joiner, dst []format.IndexEntry) ([]format.IndexEntry, error) {
	payload, err := joinPage(&tx.Positions, format.TypeIndexPage, s, j, format.PageLimit)
	if err == nil {
		dst, err = format.ParsePage(payload, s.First, dst)
	}
	if err != nil {
		return dst, fmt.Errorf("positions %d to %d: %w", s.First, s.Last, err)
	}
	return dst, nil
}

// ReadSummary reads the summary of a page into c; ok is false if the page has none.
func ReadSummary(tx *buckets.Tx, s PageKey, j *format.Joiner, c *format.PageSummary) (ok bool, err error) {
	if s.Size() < MinSummarized {
		return false, nil
	}
	payload, err := joinPage(&tx.Indexes, format.TypePageSummary, s, j, format.SummaryLimit)
	if err == nil {
		err = c.Parse(payload)
	}
	return err == nil, err
}

// joinPage reads the page, or the summary, that is stored under s in t.
func joinPage(t *buckets.Tree, want format.Type, s PageKey, j *format.Joiner, limit int) ([]byte, error) {
	h, payload, err := layout.JoinPieces(t, j, s.First, s.Last, limit)
	if err != nil {
		return nil, err
	}
	if h.Type != want || h.Number != s.First || h.Seq != s.Last {
		return nil, fmt.Errorf("index value does not match the key that it is stored under: it is a %s for positions %d to %d", h.Type, h.Number, h.Seq)
	}
	payload, _, err = format.Decode(nil, h.Codec, payload, h.Raw)
	return payload, err
}
