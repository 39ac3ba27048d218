package journal

import (
	"encoding/binary"
	"io"
)

// Kept specifies what is retained for programs that are copying the file. Records after the LSN
// After are not overwritten, even if they are checkpointed. UpTo and Pin are written into the
// headers of later records: UpTo is the last LSN when the latest such program started, and Pin is
// the oldest transaction whose pages are retained. The zero Kept retains nothing.
type Kept struct{ After, UpTo, Pin uint64 }

// has reports whether a segment whose last LSN is end is retained.
func (k *Kept) has(end uint64) bool { return k.Pin > 0 && end > k.After }

// Keep sets what is retained. Append returns ErrKept when it reaches a retained segment.
func (j *Journal) Keep(k Kept) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.kept = k
}

// blankPlace is the place in the stamp of a block that has never held a record. The LSN of such a
// stamp is the last one that was assigned when the ring was created.
const blankPlace = ^uint64(0)

// Blank stamps all blocks of a new ring in value, which starts with the ring's head. A copy of the
// file then shows where a new ring has replaced the one that the copy should contain. last is the
// last LSN that was assigned.
func (h *Head) Blank(value []byte, last uint64) {
	for at := h.Start; at+Align <= min(h.Start+h.Segment*h.Segments, int64(len(value))); at += Align {
		binary.BigEndian.PutUint64(value[at:], last)
		binary.BigEndian.PutUint64(value[at+8:], blankPlace)
	}
}

// CopyEnd describes where the records end in a copy that was taken while the ring was being
// written.
type CopyEnd struct {
	// Complete reports that the copy contains every record that existed when copying began, because
	// the location of the next record still has its old content.
	Complete bool
	Beyond   []Record // intact records after the first missing one, in LSN order
	Pin      uint64   // of the latest record; see Kept
}

// ScanCopy is like Scan, but for a copy that was taken while the ring was being written. Its
// records may have gaps, because each block was copied at a different time. The result holds the
// records before the first missing one, which is a state that the ring once had.
func ScanCopy(f io.ReaderAt, r Range, id ID, salt Salt, checkpointed uint64) (*Scanned, CopyEnd, error) {
	var end CopyEnd
	rg, err := readRing(f, r, id, salt)
	if err != nil {
		return nil, end, err
	}
	s := &Scanned{ring: rg, salt: salt, checkpointed: checkpointed}
	var before Place // the latest checkpointed record
	latest := uint64(0)
	err = rg.walk(f, func(p Place, block []byte) bool {
		if !rg.body(block, p) {
			return false
		}
		if p.LSN > latest && rg.Format == formatRing {
			latest, end.Pin = p.LSN, binary.BigEndian.Uint64(block[32:])
		}
		if p.LSN > checkpointed {
			s.intact = append(s.intact, Record{p, rg.gather(make([]byte, p.Length), block, p)})
		} else if p.LSN > before.LSN {
			before = p
		}
		return true
	})
	if err != nil {
		return nil, end, err
	}
	s.settle(nil)
	run := 0
	for run < len(s.intact) && s.intact[run].LSN == checkpointed+uint64(run)+1 {
		if run > 0 && !rg.continues(s.intact[run-1].Place, s.intact[run].Place) {
			return nil, end, corruptf("record %d at offset %d does not follow record %d", s.intact[run].LSN, s.intact[run].Offset, s.intact[run-1].LSN)
		}
		run++
	}
	s.intact, end.Beyond = s.intact[:run], s.intact[run:]
	if run > 0 {
		before = s.intact[run-1].Place
	}
	if s.Last() < rg.until { // the ring started with more records, so it was created after copying began
		return s, end, nil
	}
	end.Complete, err = endsAfter(&rg, f, before, s.Last())
	return s, end, err
}

// endsAfter reports whether the ring had no record after last when copying began. before is the
// copy's last record, or the zero Place if it has none.
//
// A record disappears only if it is overwritten, so it is enough to look at the two places where
// the next record could be: directly after before, and at the start of the next segment. In
// addition, all other blocks must look like ring blocks, because the ring's pages may have been
// freed and reused.
func endsAfter(r *ring, f io.ReaderAt, before Place, last uint64) (bool, error) {
	if r.Format != formatRing {
		return false, nil
	}
	b := make([]byte, r.Segment)
	blocks, segment := uint64(r.Segments*r.Segment/Align), uint64(r.Segment/Align)
	next := []uint64{0}
	if before.LSN > 0 {
		if err := readFull(f, b[:stampSize], before.Offset); err != nil {
			return false, err
		}
		after := binary.BigEndian.Uint64(b[8:]) + uint64(Span(before.Length)/Align)
		next = []uint64{after, (after + segment - 1) / segment * segment}
	}
	for seg := range r.Segments {
		if err := readFull(f, b, r.base+seg*r.Segment); err != nil {
			return false, err
		}
		for i := int64(0); i < r.Segment; i += Align {
			at := uint64((seg*r.Segment + i) / Align)
			lsn, place := binary.BigEndian.Uint64(b[i:]), binary.BigEndian.Uint64(b[i+8:])
			if place != blankPlace && place%blocks != at && (lsn != 0 || place != 0) {
				return false, nil
			}
			for _, n := range next {
				if n%blocks == at && !stillFree(r, b[i:], n, before.LSN, last) {
					return false, nil
				}
			}
		}
	}
	return true, nil
}

// stillFree reports whether place did not hold the record after last when b, which starts there,
// was copied. before is the LSN of the latest intact record up to last, or 0 if there is none.
func stillFree(r *ring, b []byte, place, before, last uint64) bool {
	lsn := binary.BigEndian.Uint64(b)
	p, ok := r.header(b, int64(place%uint64(r.Segments*r.Segment/Align))*Align)
	switch {
	case lsn <= before: // from an earlier lap or an earlier Open, or never written
		return true
	case before == 0 && lsn <= last && !ok: // from an earlier Open
		return true
	case binary.BigEndian.Uint64(b[8:]) != place: // from a later lap, or another ring
		return false
	}
	if lsn != last+1 || !ok {
		return ok && p.LSN > last || lsn == last+1 // the record after last has bypassed the ring; or it was being written
	}
	for at := Align; at < int(Span(p.Length)); at += Align { // or it was being overwritten
		later, own := binary.BigEndian.Uint64(b[at:]), binary.BigEndian.Uint64(b[at+8:]) == place+uint64(at/Align)
		if later > lsn || later == lsn && !own {
			return false
		}
	}
	return true
}
