package savepoint

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/keystore"
)

// storedLog is the stored log of one machine. Package machinelog reads it, and the methods here
// convert the problems that it finds to this package's errors.
type storedLog struct {
	machinelog.Log
	kind *kind
	id   string
}

// logOf returns the stored log of a machine. It includes the records that are so far only in the
// journal.
func (db *DB) logOf(k *kind, id string) storedLog { return storedLog{db.logAt(k.keyOf(id)), k, id} }

// logAt is like logOf, but takes the machine's engine key.
func (db *DB) logAt(key string) machinelog.Log { return machinelog.Log{Source: db.eng, Key: key} }

// in returns a storedLog for the same machine that reads from c instead of the engine.
func (l storedLog) in(c *machinelog.Copy) storedLog {
	l.Source = c
	return l
}

// read walks a range of the log and returns the machine's head, both as stored and parsed. It
// returns an error if the machine does not exist.
func (l storedLog) read(ctx context.Context, r machinelog.Range, fn func(*machinelog.Entry) error) (head engine.Head, h record.Head, err error) {
	if head, err = l.Walk(ctx, r, fn); err != nil {
		return head, h, wrapEngineError(l.kind, l.id, err)
	}
	if head.Number == 0 {
		return head, h, notFoundError(newMachine(l.kind, l.id))
	}
	if err := h.Parse(head.Bytes, l.Key); err != nil {
		return head, h, corrupt(l.kind, l.id, "head", head.Seq, err)
	}
	return head, h, nil
}

// readHead is like read, but reads only the head.
func (l storedLog) readHead(ctx context.Context) (engine.Head, record.Head, error) {
	return l.read(ctx, machinelog.Range{}, nil)
}

// base returns the snapshot with which the log starts. seq is the seq of that snapshot, as given by
// the head's Base.
func (l storedLog) base(ctx context.Context, seq uint64) (*record.Snapshot, error) {
	s, err := l.Snapshot(ctx, seq)
	if err != nil || s != nil {
		return s, wrapEngineError(l.kind, l.id, err)
	}
	if _, _, err := l.readHead(ctx); err != nil { // It may have been purged in the meantime.
		return nil, err
	}
	return nil, corrupt(l.kind, l.id, "snapshot", seq, machinelog.ErrMissing)
}

// all returns the range of everything that the kind stores for a machine.
func (l storedLog) all() machinelog.Range {
	if !l.kind.strategy.keepsEvents() {
		return machinelog.Snapshots(engine.All)
	}
	return machinelog.Snapshots(engine.All).AndRecords(engine.All)
}

// lost returns the error for an entry that cannot be read.
func (l storedLog) lost(e *machinelog.Entry) error {
	switch {
	case e.IsSnapshot:
		return corrupt(l.kind, l.id, "snapshot", e.Seq, e.Err)
	case e.Missing():
		return l.missing(e.Seq, e.Last)
	}
	return corrupt(l.kind, l.id, "event", e.Seq, e.Err)
}

// missing returns the error for missing records, whose seqs are the range [from, to].
func (l storedLog) missing(from, to uint64) error {
	return corrupt(l.kind, l.id, "event", from, &GapError{From: from, To: to, Why: machinelog.ErrMissing})
}

// restorable converts archived records of the machine to the form in which an engine restores them.
// It also returns their total size.
func (l storedLog) restorable(ctx context.Context, records []archive.Record) (events []engine.StoredEvent, size int64, err error) {
	_, err = l.in(&machinelog.Copy{Records: records}).Walk(ctx, machinelog.Records(0, engine.All), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return l.lost(e)
		}
		events = append(events, engine.StoredEvent{Seq: e.Seq, Pos: e.Pos, Event: engine.Event{Bytes: e.Bytes, Terms: e.Record.Terms()}})
		size += int64(len(e.Bytes))
		return nil
	})
	return events, size, err
}

// rebuildable reports whether a rebuild that failed with err may succeed from a different starting
// point. That is the case if stored bytes were corrupt or missing, or if the application cannot use
// them.
func rebuildable(err error) bool {
	var p *ProgramError
	return damaged(err) || errors.As(err, &p)
}

// unreadable reports whether err means that one machine cannot be read, although the database
// works. A pass over all machines continues after such an error.
func unreadable(err error) bool {
	return damaged(err) || isProgramError(err) || errors.Is(err, ErrQuarantined) || errors.Is(err, keystore.ErrNoKey)
}

// damaged reports whether err means that stored bytes are corrupt or missing.
func damaged(err error) bool {
	var c *CorruptError
	return errors.As(err, &c)
}

// corrupt returns the error for a stored value that cannot be used for the reason why. It is a
// *CorruptError, unless the value is intact and only this application cannot use it. In that case
// the error matches ErrNewer, ErrProgram or keystore.ErrNoKey, or is why itself.
func corrupt(k *kind, id, part string, seq uint64, why error) error {
	if errors.Is(why, ErrNewer) || errors.Is(why, record.ErrNewer) {
		return fmt.Errorf("%w: %s %d of %s %q: %w", ErrNewer, part, seq, k.name, id, why)
	}
	if isProgramError(why) || errors.Is(why, keystore.ErrNoKey) {
		return why
	}
	if isProgramFault(why) {
		path, _ := shapeError(why)
		return &ProgramError{Kind: k.name, ID: id, Part: part, Seq: seq, Path: path, Why: why}
	}
	return &CorruptError{Kind: k.name, ID: id, Part: part, Seq: seq, Why: why}
}

// A source holds copies of machines outside the file. A rebuild uses it when the state cannot be
// reconstructed from the file. A source need not be trusted: its data is accepted only if it
// matches the digest in the machine's head.
type source interface {
	// Name identifies the source in reports and logs. It must not be "snapshot", "new" or
	// "replaced", which refer to data in the file.
	Name() string
	// Find returns the latest snapshot of a machine at or before record to, in the same bytes as it
	// was stored in the file, and as many of the following records as the source has. The records
	// of an erasable machine are decrypted. If there is no snapshot, the error matches
	// fs.ErrNotExist.
	Find(ctx context.Context, kind, id string, to uint64) (*machinelog.Copy, error)
}

// originsOf returns the machines that a machine was forked from, given its stored seq and head.
func (db *DB) originsOf(ctx context.Context, k *kind, id string, seq uint64, h record.Head) (record.Origins, error) {
	mayStartWithFork := h.Base != 0 && seq != h.Base && k.strategy.keepsEvents()
	if h.Origins != 0 || !mayStartWithFork {
		return h.Origins, nil
	}
	// A head that savepoint 0.5.0 has written lacks the field.
	_, err := db.logOf(k, id).Walk(ctx, machinelog.Records(h.Base, h.Base+1), func(e *machinelog.Entry) error {
		if e.Record != nil && e.Record.Reason == reasonForked {
			h.Origins = record.UnknownOrigins
		}
		return nil
	})
	return h.Origins, wrapEngineError(k, id, err)
}

// verifyPage is the number of records that a verification or a correction reads from the engine at
// a time.
var verifyPage = threshold.New("savepoint.verifyPage", 1024, 1)
