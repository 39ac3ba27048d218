package layout

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// Session is the state that each write transaction saves for the next Open. It is stored as an
// optional field of the counters. The zero value stands for
// a missing field, and makes Open run a full check on a file that was not closed.
type Session struct {
	transaction uint64 // ID of the transaction that stored the session
	Boot        uint64 // identifies the boot of the host; 0 if unknown
	Time        int64  // in microseconds since 1970
	Recheck     bool   // corruption was found: the next Open for writing checks everything
	Scrub       ScrubProgress
	Unjournaled bool          // the transaction's process wrote without the journal; a field of its own
	Sweep       SweepProgress // a field of its own
}

// ScrubProgress is the partial checksum of the bucket that a scrub is reading. It lets a scrub that
// resumes after a restart still compare the bucket with its checksum.
type ScrubProgress struct {
	bucket int         // number of the bucket; 0 if there is no progress
	total  buckets.Sum // the bucket's stored checksum; found is obsolete if that has changed
	found  buckets.Sum // of the entries before upTo
	upTo   []byte
}

const (
	fieldSession     = 1 // number of the field
	fieldUnjournaled = 3 // number of the field that is present if Session.Unjournaled is set
	fieldSweep       = 5 // number of the field that holds Session.Sweep, unless that is zero
	sweepLen         = 16
	sessionLen       = 58 // without ScrubProgress.upTo

	// longestProgressKey is the maximum length of a stored ScrubProgress.upTo. It keeps the value
	// that holds the counters and the session below LongestMeta.
	longestProgressKey = 900
)

// append appends the stored form. It is big-endian, with these lengths in bytes: transaction (8),
// boot (8), time (8), recheck (1), bucket number (1), the bucket's total and partial checksum, each
// as entries (8) and sum (8), and the key.
func (s *Session) append(b []byte) []byte {
	for _, n := range []uint64{s.transaction, s.Boot, uint64(s.Time)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	recheck := byte(0)
	if s.Recheck {
		recheck = 1
	}
	p := &s.Scrub
	b = append(b, recheck, byte(p.bucket))
	for _, n := range []uint64{p.total.Entries, p.total.Sum, p.found.Entries, p.found.Sum} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return append(b, p.upTo...)
}

// parseSession returns the session in the stored counters, or the zero value.
func parseSession(counters []byte) Session {
	_, payload, err := format.ParseValue(counters, LongestMeta)
	if err != nil || len(payload) < countersLen {
		return Session{}
	}
	b, err := format.Field(payload[countersLen:], fieldSession)
	if err != nil || len(b) < sessionLen || b[25] >= buckets.NumberLimit {
		return Session{}
	}
	unjournaled, _ := format.Field(payload[countersLen:], fieldUnjournaled)
	at := func(i int) uint64 { return binary.BigEndian.Uint64(b[i:]) }
	return Session{
		transaction: at(0),
		Boot:        at(8),
		Time:        int64(at(16)),
		Recheck:     b[24] != 0,
		Scrub: ScrubProgress{
			bucket: int(b[25]),
			total:  buckets.Sum{Entries: at(26), Sum: at(34)},
			found:  buckets.Sum{Entries: at(42), Sum: at(50)},
			upTo:   bytes.Clone(b[sessionLen:]),
		},
		Unjournaled: len(unjournaled) > 0,
		Sweep:       parseSweep(payload[countersLen:]),
	}
}

// parseSweep returns the progress of the index's sweep from the fields of the counters, or the zero
// value.
func parseSweep(fields []byte) SweepProgress {
	b, _ := format.Field(fields, fieldSweep)
	if len(b) < sweepLen {
		return SweepProgress{}
	}
	return SweepProgress{Next: binary.BigEndian.Uint64(b), Removed: binary.BigEndian.Uint64(b[8:])}
}

// Put stores the session at the end of a write transaction. It sets the transaction's ID, the time,
// and the progress of a running scrub. It leaves missing or corrupt counters as they are.
func (s *Session) Put(tx *buckets.Tx) error {
	h, payload, err := format.ParseValue(tx.Counters.Get(buckets.CountersKey), LongestMeta)
	if err != nil || len(payload) < countersLen {
		return nil
	}
	if err := tx.LoadSums(); err != nil {
		return err
	}
	s.transaction = tx.ID()
	s.Time = time.Now().UnixMicro()
	if c := tx.Check; c.Resumable() && len(c.UpTo) <= longestProgressKey {
		s.Scrub = ScrubProgress{bucket: c.Number, total: tx.Sums.Of[c.Number], found: c.Found.Plus(tx.Checked), upTo: c.UpTo}
	}
	fields := []format.Numbered{{Number: fieldSession, Bytes: s.append(nil)}}
	if s.Unjournaled {
		fields = append(fields, format.Numbered{Number: fieldUnjournaled, Bytes: []byte{1}})
	}
	if p := s.Sweep; p != (SweepProgress{}) {
		b := binary.BigEndian.AppendUint64(nil, p.Next)
		fields = append(fields, format.Numbered{Number: fieldSweep, Bytes: binary.BigEndian.AppendUint64(b, p.Removed)})
	}
	payload = format.AppendFields(slices.Clip(payload[:countersLen]), fields...)
	h.Raw = uint32(len(payload))
	return tx.Counters.Put(buckets.CountersKey, format.AppendValue(nil, &h, payload, nil))
}

// Resume returns a buckets.Check that continues from p. It returns nil if there is no progress, or if
// the bucket has changed since p was saved.
func (p *ScrubProgress) Resume(tx *buckets.Tx) *buckets.Check {
	if p.bucket == 0 || tx.ReadSums() != nil || tx.Sums.Of[p.bucket] != p.total {
		return nil
	}
	return &buckets.Check{Number: p.bucket, UpTo: p.upTo, Found: p.found, Scrubbed: true}
}

// SameBoot reports whether s was stored by the file's latest transaction, whose ID is latest, and
// the host has not restarted since; boot identifies its current boot. If so, everything that the process wrote is in the page cache
// or on the disk, however the process ended.
func (s *Session) SameBoot(latest, boot uint64) bool {
	return s.transaction == latest && s.Boot != 0 && s.Boot == boot
}

// SweepProgress is the part of the index's sweep that survives a restart.
type SweepProgress struct {
	Next    uint64 // the position at which the next round starts; 0 means the last one
	Removed uint64 // the number of removed events for which no round has run yet
}
