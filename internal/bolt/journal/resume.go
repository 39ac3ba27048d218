package journal

import (
	"encoding/binary"
	"fmt"
)

// Resume opens a scanned ring for writing without requiring a checkpoint. The records in s stay in
// the ring, and new records are appended after them.
//
// All records in s are durable, except possibly the latest. The process that wrote that record may
// have exited before its sync, or because the sync failed. A later sync of the same pages does not
// necessarily make the record durable. Resume therefore appends it again, with the new salt. None
// of the records may be used until Resume returns.
//
// s.CanResume must have returned true. salt must be the result of s.NextSalt. After the scan and
// before Resume, the caller must commit salt together with the checkpointed LSN that it passed to
// Scan.
func Resume(f File, r Range, s *Scanned, salt Salt) (*Journal, error) {
	if !s.CanResume() || salt.Until != s.Last() || seed(salt.Older) != s.ring.seed {
		return nil, fmt.Errorf("%w: the journal cannot be resumed with this salt", ErrSaltUsed)
	}
	rg := s.ring
	rg.seed = seed(salt.Own)
	rg.older = s.ring.seed
	rg.until = salt.Until
	if !rg.aligned(r) {
		return nil, fmt.Errorf("%w: the journal's records start at offset %d, and the page size is %d", ErrMisaligned, rg.base, r.page())
	}
	latest := &s.intact[len(s.intact)-1]
	var stamp [stampSize]byte
	if err := readFull(f, stamp[:], latest.Offset); err != nil {
		return nil, err
	}
	rg.lap = binary.BigEndian.Uint64(stamp[8:]) / uint64(rg.Segments*rg.Segment/Align)
	j := newJournal(f, rg, s.checkpointed)
	at := latest.Offset - rg.base
	j.segment = at / rg.Segment
	j.fill = at%rg.Segment + rg.span(latest.Length)
	for i := range s.intact {
		j.trackRecord(s.intact[i].Place)
		if (s.intact[i].Offset-rg.base)/rg.Segment != j.segment {
			j.sealed = s.intact[i].LSN
		}
	}
	j.last = latest.LSN - 1
	var g Group
	if _, err := g.Write(latest.Payload); err != nil {
		return nil, err
	}
	_, err := j.Append(&g)
	return j, err
}

// NextSalt returns a new salt to pass to Resume. The result also includes the current salt, so that
// the records in s remain valid.
func (s *Scanned) NextSalt() Salt {
	next := NewSalt()
	next.Older = s.salt.Own
	next.Until = s.Last()
	return next
}

// CanResume reports whether Resume can continue the ring. The ring must have records that are not
// checkpointed, all with the same salt, and space to append the latest one again.
func (s *Scanned) CanResume() bool {
	r := &s.ring
	n := len(s.intact)
	twoSalts := r.until > s.checkpointed && r.older != r.seed
	if n == 0 || !r.Writable() || twoSalts {
		return false
	}
	latest := s.intact[n-1]
	at := latest.Offset - r.base
	need := r.span(latest.Length)
	if at%r.Segment+2*need <= r.Segment {
		return true
	}
	next := (at/r.Segment + 1) % r.Segments
	for i := range s.intact {
		if (s.intact[i].Offset-r.base)/r.Segment == next {
			return false
		}
	}
	return true
}
