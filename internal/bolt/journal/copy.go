package journal

import (
	"encoding/binary"
	"io"
)

// Kept specifies what is retained so that other programs, such as cp, can copy the file while it is
// being written. The zero Kept retains nothing.
//
// Records with an LSN above After are not overwritten, even if they are checkpointed. UpTo is the
// LSN that the journal had reached when the latest of those programs started. Pin is the ID of the
// oldest bbolt transaction whose pages the caller retains for them. UpTo and Pin are written into
// the header of each new record.
type Kept struct{ After, UpTo, Pin uint64 }

// retains reports whether k forbids overwriting a segment whose last record has the LSN end.
func (k *Kept) retains(end uint64) bool { return k.Pin > 0 && end > k.After }

// Keep sets which records must not be overwritten because the file is being copied. Append returns
// ErrKept when it reaches a segment with such a record.
func (j *Journal) Keep(k Kept) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.kept = k
}

// blankPlace marks a block that has never held a record: it is stored instead of the block number
// in the block's stamp. The LSN in such a stamp is the last LSN that had been assigned when the
// ring was created.
const blankPlace = ^uint64(0)

// Blank marks all blocks of a new ring as unused, by stamping them with last and blankPlace. value
// holds the bytes of the ring, starting with its head, and last is the last LSN that was assigned.
//
// The new ring may replace an older one while another program is copying the file. The stamps then
// let ScanCopy detect that the copy may lack records of the older ring.
func (h *Head) Blank(value []byte, last uint64) {
	end := min(h.Start+h.Segment*h.Segments, int64(len(value)))
	for at := h.Start; at+Align <= end; at += Align {
		binary.BigEndian.PutUint64(value[at:], last)
		binary.BigEndian.PutUint64(value[at+8:], blankPlace)
	}
}

// CopyEnd describes where the records end in a copy that was taken while the ring was being
// written.
type CopyEnd struct {
	// Complete reports that the copy contains every record that existed when copying began. That is
	// certain if the blocks where the next record would be still have their old content.
	Complete bool
	Beyond   []Record // intact records after the first missing one, in LSN order
	Pin      uint64   // the Kept.Pin stored in the latest record
}

// ScanCopy is like Scan, but for a copy of the file that was taken while the ring was being
// written. Records may be missing from such a copy, because each block was copied at a different
// time. The result holds only the records before the first missing one, so it is a state that the
// ring really had at some time.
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
		if !rg.bodyIntact(block, p) {
			return false
		}
		if p.LSN > latest && rg.Format == formatRing {
			latest = p.LSN
			end.Pin = binary.BigEndian.Uint64(block[32:])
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
	s.sortAndDeduplicate(nil)
	run := 0
	for run < len(s.intact) && s.intact[run].LSN == checkpointed+uint64(run)+1 {
		if run > 0 && !rg.mayFollow(s.intact[run-1].Place, s.intact[run].Place) {
			return nil, end, corruptf("record %d at offset %d does not follow record %d", s.intact[run].LSN, s.intact[run].Offset, s.intact[run-1].LSN)
		}
		run++
	}
	end.Beyond = s.intact[run:]
	s.intact = s.intact[:run]
	if run > 0 {
		before = s.intact[run-1].Place
	}
	if s.Last() < rg.until { // the ring started with more records, so it was created after copying began
		return s, end, nil
	}
	end.Complete, err = endsAfter(&rg, f, before, s.Last())
	return s, end, err
}

// endsAfter reports whether the copy f is complete: whether the original ring had no record with an
// LSN above last when copying began. The argument before locates the copy's last record, and is the
// zero Place if the copy has no records.
//
// A record disappears only if it is overwritten, so it is enough to look at the places where
// the next record could be. In addition, all other blocks must look like ring blocks, because the
// ring's pages may have been freed and reused.
func endsAfter(r *ring, f io.ReaderAt, before Place, last uint64) (bool, error) {
	if r.Format != formatRing {
		return false, nil
	}
	b := make([]byte, r.Segment)
	blocks := uint64(r.Segments * r.Segment / Align)
	next, err := placesAfter(r, f, before)
	if err != nil {
		return false, err
	}
	for seg := range r.Segments {
		if err := readFull(f, b, r.base+seg*r.Segment); err != nil {
			return false, err
		}
		for i := int64(0); i < r.Segment; i += Align {
			at := uint64((seg*r.Segment + i) / Align)
			lsn, place := binary.BigEndian.Uint64(b[i:]), binary.BigEndian.Uint64(b[i+8:])
			stamped := place == blankPlace || place%blocks == at
			zeroed := lsn == 0 && place == 0
			if !stamped && !zeroed {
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

// placesAfter returns the block numbers at which the record after p can start: directly after p, and
// at the start of the next segment. If Resume has repeated p in one of those places, the same two
// places after the repetition count too. p is the zero Place if there is no record.
func placesAfter(r *ring, f io.ReaderAt, p Place) ([]uint64, error) {
	if p.LSN == 0 {
		return []uint64{0}, nil
	}
	segment := uint64(r.Segment / Align)
	after := func(start uint64) []uint64 {
		end := start + uint64(Span(p.Length)/Align)
		return []uint64{end, (end + segment - 1) / segment * segment}
	}
	var stamp [stampSize]byte
	if err := readFull(f, stamp[:], p.Offset); err != nil {
		return nil, err
	}
	places := after(binary.BigEndian.Uint64(stamp[8:]))
	for _, n := range places {
		block := n % (uint64(r.Segments) * segment)
		if err := readFull(f, stamp[:], r.base+int64(block)*Align); err != nil {
			return nil, err
		}
		if binary.BigEndian.Uint64(stamp[:]) == p.LSN && binary.BigEndian.Uint64(stamp[8:]) == n {
			return append(places, after(n)...), nil
		}
	}
	return places, nil
}

// stillFree examines one location in a copy where record last+1 could be. It reports whether that
// record had not yet been completely written there when the location was copied. If the record may
// have been there and been overwritten, the result is false.
//
// place is the block number that the record's stamp would have, and b holds the copied bytes from
// that block on. Among the copy's intact records with LSNs up to last, the latest has the LSN given
// in the argument before. That argument is 0 if there is no such record.
func stillFree(r *ring, b []byte, place, before, last uint64) bool {
	lsn := binary.BigEndian.Uint64(b)
	p, ok := r.parseHeader(b, int64(place%uint64(r.Segments*r.Segment/Align))*Align)
	switch {
	case lsn <= before: // from an earlier lap or an earlier Open, or never written
		return true
	case lsn <= last && !ok: // from an earlier Open, as is a torn record whose LSN was used again
		return true
	case binary.BigEndian.Uint64(b[8:]) != place: // from a later lap, or another ring
		return false
	}
	if lsn != last+1 || !ok {
		bypassed := ok && p.LSN > last // A later record is here, so record last+1 has bypassed the ring.
		beingWritten := lsn == last+1
		return bypassed || beingWritten
	}
	for at := Align; at < int(Span(p.Length)); at += Align { // check whether a later write has overwritten part of the record
		blockLSN, blockPlace := binary.BigEndian.Uint64(b[at:]), binary.BigEndian.Uint64(b[at+8:])
		misplaced := blockLSN == lsn && blockPlace != place+uint64(at/Align)
		if blockLSN > lsn || misplaced {
			return false
		}
	}
	return true
}
