package cli

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/jsonl"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// addRecorded follows the recorded states past env, the held record. If that is a recorded event,
// its line gets the state.
func (p *logPrinter) addRecorded(env *record.Envelope) (err error) {
	seq := p.held.Seq
	p.recorded, err = env.RecordedAfter(p.recorded)
	if !env.Recorded() {
		if !env.KeepsState() { // The next changes must not include this record's.
			p.states.Reset(nil)
		}
		return nil
	}
	snapshotMayHelp := !p.detached || p.snapshotAt(seq) != nil
	if err != nil && snapshotMayHelp { // The log begins, or resumes after a gap, within a chain.
		if p.recorded, err = recordedAt(p.ctx, p.logOf(p.h), seq); err != nil {
			return err
		}
	}
	state, err := codec.Document(p.recorded)
	if err != nil {
		p.omitRecorded()
		return nil
	}
	p.fields = slices.Insert(p.fields, 0, append(p.stateFields(state), lineField{"data", p.held.Event})...)
	p.held.Event = nil
	p.detached = false
	p.skipped = 0
	p.applied = false
	return nil
}

// stateFields returns the fields for the recorded state after the held record.
func (p *logPrinter) stateFields(state any) []lineField {
	if p.changes {
		if changes, sum, ok := p.states.Next(state); ok {
			return []lineField{{jsonl.ChangesField, changes}, {jsonl.SumField, sum}}
		}
	}
	return []lineField{{jsonl.RecordedField, state}}
}

// omitRecorded reports that the state of the held record is unreadable, and keeps an import from
// computing another one.
func (p *logPrinter) omitRecorded() {
	p.recorded = nil
	p.states.Reset(nil)
	p.stateless = append(p.stateless, p.held.Seq)
	if !p.detached { // Otherwise the cause has been counted.
		p.lost++
		p.detached = true
		p.fields = append(p.fields, lineField{jsonl.AfterGapField, true})
	}
}

func (p *logPrinter) noteStateless() {
	if n := len(p.stateless); n > 0 {
		p.noteGap(p.h, "the export lacks %s that could not be read, starting at record %d", term.Count(n, "recorded state"), p.stateless[0])
	}
}

// repeatsRecorded reports whether s, the snapshot of the held record, adds nothing to a recorded
// state that has been printed. next is as in flush.
func (p *logPrinter) repeatsRecorded(s *record.Snapshot, next *savepoint.AnyRecord) bool {
	forRollback := s.RollbackLabel() != "" || (next != nil && next.Reason == record.Migrated)
	return p.recorded != nil && len(s.Tags) == 0 && !forRollback
}

// otherRecorded returns the recorded state that a snapshot keeps as the base of later deltas, or
// nil if that equals the snapshot's own state. It can have fields that a later release has removed.
// Once its event has left the log, only this lets a search of the export find them.
func (p *printer) otherRecorded(h *savepoint.Head, s *record.Snapshot) (doc any, err error) {
	if len(s.Delta) == 0 {
		return nil, nil
	}
	if s, err = p.listedSnapshot(h, s); s == nil {
		return nil, err
	}
	state, _ := s.RecordedState() // If it is corrupt, the next recorded event reports that.
	doc, _ = codec.Document(state)
	if own, _ := codec.Document(s.State); codec.Equal(doc, own) {
		return nil, nil
	}
	return doc, nil
}

// recordedAt returns the recorded state after record seq, or nil if it has no readable one.
func recordedAt(ctx context.Context, log machinelog.Log, seq uint64) (state []byte, err error) {
	_, err = log.Walk(ctx, machinelog.NewestSnapshot(seq).AndRecords(seq).Complete(), func(e *machinelog.Entry) error {
		state, _ = e.RecordedState(state)
		return nil
	})
	return state, err
}
