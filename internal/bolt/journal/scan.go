package journal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// Scanned holds the records of a ring that are not checkpointed.
type Scanned struct {
	Torn *Place // the interrupted write, if its header is intact; it was never acknowledged

	ring         ring
	salt         Salt
	checkpointed uint64
	intact       []Record // in LSN order
}

// Record is one group as it was appended.
type Record struct {
	Place
	Payload []byte
}

// Scan searches every block of the ring in r for records that have the given salt and an LSN after
// checkpointed. The ring must belong to the file with the given ID. Scan writes nothing.
//
// The records must have the LSNs checkpointed+1, checkpointed+2 and so on, and each must lie
// directly after the previous one or at the start of the next segment. Each record is written only
// after the previous one was synced. So if a record is missing, but even the header of a later
// record exists, the ring is corrupt and Scan returns a *CorruptError. If the error's Lost field is
// set, Scan also returns the intact records. They may be used for a salvage, but never for a
// replay.
//
// Scan allocates a buffer of one segment, and the payloads of the records.
func Scan(f io.ReaderAt, r Range, id ID, salt Salt, checkpointed uint64) (*Scanned, error) {
	rg, err := readRing(f, r, id, salt)
	if err != nil {
		return nil, err
	}
	s := &Scanned{ring: rg, salt: salt, checkpointed: checkpointed}
	var torn []Place
	err = s.ring.walk(f, func(p Place, block []byte) bool {
		switch {
		case p.LSN <= checkpointed:
			return false
		case !rg.bodyIntact(block, p):
			torn = append(torn, p)
			return false
		}
		s.intact = append(s.intact, Record{p, rg.gather(make([]byte, p.Length), block, p)})
		return true
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(torn, func(a, b Place) int { return cmp.Compare(a.LSN, b.LSN) })
	torn = s.sortAndDeduplicate(torn)
	if err := s.checkSequence(torn); err != nil {
		return s, err
	}
	return s, nil
}

// walk calls fn for each block that starts with a valid record header, passing the bytes from there
// to the end of the segment. fn returns true if the record is intact, and the walk then skips the
// record's other blocks. Otherwise the walk continues with the next block.
func (r *ring) walk(f io.ReaderAt, fn func(p Place, block []byte) bool) error {
	b := make([]byte, r.Segment)
	for seg := range r.Segments {
		first := seg * r.Segment
		if err := readFull(f, b, r.base+first); err != nil {
			return fmt.Errorf("journal: read segment %d: %w", seg, err)
		}
		r.written = max(r.written, r.latestStamp(b, first))
		for at := int64(0); at < r.Segment; {
			p, ok := r.parseHeader(b[at:], first+at)
			if ok && fn(p, b[at:]) {
				at += r.span(p.Length)
			} else {
				at += Align
			}
		}
	}
	return nil
}

// LatestWritten returns the highest LSN of which the ring in r has a trace, whatever its salt. It is
// meant for a ring that is being discarded, so it ignores what follows an unreadable segment.
func LatestWritten(f io.ReaderAt, r Range, h Head) uint64 {
	rg := ring{Head: h, base: r.Offset + h.Start}
	_ = rg.walk(f, func(Place, []byte) bool { return false })
	return rg.written
}

// stampLimit is larger than any real LSN or block number in a stamp. A stamp with a value this
// large is garbage, such as a power failure may leave, and is ignored.
const stampLimit = 1 << 48

// latestStamp returns the highest LSN in the stamps of the segment b at offset first.
func (r *ring) latestStamp(b []byte, first int64) (latest uint64) {
	if r.Format != formatRing {
		return 0
	}
	blocks := uint64(r.Segments * r.Segment / Align)
	for at := int64(0); at < r.Segment; at += Align {
		lsn, place := binary.BigEndian.Uint64(b[at:]), binary.BigEndian.Uint64(b[at+8:])
		if lsn >= stampLimit {
			continue
		}
		ownPlace := place < stampLimit && place%blocks == uint64((first+at)/Align)
		// A later ring may have reused these pages at another offset.
		startsRecord := place < stampLimit && binary.BigEndian.Uint32(b[at+16:]) == recordMagic
		if place == blankPlace || ownPlace || startsRecord {
			latest = max(latest, lsn)
		}
	}
	return latest
}

// checkSequence returns a *CorruptError unless the intact records are consecutive and at most the
// last write was interrupted. torn lists the records that have a valid header but a corrupt body.
// If the last write was interrupted, checkSequence sets s.Torn.
func (s *Scanned) checkSequence(torn []Place) error {
	corrupt := func(lost uint64, reason string, args ...any) error {
		return &CorruptError{Reason: fmt.Sprintf(reason, args...), Checkpointed: s.checkpointed, Lost: lost, Whole: s.places(), Torn: torn}
	}
	end := s.checkpointed
	for i, p := range s.intact {
		if p.LSN != end+1 {
			if p.LSN == end {
				return corrupt(end, "record %d occurs twice, at offsets %d and %d", p.LSN, s.intact[i-1].Offset, p.Offset)
			}
			return corrupt(end+1, "record %d is corrupt, but record %d at offset %d is intact", end+1, p.LSN, p.Offset)
		}
		if i > 0 && !s.ring.mayFollow(s.intact[i-1].Place, p.Place) {
			return corrupt(p.LSN, "record %d at offset %d does not follow record %d at %d", p.LSN, p.Offset, end, s.intact[i-1].Offset)
		}
		end = p.LSN
	}
	for _, p := range torn {
		if p.LSN != end+1 || len(torn) > 1 {
			return corrupt(min(p.LSN, end+1), "record %d at offset %d is corrupt and is not the last write", p.LSN, p.Offset)
		}
		if n := len(s.intact); n > 0 && !s.ring.mayFollow(s.intact[n-1].Place, p) {
			return corrupt(p.LSN, "torn record %d at offset %d does not follow record %d", p.LSN, p.Offset, end)
		}
		s.Torn = &p
	}
	// If something was written after the apparent last record, the file mixes several points in
	// time. Only one write can be in flight when a process dies or the power fails: the write of
	// record end+1, or of the record that Resume appends again.
	if written := max(s.ring.written, s.ring.until); written > end+1 {
		return corrupt(end+1, "the records end at %d, but %d was written: the file was copied while the original was in use", end, written)
	}
	return nil
}

// follows reports whether record b is where Append would put it after record a: directly after a,
// or at the start of the next segment if b does not fit there.
func (r *ring) follows(a, b Place) bool {
	at := a.Offset - r.base
	want := at + r.span(a.Length)
	if at%r.Segment+r.span(a.Length)+r.span(b.Length) > r.Segment {
		want = (at/r.Segment + 1) % r.Segments * r.Segment
	}
	return b.Offset-r.base == want
}

// sortAndDeduplicate sorts s.intact by LSN, and removes the duplicate that Resume creates by
// appending a record a second time. It keeps the later copy if that copy is intact. torn lists the
// records with a corrupt body, and sortAndDeduplicate returns that list without the duplicate.
func (s *Scanned) sortAndDeduplicate(torn []Place) []Place {
	slices.SortFunc(s.intact, func(a, b Record) int { return cmp.Compare(a.LSN, b.LSN) })
	until := s.ring.until
	if until == 0 {
		return torn
	}
	i, intact := slices.BinarySearchFunc(s.intact, until, func(r Record, lsn uint64) int { return cmp.Compare(r.LSN, lsn) })
	twice := intact && i+1 < len(s.intact) && s.intact[i+1].LSN == until
	if twice && bytes.Equal(s.intact[i].Payload, s.intact[i+1].Payload) {
		if s.ring.follows(s.intact[i].Place, s.intact[i+1].Place) {
			s.intact[i] = s.intact[i+1]
		}
		s.intact = slices.Delete(s.intact, i+1, i+2)
	}
	seen := intact // one copy of the record is accounted for
	return slices.DeleteFunc(torn, func(p Place) bool {
		if p.LSN != until {
			return false
		}
		duplicate := seen
		seen = true
		return duplicate
	})
}

// mayFollow reports whether the location of record b is valid for the successor of record a. It is
// like follows, but allows a gap before and after the record that Resume appended a second time.
func (r *ring) mayFollow(a, b Place) bool {
	if r.follows(a, b) {
		return true
	}
	appendedAgain := a.LSN == r.until || b.LSN == r.until
	return r.until > 0 && appendedAgain
}

// Last returns the LSN of the last record, or the checkpointed LSN if there are no records. After a
// successful Scan, the transaction that stores the records elsewhere must store this value as the
// new checkpointed LSN.
func (s *Scanned) Last() uint64 { return s.checkpointed + uint64(s.Len()) }

// Len returns the number of records.
func (s *Scanned) Len() int { return len(s.intact) }

// Records returns the records in LSN order. The caller owns their bytes.
func (s *Scanned) Records() []Record { return s.intact }

func (s *Scanned) places() []Place {
	places := make([]Place, len(s.intact))
	for i := range s.intact {
		places[i] = s.intact[i].Place
	}
	return places
}
