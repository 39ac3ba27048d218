package erasure

import (
	"bytes"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file passes over the records that a redaction cannot affect, without any of the application's
// code. A move knows only its event and the state before it. So if the redaction leaves that state
// as it is stored, byte for byte, the next state does not derive from the data either, whichever
// release has made it. Copies of earlier states can bring the data back, and so can a rule that has
// hidden it in the state. So a record is skipped only if:
//
//  1. The callback has not changed it, and it is not an unrecorded move.
//  2. The state before it is unchanged, and so are all states that it has copied.
//  3. The strings that it adds to the state do not contain the removed text. If more text was removed
//     since a state was last searched or redacted, that goes for all strings of the state.
//
// Any other record is replayed, or is refused if it is withdrawn.

// An agreement describes the latest state of a redactedReplay.
type agreement struct {
	agrees bool   // the redaction leaves it as it is stored
	state  []byte // as it is stored; nil after an unrecorded move
	chain  []byte // the same if it is a recorded one, and otherwise nil
	behind uint64 // the record that holds it, if the replays have skipped that

	unsearched bool // a later record that keeps it may have added to the removed text
}

// latestStart returns the latest snapshot after the base from which the replays can start, or nil.
func (r *redactedReplay) latestStart() *record.Snapshot {
	if r.Kind.Patched != nil || r.rebuilt != nil {
		return nil
	}
	limit := r.first - 1
	for seq := range r.sources {
		limit = min(limit, seq)
	}
	for e := range r.span(r.head.Base+1, limit) {
		// These are searched for the data, or determine the labels.
		if e.withdrawn || e.was.IsRepairedState() || e.was.Name == record.Deleted {
			limit = e.Seq - 1
			break
		}
	}
	for seq := limit; r.inLog(seq); seq-- {
		s := r.snapshot(seq)
		if s == nil {
			continue
		}
		env := r.original(seq)
		if s.Version != env.Version || env.KeepsState() {
			continue
		}
		replay := r.Kind.NewReplay(r.ID)
		if replay.Start(s) == nil && (replay.Recorded() != nil) == env.Recorded() {
			return s
		}
	}
	return nil
}

// skip passes over e, the next record, if the redaction cannot affect it, and reports whether it has.
// s is its snapshot, or nil.
func (r *redactedReplay) skip(e *redactedRecord, s *record.Snapshot) bool {
	if !r.hasUnchangedOrigin(e, s) {
		return false
	}
	chain, err := e.was.RecordedAfter(r.chain)
	if err != nil { // The replay reports it.
		return false
	}
	next := agreement{agrees: true, state: chain, chain: chain, behind: e.Seq}
	if e.was.KeepsState() {
		next = r.agreement
	} else if e.was.Name == record.Replaced {
		next.state = e.was.Payload
	}
	if (s != nil && next.state == nil) || r.mayBringData(e, s, next.state) {
		return false
	}
	r.agreement = next
	r.noteAgreed(e.Seq)
	r.was.ContinueAs(0)
	r.now.ContinueAs(0)
	if e.was.Recorded() {
		r.recorded = chain
	}
	r.pass(e)
	if s != nil && e.Seq >= r.first { // The digest has changed, and the tags may contain the data.
		r.keepOrDrop(s, true)
	}
	r.keepSource(e.Seq)
	return true
}

// hasUnchangedOrigin reports whether e and its snapshot meet conditions 1 and 2.
func (r *redactedReplay) hasUnchangedOrigin(e *redactedRecord, s *record.Snapshot) bool {
	switch {
	case r.history == nil, !r.agrees, r.rebuilt.reaches(e.Seq), needsApply(&e.was):
		return false
	case r.EditState != nil && e.Seq >= r.first:
		return false
	case record.IsStateTail(e.was.Payload), s != nil && record.IsStateTail(s.State):
		return false
	case r.named(e.Seq), e.changed():
		return false
	}
	return !slices.ContainsFunc(r.sourcesOf(e), r.mayHaveChanged)
}

// mayHaveChanged reports whether the redaction may have changed the state after record seq.
func (r *redactedReplay) mayHaveChanged(seq uint64) bool {
	if r.inLog(seq) {
		return seq >= r.first && !r.agreed[seq]
	}
	return r.redactsFork()
}

// noteAgreed remembers r.agrees for the state after record seq, if a later record has copied that.
func (r *redactedReplay) noteAgreed(seq uint64) {
	if _, copied := r.sources[seq]; copied {
		r.agreed[seq] = r.agrees
	}
}

// mayBringData searches what e and its snapshot add to the log. state is the stored state after e.
func (r *redactedReplay) mayBringData(e *redactedRecord, s *record.Snapshot, state []byte) bool {
	env := &e.was
	// The caller answers for the other events, because it can read and list them.
	searchesRecord := e.withdrawn || env.Name == record.Replaced
	if e.Seq < r.first && !searchesRecord {
		return false
	}
	searched := r.state
	if r.unsearched {
		searched = nil
	}
	texts := carry.Gained(searched, state)
	if s != nil {
		texts = append(texts, carry.Gained(state, s.State)...)
	}
	if env.Newer != nil {
		if record.IsStateTail(env.Newer.State) {
			return true
		}
		texts = append(texts, carry.Gained(searched, env.Newer.State)...)
	}
	// A false alarm costs a replay of the record, but in a withdrawn one it would fail the redaction.
	if !e.withdrawn && slices.ContainsFunc(texts, r.history.Resembles) {
		return true
	}
	if searchesRecord {
		texts = append(texts, metadataOf(env)...)
	}
	if e.withdrawn && env.Recorded() {
		texts = append(texts, carry.Gained(nil, env.Payload)...)
	}
	return slices.ContainsFunc(texts, r.hasRemoved)
}

// hasRemoved reports whether text contains something that the redaction removes.
func (r *redactedReplay) hasRemoved(text string) bool {
	return r.history.Finds(text) || r.changes.Finds(text) || mentionsAny(text, r.actors)
}

// mentionsAny reports whether text mentions one of names.
func mentionsAny(text string, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return carry.Mentions(text, name) })
}

// resume brings both replays to the latest state, if they have skipped the record that holds it.
func (r *redactedReplay) resume() error {
	for e := range r.span(r.behind, r.behind) {
		return r.resumeAt(e)
	}
	return nil
}

// resumeAt applies e, which is record r.behind, to both replays.
func (r *redactedReplay) resumeAt(e *redactedRecord) error {
	env := e.was
	if env.Recorded() {
		env.SetRecorded(nil, r.chain)
	}
	for _, replay := range []*core.Replay{&r.was, &r.now} {
		err := replay.Apply(e.Seq, &env)
		if err != nil && e.withdrawn {
			return errWithdrawn(e.Seq, &e.was)
		} else if err != nil {
			return core.Corrupt(r.Kind, r.ID, "event", e.Seq, err)
		}
		if e.Seq < r.done {
			replay.ContinueAs(0)
		}
	}
	r.broken = false
	r.behind = 0
	return nil
}

// noteAgreement updates r.agreement after both replays have applied e.
func (r *redactedReplay) noteAgreement(e *redactedRecord) {
	if r.history == nil {
		return
	}
	r.chain = r.was.Recorded()
	switch {
	case r.chain != nil:
		r.state = r.chain
		r.agrees = bytes.Equal(r.chain, r.now.Recorded())
	case e.was.Name == record.Replaced && !record.IsStateTail(e.was.Payload):
		r.state = e.was.Payload
		r.agrees = bytes.Equal(e.was.Payload, e.now.Payload) && sameNewer(e.was.Newer, e.now.Newer)
	case !e.was.KeepsState():
		r.state = nil
		r.agrees = false
	}
	r.agrees = (r.agrees && !r.broken) || e.Seq < r.first
	r.noteAgreed(e.Seq)
	// Only named records add to the removed text, and a replay covers all of a new state.
	r.unsearched = e.was.KeepsState() && (r.unsearched || r.named(e.Seq))
}

// sameNewer reports whether the redaction has left the newer state of a record, if it has one.
func sameNewer(was, now *record.Newer) bool {
	return was == nil || (now != nil && bytes.Equal(was.State, now.State))
}
