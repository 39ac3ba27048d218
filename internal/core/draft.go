package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/sampling"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Draft is one machine's part of a write that is under construction. All checking, applying and
// encoding happens here, in the caller's goroutine, with the machine's lock held from NewDraft
// until publish or rollback. The committer only stores the result.
//
// Only the core changes the fields of a draft or a machine. Features read them, and call methods.
type Draft struct {
	DB      *DB
	Machine *Machine
	Options *savepoint.WriteOptions
	Now     int64 // time of its records, in microseconds since 1970

	badNow error // set if Options.Now returned a time that is out of range

	back       Rollback // the kind's rollback when the draft began, or nil
	wentBack   bool     // BeginOlder has been called
	olderPhase string   // for a rollback's records, the phase in the older version; "" if unknown

	Seq   uint64           // seq of the latest record, including the draft's
	Head  record.Head      // the head after that record
	Newer *record.Newer    // of that record
	meta  savepoint.Meta   // the Meta of the event being appended
	draws *savepoint.Draws // the random numbers for its Apply
	first *engine.Write    // a migration, stored in its own step before the rest; or nil
	timer draftTimer

	recorded  []byte      // as in Machine, after record Seq
	exclusive bool        // as in Machine
	copies    *flatCopies // nil until an event needs it

	joint    bool   // Meta.Joint of its records, until correctJoint has run
	byKeep   bool   // see bridge.KeepWrite
	restored uint64 // the seq of its first restored record, or 0

	key   draftKey
	made  draftRecords
	state draftState
	snaps draftSnapshots
}

// draftRecords holds the records that a draft has created.
type draftRecords struct {
	records [][]byte       // canonical bytes, including the records of first
	events  []engine.Event // the records of this step, for the engine
	payload []byte         // the encoded event being appended; the next one overwrites it
	delta   []byte         // its Envelope.Delta; likewise
	size    int64          // size of the step so far, including first and snapshots
	step    *step          // owns the memory of records, events and the head
}

// has reports whether fn returns true for the engine.Terms of any of the step's records.
func (r *draftRecords) has(fn func(*engine.Terms) bool) bool {
	return slices.ContainsFunc(r.events, func(ev engine.Event) bool { return fn(&ev.Terms) })
}

// draftState tracks a draft's changes to the machine's live state.
type draftState struct {
	touched     bool   // Apply or a full state has changed Machine.Live, so rollback must drop it
	encodedUpTo int    // 1 + index of the latest record after which the state was encoded; 0 if none
	encoded     []byte // the encoded state after that record
	later       int    // size of the records after that one, or of all records if there is none
	grows       bool   // an event was applied, so the state may be larger than before

	checked   *EventType // the type of the latest event whose Check was called
	skipsWalk bool       // the state is not normalized after the current event; see the type normalization

	appended bool // the application has appended an event since the last full state; see auditResult
	unsaved  bool // the write may stay in memory, where a replay can happen even under SnapshotOnly

	// lent is set once an application function has seen Machine.Live. compared is set if the state
	// is compared before and after each such call, to detect mutations.
	lent, compared bool
	// asked and watched are like lent and compared, for the callback of an Update.
	asked, watched bool
	callback       any   // the callback of the Update
	loan           *loan // of the state that it was given, if watched; otherwise nil
	blank          any   // the New state that a callback sees for a deleted machine; created on demand
}

// draftPool holds unused drafts.
var draftPool = sync.Pool{New: func() any { return new(Draft) }}

// maxMeta is the maximum size of a record in bytes, excluding its event.
const maxMeta = 64 << 10

// NewDraft returns an empty draft for a locked machine. read is a recent reading of the clock,
// or zero; see timeOfRecords.
func NewDraft(db *DB, m *Machine, opt *savepoint.WriteOptions, read time.Time) *Draft {
	m.rescue()
	m.trim(db)
	d := draftPool.Get().(*Draft)
	d.DB = db
	d.Machine = m
	d.Options = opt
	d.Seq = m.Seq
	d.Head = m.Head
	d.Newer = m.Newer
	d.recorded = m.recorded
	d.Now, d.badNow = db.timeOfRecords(m, read)
	d.snaps.before = m.snaps
	d.back = m.Kind.Rollback()
	d.made.step = stepPool.Get().(*step)
	d.made.events = d.made.step.events
	d.Head.Gaps = slices.Clip(m.Head.Gaps) // An append must not write to the machine's array.
	return d
}

// takeStep detaches the draft's step and returns it. The step holds the memory of the draft's
// records, and now belongs to the caller.
func (d *Draft) takeStep() *step {
	s := d.made.step
	s.events = d.made.events
	d.made.step = nil
	return s
}

// free returns d to the pool. There must be no remaining references to it.
func (d *Draft) free() {
	if d.made.step != nil {
		d.takeStep().free()
	}
	records := d.made.records
	payload := d.made.payload
	delta := d.made.delta
	clear(records)
	if cap(payload)+cap(delta) > maxScratch || cap(records) > maxScratch/256 {
		records = nil
		payload = nil
		delta = nil
	}
	*d = Draft{
		draws:  d.draws,
		copies: d.copies,
		made:   draftRecords{records: records[:0], payload: payload[:0], delta: delta},
	}
	draftPool.Put(d)
}

// freeBuffers returns only the encoding buffers of d to the pool, in a new draft. It is for a draft
// that may still be referenced. Without it, the next write would have to grow a buffer to the size
// of the state again.
func (d *Draft) freeBuffers() {
	next := &Draft{made: draftRecords{payload: d.made.payload, delta: d.made.delta}}
	d.made.payload = nil
	d.made.delta = nil
	next.free()
}

// Value returns the live *S.
func (d *Draft) Value() any { return d.Machine.Kind.Value(d.Machine.Live) }

// Record returns the encoding of a record that the draft has added. The draft owns the bytes.
func (d *Draft) Record(seq uint64) []byte { return d.made.records[seq-d.Machine.Seq-1] }

// valueForCallback returns the *S that a callback sees. For a deleted machine, that is the state
// that the next event starts from.
func (d *Draft) valueForCallback() any {
	if !d.Head.Deleted {
		return d.Value()
	}
	if d.state.blank == nil {
		k := d.Machine.Kind
		enc, err := k.EncodeInitial()
		if err == nil {
			d.state.blank, err = k.Decode(enc)
		}
		if err != nil { // The next event will fail with this error.
			d.state.blank = k.NewState()
		}
	}
	return d.Machine.Kind.Value(d.state.blank)
}

// PublicHead returns the machine's public head, including the draft's records.
func (d *Draft) PublicHead() savepoint.Head {
	h := PublicHead(d.Machine.Kind, d.Machine.ID, d.Seq, &d.Head)
	if h.Upcast {
		d.Machine.Kind.setUpcastPhase(&h, d.valueForCallback())
	}
	return h
}

// errorf wraps err with the operation and the machine.
func (d *Draft) errorf(what string, err error) error {
	return fmt.Errorf("%s %s %q: %w", what, d.Machine.Kind.Name, d.Machine.ID, err)
}

// SetOptions sets the actor, the cause and the other options of the draft's next records, and
// returns the previous options.
func (d *Draft) SetOptions(o *savepoint.WriteOptions) (previous *savepoint.WriteOptions) {
	previous = d.Options
	d.Options = o
	return previous
}

// Empty reports whether the draft changes nothing.
func (d *Draft) Empty() bool {
	if d.Seq != d.Machine.Seq {
		return false
	}
	sameSnapshots := len(d.snaps.made) == 0 && len(d.snaps.drop) == 0
	sameDigest := d.Head.StateSeq == d.Machine.Head.StateSeq
	return sameSnapshots && sameDigest
}

// Replace adds a record that contains the full encoded state enc, with the given reason.
func (d *Draft) Replace(reason string, enc []byte) error {
	k := d.Machine.Kind
	enc, err := k.Adopt(enc)
	if err == nil {
		err = d.CheckStateSize(enc)
	}
	if err != nil {
		return err
	}
	saved := reason == record.Saved
	recreates := d.Head.Deleted && (saved || reason == record.Created)
	if recreates && k.Upcasts(d.Head.Version) {
		d.KeepOlder() // A rollback has to find the machine deleted, even after a compaction.
	}
	if saved {
		if err := d.Migrate(); err != nil {
			return err
		}
	}
	st, err := k.Decode(enc)
	if err != nil {
		return err
	}
	env := d.Envelope(record.Replaced)
	env.Reason = reason
	env.Payload = enc
	env.Joint = env.Joint && reason != record.Migrated // A migration is stored in a step of its own.
	if saved && k.Strategy == savepoint.Versioned {
		env.RevisionName, err = revisionName(k, d.Head.RevisionName, d.Now, d.Value(), enc)
		if err != nil {
			return err
		}
		d.Head.Revision++
		env.Revision = d.Head.Revision
		d.Head.RevisionName = env.RevisionName
		d.snaps.revised = true
	}
	if !saved || !d.Head.Deleted {
		return d.AddState(&env, st, enc, saved)
	}
	first, err := k.PhaseOf(d.valueForCallback()) // A recreated machine starts from New.
	if err == nil {
		err = d.AddState(&env, st, enc, false)
	}
	if err != nil {
		return err
	}
	return d.checkLegal(env.Name, first, env.To)
}

// checkLegal returns a *RefusedError if Kind.Legal does not allow the transition between the phases
// from and to.
func (d *Draft) checkLegal(event, from, to string) error {
	if d.Machine.Kind.AllowsTransition(from, to) {
		return nil
	}
	illegal := fmt.Errorf("%w: %q changes the phase from %q to %q, which Legal does not list",
		savepoint.ErrIllegal, event, from, to)
	return d.refusal(event, errors.New(savepoint.NotPossible), illegal)
}

// AddState adds a record that replaces the state. st is the decoded state and enc is its encoding,
// both for the kind's current version. legal is as in [Draft.AddRecord].
func (d *Draft) AddState(env *record.Envelope, st any, enc []byte, legal bool) error {
	d.state.loan = nil
	d.state.appended = false
	mutations := &d.Machine.Kind.mutations
	d.state.compared = mutations.due(sampling.FullStates, &mutations.updates)
	d.SetLive(st)
	d.noteFullState(len(enc))
	d.Head.FollowLife(env)
	if err := d.AddRecord(env, legal); err != nil {
		return err
	}
	d.SetEncoded(enc)
	return nil
}

// SetLive replaces the live state, until the draft is rolled back.
func (d *Draft) SetLive(st any) {
	d.state.touched = true
	d.Machine.Live = st
}

// SetEncoded records the encoded state after the draft's latest record. Replays in memory then
// start from it.
func (d *Draft) SetEncoded(enc []byte) { d.state.setEncoded(len(d.made.records), enc) }

// setEncoded records the encoded state after the first n records of the draft.
func (s *draftState) setEncoded(n int, enc []byte) {
	s.encodedUpTo = n
	s.encoded = enc
	s.later = 0
}

// CheckStateSize returns ErrTooLarge if the encoded state enc is larger than Options.MaxState.
func (d *Draft) CheckStateSize(enc []byte) error {
	if len(enc) > d.DB.Options.MaxState {
		return fmt.Errorf("%w: the state has %d bytes, more than Options.MaxState %d",
			savepoint.ErrTooLarge, len(enc), d.DB.Options.MaxState)
	}
	return nil
}

// delete deletes the machine. It returns an error if the machine does not exist, taking the draft's
// records into account.
func (d *Draft) delete() error {
	d.Machine.Kind.TellKeepRemoving(d.Machine.ID)
	switch {
	case d.Head.Deleted:
		return fmt.Errorf("%w: %s %q", savepoint.ErrDeleted, d.Machine.Kind.Name, d.Machine.ID)
	case d.Seq == 0:
		return NotFoundError(d.Machine)
	}
	if err := d.StoreOutgoingState(); err != nil {
		return err
	}
	return d.remove()
}

// remove adds the record that marks the machine as deleted, after migrating the machine if
// necessary.
func (d *Draft) remove() error {
	if err := d.Migrate(); err != nil {
		return err
	}
	return d.Tombstone(d.Machine.Kind.PackedVersion, nil)
}

// Tombstone adds the record that marks the machine as deleted, and labels it with the given version
// of the kind.
func (d *Draft) Tombstone(version uint64, newer *record.Newer) error {
	env := d.Envelope(record.Deleted)
	env.Version = version
	env.Newer = newer
	d.Head.FollowLife(&env)
	return d.AddRecord(&env, false)
}

// Mark adds the record of a Store.Mark call, which marks record seq as an error.
func (d *Draft) Mark(seq uint64, problem string) error {
	if err := d.Migrate(); err != nil {
		return err
	}
	env := d.Envelope(record.Marked)
	env.Mark = seq
	env.Error = problem
	d.SetErrorMark(seq)
	return d.AddRecord(&env, false)
}

// SetErrorMark makes record seq the one that the point BeforeError refers to.
func (d *Draft) SetErrorMark(seq uint64) { d.Head.Mark = seq }

// BeginRestore is called before a restored record is added. It returns the seq of the first such
// record in the draft.
func (d *Draft) BeginRestore() (first uint64) {
	if d.restored == 0 {
		d.restored = d.Seq + 1
	}
	return d.restored
}

// Envelope returns the envelope of a new record, without a payload.
func (d *Draft) Envelope(name string) record.Envelope {
	o := d.Options
	followsOtherWrite := d.Seq == d.Machine.Seq && d.Seq > 0
	return record.Envelope{
		Time:        d.Now,
		Version:     d.Machine.Kind.PackedVersion,
		Name:        name,
		From:        d.Head.Phase,
		To:          d.Head.Phase,
		Actor:       o.Actor,
		Origin:      uint8(o.Origin),
		Because:     o.Because,
		Cause:       o.Cause,
		Correlation: o.Correlation,
		Tags:        o.Tags,
		Key:         o.Key,
		Joint:       d.joint,
		Assigned:    o.Assigned,
		Separate:    followsOtherWrite && d.Now == d.Head.Updated,
	}
}

// AddRecord validates the live state, to which the record env has already been applied. It then
// encodes the record and adds it to the write. If legal is set, it also checks the phase transition
// against Kind.Legal.
func (d *Draft) AddRecord(env *record.Envelope, legal bool) error {
	k := d.Machine.Kind
	if d.badNow != nil {
		return d.badNow
	}
	if err := d.SumRecord(env); err != nil {
		return err
	}
	var phase string
	var err error
	state := d.lend()
	state.to(borrower{function: "Phase"}, func() { phase, err = k.PhaseOf(d.Value()) })
	if err != nil {
		return err
	}
	if legal {
		if err := d.checkLegal(env.Name, d.Head.Phase, phase); err != nil {
			return err
		}
	}
	state.to(borrower{function: "Validate"}, func() { err = k.Validate(d.Value()) })
	if err != nil && env.Name != record.Deleted && env.Name != record.Marked {
		invalid := fmt.Errorf("the state after %q is not valid: %w", env.Name, err)
		if env.Reason != "" && env.Reason != record.Saved {
			// The library created this state, so it is not a refusal.
			return invalid
		}
		return d.refusal(env.Name, err, invalid)
	}
	env.To = cmp.Or(d.olderPhase, phase)
	return d.EncodeRecord(env)
}

// EncodeRecord adds a record to the write as it is, without calling the kind's functions.
func (d *Draft) EncodeRecord(env *record.Envelope) error {
	k := d.Machine.Kind
	if env.Key != "" {
		d.key.stamp(env)
	}
	if env.Because != "" && !savepoint.KeepsEvents(k.Strategy) {
		d.snaps.because = env.Because
	}
	if followsRollback := d.Newer != nil && d.Newer.TakenBack != 0; followsRollback {
		inheritsNewer := env.Newer == nil && env.IsMaintenance() && !Reinstates(env)
		if inheritsNewer {
			env.Newer = d.Newer // Canceling the rollback needs it until the machine is played.
		}
	}
	if k.Erasable {
		env.Salt = NewSalt()
	}
	b := d.appendScratch(env.Append)
	metaSize := len(b) - len(env.Payload) - len(env.Delta) - len(env.Report) - env.Newer.Size()
	if metaSize > maxMeta && metaSize-env.AssignedSize() > maxMeta { // Assigned paths do not count.
		return fmt.Errorf("%w: actor, reason, key, cause, correlation, tags and error text total %d bytes, more than the limit of %d",
			savepoint.ErrTooLarge, metaSize, maxMeta)
	}
	d.Seq++
	d.Newer = env.Newer
	if d.recorded != nil || d.Head.Recorded {
		d.followRecorded(env)
	}
	d.snaps.current = false // These two belonged to the previous record.
	d.snaps.encoded = nil
	d.Head.Digest = d.Head.Digest.Next(b)
	d.Head.FollowTime(env)
	d.Head.Phase = env.To
	d.Head.Version = env.Version
	d.Head.HandedBack = env.HandsBack()
	if d.Head.Created == 0 {
		d.Head.Created = env.Time
	}
	d.Head.Bytes += uint64(len(b))
	d.made.records = append(d.made.records, b)
	if d.state.encodedUpTo < len(d.made.records) {
		d.state.later += len(b)
	}
	d.made.events = append(d.made.events, engine.Event{Bytes: b, Terms: env.Terms()})
	d.made.size += int64(len(b)) + 32
	return nil
}

// appendScratch lets fn append to the step's scratch buffer, and returns the bytes that fn added.
// Slices returned earlier remain valid when the buffer grows.
func (d *Draft) appendScratch(fn func(dst []byte) []byte) []byte {
	s := d.made.step
	from := len(s.bytes)
	s.bytes = fn(s.bytes)
	return s.bytes[from:len(s.bytes):len(s.bytes)]
}

// timeOfRecords returns the timestamp for a write's records, in microseconds since 1970. It
// normally calls Options.Now. If Options.Now is time.Now, it saves that call by using read, a
// recent clock reading. It does not use read if the machine already has a record with a later time,
// because the machine's timestamps would go backward.
func (db *DB) timeOfRecords(m *Machine, read time.Time) (int64, error) {
	if db.Options.WallClock && !read.IsZero() {
		if now, err := storedNow(read); err == nil && now >= m.Head.Updated {
			return now, nil
		}
	}
	return storedNow(db.Options.Now())
}

// storedNow converts a result of Options.Now to its stored form. It returns an error if the time is
// out of range.
func storedNow(t time.Time) (int64, error) {
	us := t.UnixMicro()
	if time.UnixMicro(us).Unix() != t.Unix() {
		return 0, fmt.Errorf("the time %v from Options.Now cannot be stored: use one within 290,000 years of 1970", t)
	}
	return us, nil
}
