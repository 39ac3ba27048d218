package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/keystore"
)

// StoredLog is the stored log of one machine. Package machinelog reads it, and the methods here
// convert the problems that it finds to this package's errors.
type StoredLog struct {
	machinelog.Log
	Kind *Kind
	ID   string
}

// LogOf returns the stored log of a machine. It includes the records that are so far only in the
// journal.
func (db *DB) LogOf(k *Kind, id string) StoredLog { return StoredLog{db.LogAt(k.KeyOf(id)), k, id} }

// LogAt is like LogOf, but takes the machine's engine key.
func (db *DB) LogAt(key string) machinelog.Log { return machinelog.Log{Source: db.Engine, Key: key} }

// In returns a StoredLog for the same machine that reads from c instead of the engine.
func (l StoredLog) In(c *machinelog.Copy) StoredLog {
	l.Source = c
	return l
}

// Read walks a range of the log and returns the machine's head, both as stored and parsed. It
// returns an error if the machine does not exist.
func (l StoredLog) Read(ctx context.Context, r machinelog.Range, fn func(*machinelog.Entry) error) (head engine.Head, h record.Head, err error) {
	if head, err = l.Walk(ctx, r, fn); err != nil {
		return head, h, WrapEngineError(l.Kind, l.ID, err)
	}
	if head.Number == 0 {
		return head, h, NotFoundError(NewMachine(l.Kind, l.ID))
	}
	if err := h.Parse(head.Bytes, l.Key); err != nil {
		return head, h, Corrupt(l.Kind, l.ID, "head", head.Seq, err)
	}
	return head, h, nil
}

// ReadHead is like read, but reads only the head.
func (l StoredLog) ReadHead(ctx context.Context) (engine.Head, record.Head, error) {
	return l.Read(ctx, machinelog.Range{}, nil)
}

// Base returns the snapshot with which the log starts. seq is the seq of that snapshot, as given by
// the head's Base.
func (l StoredLog) Base(ctx context.Context, seq uint64) (*record.Snapshot, error) {
	s, err := l.Snapshot(ctx, seq)
	if err != nil || s != nil {
		return s, WrapEngineError(l.Kind, l.ID, err)
	}
	if _, _, err := l.ReadHead(ctx); err != nil { // It may have been purged in the meantime.
		return nil, err
	}
	return nil, Corrupt(l.Kind, l.ID, "snapshot", seq, machinelog.ErrMissing)
}

// All returns the range of everything that the kind stores for a machine.
func (l StoredLog) All() machinelog.Range {
	if !savepoint.KeepsEvents(l.Kind.Strategy) {
		return machinelog.Snapshots(engine.All)
	}
	return machinelog.Snapshots(engine.All).AndRecords(engine.All)
}

// Lost returns the error for an entry that cannot be read.
func (l StoredLog) Lost(e *machinelog.Entry) error {
	switch {
	case e.IsSnapshot:
		return Corrupt(l.Kind, l.ID, "snapshot", e.Seq, e.Err)
	case e.Missing():
		return l.Missing(e.Seq, e.Last)
	}
	return Corrupt(l.Kind, l.ID, "event", e.Seq, e.Err)
}

// Missing returns the error for missing records, whose seqs are the range [from, to].
func (l StoredLog) Missing(from, to uint64) error {
	return Corrupt(l.Kind, l.ID, "event", from, &savepoint.GapError{From: from, To: to, Why: machinelog.ErrMissing})
}

// Restorable converts archived records of the machine to the form in which an engine restores them.
// It also returns their total size.
func (l StoredLog) Restorable(ctx context.Context, records []archive.Record) (events []engine.StoredEvent, size int64, err error) {
	_, err = l.In(&machinelog.Copy{Records: records}).Walk(ctx, machinelog.Records(0, engine.All), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return l.Lost(e)
		}
		events = append(events, engine.StoredEvent{Seq: e.Seq, Pos: e.Pos, Event: engine.Event{Bytes: e.Bytes, Terms: e.Record.Terms()}})
		size += int64(len(e.Bytes))
		return nil
	})
	return events, size, err
}

// IsRebuildable reports whether a rebuild that failed with err may succeed from a different starting
// point. That is the case if stored bytes were corrupt or missing, or if the application cannot use
// them.
func IsRebuildable(err error) bool {
	var p *savepoint.ProgramError
	return IsDamaged(err) || errors.As(err, &p)
}

// IsUnreadable reports whether err means that one machine cannot be read, although the database
// works. A pass over all machines continues after such an error.
func IsUnreadable(err error) bool {
	return IsDamaged(err) || IsProgramError(err) || errors.Is(err, savepoint.ErrQuarantined) || errors.Is(err, keystore.ErrNoKey)
}

// IsDamaged reports whether err means that stored bytes are corrupt or missing.
func IsDamaged(err error) bool {
	var c *savepoint.CorruptError
	return errors.As(err, &c)
}

// Corrupt returns the error for a stored value that cannot be used for the reason why. It is a
// *CorruptError, unless the value is intact and only this application cannot use it. In that case
// the error matches ErrNewer, ErrProgram or keystore.ErrNoKey, or is why itself.
func Corrupt(k *Kind, id, part string, seq uint64, why error) error {
	if errors.Is(why, savepoint.ErrNewer) || errors.Is(why, record.ErrNewer) {
		return fmt.Errorf("%w: %s %d of %s %q: %w", savepoint.ErrNewer, part, seq, k.Name, id, why)
	}
	if IsProgramError(why) || errors.Is(why, keystore.ErrNoKey) {
		return why
	}
	if isProgramFault(why) {
		path, _ := savepoint.ShapeError(why)
		return &savepoint.ProgramError{Kind: k.Name, ID: id, Part: part, Seq: seq, Path: path, Why: why}
	}
	return &savepoint.CorruptError{Kind: k.Name, ID: id, Part: part, Seq: seq, Why: why}
}

// A Source holds copies of machines outside the file. A rebuild uses it when the state cannot be
// reconstructed from the file. A source need not be trusted: its data is accepted only if it
// matches the digest in the machine's head.
type Source interface {
	// Name identifies the source in reports and logs. It must not be "snapshot", "new" or
	// "replaced", which refer to data in the file.
	Name() string
	// Find returns the latest snapshot of a machine at or before record to, in the same bytes as it
	// was stored in the file, and as many of the following records as the source has. The records
	// of an erasable machine are decrypted. If there is no snapshot, the error matches
	// fs.ErrNotExist.
	Find(ctx context.Context, kind, id string, to uint64) (*machinelog.Copy, error)
}

// OriginsOf returns the machines that a machine was forked from, given its stored seq and head.
func (db *DB) OriginsOf(ctx context.Context, k *Kind, id string, seq uint64, h record.Head) (record.Origins, error) {
	mayStartWithFork := h.Base != 0 && seq != h.Base && savepoint.KeepsEvents(k.Strategy)
	if h.Origins != 0 || !mayStartWithFork {
		return h.Origins, nil
	}
	// A head that savepoint 0.5.0 has written lacks the field.
	_, err := db.LogOf(k, id).Walk(ctx, machinelog.Records(h.Base, h.Base+1), func(e *machinelog.Entry) error {
		if e.Record != nil && e.Record.Reason == record.Forked {
			h.Origins = record.UnknownOrigins
		}
		return nil
	})
	return h.Origins, WrapEngineError(k, id, err)
}

// VerifyPage is the number of records that a verification or a correction reads from the engine at
// a time.
var VerifyPage = threshold.New("savepoint.verifyPage", 1024, 1)
