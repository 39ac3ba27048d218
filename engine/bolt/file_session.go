package bolt

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/bolt/memtable"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// session is the state that each write transaction saves for the next Open. It is stored as an
// optional field of the counters. The zero value stands for
// a missing field, and makes Open run a full check on a file that was not closed.
type session struct {
	transaction uint64 // ID of the transaction that stored the session
	boot        uint64 // identifies the boot of the host; 0 if unknown
	time        int64  // in microseconds since 1970
	recheck     bool   // corruption was found: the next Open for writing checks everything
	scrub       scrubProgress
	unjournaled bool          // the transaction's process wrote without the journal; a field of its own
	sweep       sweepProgress // a field of its own
}

// scrubProgress is the partial checksum of the bucket that a scrub is reading. It lets a scrub that
// resumes after a restart still compare the bucket with its checksum.
type scrubProgress struct {
	bucket int       // number of the bucket; 0 if there is no progress
	total  bucketSum // the bucket's stored checksum; found is obsolete if that has changed
	found  bucketSum // of the entries before upTo
	upTo   []byte
}

const (
	fieldSession     = 1 // number of the field
	fieldUnjournaled = 3 // number of the field that is present if session.unjournaled is set
	fieldSweep       = 5 // number of the field that holds session.sweep, unless that is zero
	sweepLen         = 16
	sessionLen       = 58 // without scrubProgress.upTo

	// longestProgressKey is the maximum length of a stored scrubProgress.upTo. It keeps the value
	// that holds the counters and the session below longestMeta.
	longestProgressKey = 900
)

// append appends the stored form. It is big-endian, with these lengths in bytes: transaction (8),
// boot (8), time (8), recheck (1), bucket number (1), the bucket's total and partial checksum, each
// as entries (8) and sum (8), and the key.
func (s *session) append(b []byte) []byte {
	for _, n := range []uint64{s.transaction, s.boot, uint64(s.time)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	recheck := byte(0)
	if s.recheck {
		recheck = 1
	}
	p := &s.scrub
	b = append(b, recheck, byte(p.bucket))
	for _, n := range []uint64{p.total.entries, p.total.sum, p.found.entries, p.found.sum} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return append(b, p.upTo...)
}

// parseSession returns the session in the stored counters, or the zero value.
func parseSession(counters []byte) session {
	_, payload, err := format.ParseValue(counters, longestMeta)
	if err != nil || len(payload) < countersLen {
		return session{}
	}
	b, err := format.Field(payload[countersLen:], fieldSession)
	if err != nil || len(b) < sessionLen || b[25] >= sumLen {
		return session{}
	}
	unjournaled, _ := format.Field(payload[countersLen:], fieldUnjournaled)
	at := func(i int) uint64 { return binary.BigEndian.Uint64(b[i:]) }
	return session{
		transaction: at(0),
		boot:        at(8),
		time:        int64(at(16)),
		recheck:     b[24] != 0,
		scrub: scrubProgress{
			bucket: int(b[25]),
			total:  bucketSum{at(26), at(34)},
			found:  bucketSum{at(42), at(50)},
			upTo:   bytes.Clone(b[sessionLen:]),
		},
		unjournaled: len(unjournaled) > 0,
		sweep:       parseSweep(payload[countersLen:]),
	}
}

// parseSweep returns the progress of the index's sweep from the fields of the counters, or the zero
// value.
func parseSweep(fields []byte) sweepProgress {
	b, _ := format.Field(fields, fieldSweep)
	if len(b) < sweepLen {
		return sweepProgress{}
	}
	return sweepProgress{next: binary.BigEndian.Uint64(b), removed: binary.BigEndian.Uint64(b[8:])}
}

// putSession stores the session at the end of a write transaction. It leaves missing or corrupt
// counters as they are.
func (e *Engine) putSession(tx *txn) error {
	h, payload, err := format.ParseValue(tx.counters.get(countersLast), longestMeta)
	if err != nil || len(payload) < countersLen {
		return nil
	}
	if err := tx.loadSums(); err != nil {
		return err
	}
	s := session{transaction: tx.id(), boot: e.opt.seams.bootID(), time: time.Now().UnixMicro(), recheck: e.checks.recheck.Load()}
	if c := tx.check; c.resumable() && len(c.upTo) <= longestProgressKey {
		s.scrub = scrubProgress{bucket: c.number, total: tx.sums.of[c.number], found: c.found.plus(tx.checked), upTo: c.upTo}
	}
	fields := []format.Numbered{{Number: fieldSession, Bytes: s.append(nil)}}
	unjournaled := e.unjournaled
	if e.opt.copied { // A backup describes its original.
		unjournaled = e.wasUnjournaled
	}
	if unjournaled {
		fields = append(fields, format.Numbered{Number: fieldUnjournaled, Bytes: []byte{1}})
	}
	if p := e.batch.sweep.sweepProgress; p != (sweepProgress{}) {
		b := binary.BigEndian.AppendUint64(nil, p.next)
		fields = append(fields, format.Numbered{Number: fieldSweep, Bytes: binary.BigEndian.AppendUint64(b, p.removed)})
	}
	payload = format.AppendFields(slices.Clip(payload[:countersLen]), fields...)
	h.Raw = uint32(len(payload))
	return tx.counters.put(countersLast, format.AppendValue(nil, &h, payload, nil))
}

// flushSession stores the session in a transaction of its own. If that fails, the next transaction
// stores it.
func (e *Engine) flushSession() {
	_ = withoutWrites(e, func() error { return e.update(func(*txn) error { return nil }) })
}

// requestFullCheck makes the next Open for writing check the entire file. It must not be called in
// a transaction.
func (e *Engine) requestFullCheck() {
	if !e.checks.recheck.Swap(true) {
		e.flushSession()
	}
}

// resume returns a bucketCheck that continues from p. It returns nil if there is no progress, or if
// the bucket has changed since p was saved.
func (p *scrubProgress) resume(tx *txn) *bucketCheck {
	if p.bucket == 0 || tx.sums.read(&tx.counters) != nil || tx.sums.of[p.bucket] != p.total {
		return nil
	}
	return &bucketCheck{number: p.bucket, upTo: p.upTo, found: p.found, scrubbed: true}
}

// sameBoot reports whether s was stored by the file's latest transaction, whose ID is latest, and
// the host has not restarted since. If so, everything that the process wrote is in the page cache
// or on the disk, however the process ended.
func (s *session) sameBoot(latest uint64, o *config) bool {
	return s.transaction == latest && s.boot != 0 && s.boot == o.seams.bootID()
}

// changeSlack is the default of config.changeSlack.
const changeSlack = time.Minute

// changedLast reports whether the process that stored s appears to be the last one that changed the
// file. changed is the file's change time. It must be within slack of the session's transaction, or
// of the latest events in the journal. Otherwise the file may have been overwritten with a copy
// that was made during writes. The inode would not reveal that, because overwriting keeps it.
func (s *session) changedLast(changed time.Time, entries []memtable.Entry, slack time.Duration) bool {
	near := func(micros int64) bool { return changed.Sub(time.UnixMicro(micros)).Abs() <= slack }
	if near(s.time) {
		return true
	}
	for _, entry := range slices.Backward(entries) {
		events := 0
		found := false
		err := eachWrite(entry.Payload, func(w *format.StepWrite) bool {
			for i := range w.Events {
				events++
				found = found || near(w.Events[i].Time)
			}
			return true
		})
		if err != nil || events > 0 {
			return found
		}
	}
	return false
}
