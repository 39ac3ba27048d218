package erasure

import (
	"bytes"
	"iter"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file holds the records of a redactor. A record stays in memory only while it is in use, or
// if the redaction has changed it. The others are read again when they are needed; see pages.go.

// A redactedRecord is a record before and after a redaction.
type redactedRecord struct {
	archive.Record
	was, now record.Envelope
	edit     carry.Pair // the payload that the callback got and left, if it was called

	withdrawn bool // a newer version has written it, with an event or a field that this release lacks
	rewritten bool // Bytes differs from what is stored
}

// top returns the seq of the latest record.
func (r *redactor) top() uint64 { return r.stored.head.Seq }

// inLog reports whether the log has record seq after its base.
func (r *redactor) inLog(seq uint64) bool { return seq > r.head.Base && seq <= r.top() }

// at returns record seq, or nil if it is not in the log. It stays in memory until it is released.
func (r *redactor) at(seq uint64) *redactedRecord {
	e := r.records[seq]
	if e != nil || !r.inLog(seq) {
		return e
	}
	if e, r.spare = r.spare, nil; e == nil {
		e = new(redactedRecord)
	}
	e.Record = r.storedRecord(seq)
	e.was = record.Envelope{}
	if err := e.was.Parse(e.Bytes, &e.now); err != nil {
		r.failRead(core.Corrupt(r.Kind, r.ID, "event", seq, err))
	}
	e.now = e.was
	e.withdrawn = isWithdrawn(r.Kind, &e.was)
	r.records[seq] = e
	return e
}

// release frees e, unless it holds more than the stored record. e may be nil. No pointer to it or
// to its envelopes may be in use.
func (r *redactor) release(e *redactedRecord) {
	if e == nil || e.rewritten || e.edit.Before != nil || e.edit.After != nil || e.changed() {
		return
	}
	delete(r.records, e.Seq)
	r.spare = e
}

// span yields the records with seqs in [from, to], or none if the log lacks the first. It releases
// each one that was not in memory.
func (r *redactor) span(from, to uint64) iter.Seq[*redactedRecord] {
	return func(yield func(*redactedRecord) bool) {
		for seq := from; seq <= to && r.inLog(seq); seq++ {
			held := r.records[seq] != nil
			e := r.at(seq)
			more := yield(e)
			if !held {
				r.release(e)
			}
			if !more {
				return
			}
		}
	}
}

// original returns a copy of record seq as it is stored, or nil if it is not in the log.
func (r *redactor) original(seq uint64) *record.Envelope {
	for e := range r.span(seq, seq) {
		return new(e.was)
	}
	return nil
}

// all is the span of all records.
func (r *redactor) all() iter.Seq[*redactedRecord] { return r.span(r.head.Base+1, r.top()) }

// hasRecord reports whether matches is true for the original form of any record.
func (r *redactor) hasRecord(matches func(*record.Envelope) bool) bool {
	for e := range r.all() {
		if matches(&e.was) {
			return true
		}
	}
	return false
}

// needsApply reports whether env is an unrecorded move.
func needsApply(env *record.Envelope) bool {
	return !env.Recorded() && !env.KeepsState() && env.Name != record.Replaced
}

// changed reports whether the redaction has changed the record's stored form.
func (e *redactedRecord) changed() bool {
	var was, now [512]byte
	return !bytes.Equal(e.was.Append(was[:0]), e.now.Append(now[:0]))
}
