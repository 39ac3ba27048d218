package savepoint

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// RevisionNaming determines the name that a revision gets in addition to its number. A revision is
// a state that Save stores under Versioned. [AtRevisionName] finds a revision by name.
type RevisionNaming uint8

// The naming schemes for revisions.
const (
	// SequentialRevisions have only a number.
	SequentialRevisions RevisionNaming = iota
	// SemanticRevisions are named major.minor.patch. The major number comes from the kind's
	// version. The minor number increases when the saved state has different fields or map keys
	// than the previous state, and the patch number when only values differ.
	SemanticRevisions
	// TimestampRevisions are named after the time of the Save, in UTC with microseconds. If that
	// time is not later than the time in the previous revision's name, the previous time plus one
	// microsecond is used instead.
	TimestampRevisions
	// HashedRevisions are named after the first 128 bits of the SHA-256 hash of the content, as 32
	// hex digits. Equal content gets the same name, regardless of the order in which maps were
	// encoded.
	HashedRevisions
)

// Revisions returns the revisions of a machine, oldest first. Each revision is described by the
// head that the machine had after the Save; use [Store.At] to read its state. A revision disappears
// when compaction removes its record, unless its state has become the base of the log. Only the
// Versioned strategy creates revisions. The errors are the same as for [Store.Events].
func (s *Store[S]) Revisions(ctx context.Context, id string) iter.Seq2[Head, error] {
	id = strings.Clone(id)
	return func(yield func(Head, error) bool) { s.db.revisions(ctx, s.kind, id, yield) }
}

func (db *DB) revisions(ctx context.Context, k *kind, id string, yield func(Head, error) bool) {
	log := db.pagesOf(k, id, EventRange{})
	give := func(e *logEntry) error {
		return stopUnless(e.gap == nil && e.env.Revision == 0 || yield(revisionHead(log, e)))
	}
	log.check = func(error) error { // once, for the revision at the base
		log.check = nil
		if !log.begun || log.head.Base == 0 || log.damage != nil {
			return nil
		}
		base, err := log.Snapshot(ctx, log.head.Base)
		if err != nil || base == nil || !base.Saved {
			return nil
		}
		return give(&logEntry{seq: base.Seq, env: record.Envelope{Time: base.Updated, Version: base.Version,
			To: base.Phase, Revision: base.Revision, RevisionName: base.RevisionName}})
	}
	_, err := db.awaitDurable(ctx, k, id)
	if err == nil {
		err = log.each(ctx, give)
	}
	if err != nil && !errors.Is(err, engine.Stop) {
		yield(Head{}, outwardf("revisions of %s %.60q: %w", k.name, id, err))
	}
}

// revisionHead returns the head that the machine had after e, a record that saved a revision. If e
// is a gap in the log, it returns the gap as the error.
func revisionHead(log *logPages, e *logEntry) (Head, error) {
	if e.gap != nil {
		return Head{Kind: log.kind.name, ID: log.id, Seq: e.gap.From}, e.gap
	}
	h := publicHead(log.kind, log.id, e.seq, &record.Head{Phase: e.env.To, Version: e.env.Version, Created: log.head.Created,
		Updated: e.env.Time, Revision: e.env.Revision, RevisionName: e.env.RevisionName})
	h.Pos = e.pos
	return h, nil
}

// savedRevision reports whether record seq of a machine saved a revision.
func (db *DB) savedRevision(ctx context.Context, k *kind, id string, seq uint64) (saved bool, err error) {
	key := k.keyOf(id)
	env, pos, err := db.logAt(key).Record(ctx, seq)
	saved = env.Revision != 0
	if err == nil && pos == 0 {
		var base *record.Snapshot
		base, err = db.logAt(key).Snapshot(ctx, seq)
		saved = base != nil && base.Saved
	}
	if err != nil {
		return false, wrapEngineError(k, id, err)
	}
	return saved, nil
}

const timestampName = "2006-01-02T15:04:05.000000Z"

// revisionName returns the name for a revision that saves enc at time now. last is the name of the
// latest revision, and before is the state that enc replaces.
func revisionName(k *kind, last string, now int64, before any, enc []byte) (string, error) {
	switch k.revisions {
	case SemanticRevisions:
		return semanticName(k.version.Major, last, before, enc)
	case TimestampRevisions:
		at := stored(now)
		if latest, err := time.Parse(timestampName, last); err == nil && !at.After(latest) {
			at = latest.Add(time.Microsecond)
		}
		return at.Format(timestampName), nil
	case HashedRevisions:
		doc, err := codec.Document(enc)
		if err != nil {
			return "", fmt.Errorf("convert the state to a document: %w", err)
		}
		h := sha256.New()
		codec.SumDocument(h, doc)
		return fmt.Sprintf("%x", h.Sum(nil)[:16]), nil
	}
	return "", nil
}

func semanticName(major uint16, last string, before any, enc []byte) (string, error) {
	var m, minor, patch uint
	if n, _ := fmt.Sscanf(last, "%d.%d.%d", &m, &minor, &patch); n != 3 || m != uint(major) {
		return fmt.Sprintf("%d.0.0", major), nil
	}
	was, err := codec.Normalize(before)
	if err != nil {
		return "", fmt.Errorf("convert the previous state to a document: %w", err)
	}
	is, err := codec.Document(enc)
	if err != nil {
		return "", fmt.Errorf("convert the state to a document: %w", err)
	}
	if sameKeys(was, is) {
		return fmt.Sprintf("%d.%d.%d", major, minor, patch+1), nil
	}
	return fmt.Sprintf("%d.%d.0", major, minor+1), nil
}

// sameKeys reports whether two documents have the same keys in all their maps. Maps
// inside lists are not compared.
func sameKeys(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		if b, ok := b.(map[string]any); ok {
			return sameKeysIn(a, b)
		}
		b, ok := b.(map[int64]any)
		return ok && len(a) == 0 && len(b) == 0
	case map[int64]any:
		if b, ok := b.(map[int64]any); ok {
			return sameKeysIn(a, b)
		}
		b, ok := b.(map[string]any)
		return ok && len(a) == 0 && len(b) == 0
	case map[uint64]any:
		b, ok := b.(map[uint64]any)
		return ok && sameKeysIn(a, b)
	}
	switch b.(type) {
	case map[string]any, map[int64]any, map[uint64]any:
		return false
	}
	return true
}

func sameKeysIn[K comparable](a, b map[K]any) bool {
	if len(a) != len(b) {
		return false
	}
	for k, v := range a {
		if w, there := b[k]; !there || !sameKeys(v, w) {
			return false
		}
	}
	return true
}
