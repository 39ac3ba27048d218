package erasure

import (
	"bytes"
	"fmt"
	"iter"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file holds the records of a redactor. A parsed record takes ten times the memory of a stored
// one, so a record stays parsed only while it is in use, or if the redaction has changed it.

// A redactedRecord is a record before and after a redaction.
type redactedRecord struct {
	archive.Record
	*parsedRecord // nil until redactor.at is called, and after redactor.release

	withdrawn bool // a newer version has written it, with an event or a field that this release lacks
	agrees    bool // the redaction leaves the stored state after it as it is; see unaffected.go
	rewritten bool // Bytes differs from what is stored
}

// parsedRecord is the large part of a redactedRecord.
type parsedRecord struct {
	was, now record.Envelope
	edit     carry.Pair // the payload that the callback got and left, if it was called
	recorded []byte     // the redacted state, if this is the last of consecutive recorded events
}

// top returns the seq of the latest record.
func (r *redactor) top() uint64 { return r.head.Base + uint64(len(r.records)) }

// entry is like at, but the record need not be parsed.
func (r *redactor) entry(seq uint64) *redactedRecord {
	if seq <= r.head.Base || seq > r.top() {
		return nil
	}
	return &r.records[seq-r.head.Base-1]
}

// at returns record seq, or nil if it is not in the log. It stays parsed until it is released.
func (r *redactor) at(seq uint64) *redactedRecord {
	e := r.entry(seq)
	if e == nil || e.parsedRecord != nil {
		return e
	}
	p := r.spare
	if p == nil {
		p = new(parsedRecord)
	}
	p.was = record.Envelope{}
	if err := p.was.Parse(e.Bytes, &p.now); err != nil {
		panic(fmt.Sprintf("record %d can no longer be parsed: %v", seq, err)) // readRecords has done so.
	}
	p.now = p.was
	e.parsedRecord, r.spare = p, nil
	return e
}

// release frees the parsed form of e, unless that holds more than the stored one. e may be nil. No
// pointer to its envelopes may be in use.
func (r *redactor) release(e *redactedRecord) {
	if e == nil || e.rewritten || e.edit.Before != nil || e.edit.After != nil || e.recorded != nil || e.changed() {
		return
	}
	r.spare, e.parsedRecord = e.parsedRecord, nil
}

// span yields the records with seqs in [from, to], or none if the log lacks the first. It releases
// each one that it had to parse.
func (r *redactor) span(from, to uint64) iter.Seq[*redactedRecord] {
	return func(yield func(*redactedRecord) bool) {
		for e := r.entry(from); e != nil && e.Seq <= to; e = r.entry(e.Seq + 1) {
			parsed := e.parsedRecord != nil
			more := yield(r.at(e.Seq))
			if !parsed {
				r.release(e)
			}
			if !more {
				return
			}
		}
	}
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
