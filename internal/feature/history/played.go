package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec/carry"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A past state that was not recorded is computed by a replay, and so by today's rules. It is refused
// if anything stored shows that the players saw another one.

// keepOldRule is the advice for a refused state. It does not name Rebuild, because only a replay of
// the entire log could tell whether that accepts the machine.
const keepOldRule = "a branch on Meta.Version that keeps the old rule keeps such states readable, and Kind.Recorded does so for all future moves"

// ExplainRejected adds ErrOtherRules to err, the failure of a replay up to a past point, if Apply
// has rejected a move of other rules.
func ExplainRejected(ctx context.Context, db *core.DB, k *core.Kind, id string, p Point, err error) error {
	failed, ok := errors.AsType[*savepoint.ProgramError](err)
	if !ok || failed.Part != "event" || p.What == PointLatest {
		return err
	}
	env, _, _ := db.LogOf(k, id).Record(ctx, failed.Seq)
	switch {
	case env.Name == "" || !k.OtherRules(&env):
		return err
	case isGivenUp(k, &env):
		return errGivenUp(k, failed.Seq)
	}
	return fmt.Errorf("%w: %w; %s", errs.ErrOtherRules, err, keepOldRule)
}

// CheckPast returns ErrOtherRules if s is a past state that is not what was played. It returns
// ErrRewritten if the log has changed since s was computed. If a Rebuild follows s, the caller must
// correct s.
func CheckPast(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) error {
	_, err := checkPast(ctx, db, k, id, s)
	return err
}

func checkPast(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) (span PlayedSpan, err error) {
	if s.Seq == s.Stored.Seq { // Play continues from it, and the read has reported any difference.
		return span, nil
	}
	if s.Head.Deleted { // No read returns that state.
		return span, nil
	}
	first, err := firstOfEarlierRun(ctx, db, k, id, s)
	fromEvents := s.TailEnd > 0 && k.Patched == nil
	if err != nil || (first == nil && !fromEvents) {
		return span, err
	}
	log := db.LogOf(k, id)
	span, err = playedCheck{log: log, seq: s.Seq, seen: s.LogVersion(), read: s}.state(ctx)
	if err == nil && span.confirmed == 0 {
		span.warnOfRepair(db, k, id)
	}
	if err == nil && fromEvents && s.TailEnd < s.Seq { // A rollback has copied those events.
		_, err = CheckState(ctx, log, s.TailEnd, s.LogVersion())
	}
	return span, err
}

// firstOfEarlierRun returns the first event that was applied to compute s, unless this process has
// played them all.
func firstOfEarlierRun(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) (*record.Envelope, error) {
	if s.FirstApplied == 0 || k.Patched != nil { // SnapshotOnly replays the records of an earlier strategy.
		return nil, nil
	}
	env, pos, err := db.LogOf(k, id).Record(ctx, s.FirstApplied)
	if err != nil || (db.PlayedHere(k, pos, env.Version) && s.Head.Version == k.PackedVersion) {
		return nil, core.WrapEngineError(k, id, err)
	}
	return &env, nil
}

// LogUnconfirmed warns if s, a state that replaces corrupt data, may follow other rules than the
// players saw. There may be no better state, so it is not refused.
func LogUnconfirmed(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) {
	first, _ := firstOfEarlierRun(ctx, db, k, id, s) // The recovery runs into an outage itself.
	if first == nil {
		return
	}
	span, err := CheckState(ctx, db.LogOf(k, id), s.Seq, s.LogVersion())
	if errors.Is(err, errs.ErrOtherRules) || (span.confirmed == 0 && k.OtherRules(first)) {
		db.WarnUnconfirmed(k, id, s)
	}
}

// A PlayedSpan is the result of CheckPlayed. It holds for the records from the one in question up
// to the next stored state.
type PlayedSpan struct {
	Until     uint64           // the last record
	end       *record.Snapshot // the state after that record, or nil
	DiffersAt uint64           // the first record whose state differs, or 0
	confirmed uint64           // the last state that follows from the one in question and has matched, or 0
	rebuiltAt uint64           // the Rebuild that has applied today's rules, if the replay differs or is unconfirmed
	repairAt  uint64           // the first repair that directly follows unconfirmed moves of other rules, or 0
}

// CheckPlayed returns ErrOtherRules if a replay up to record seq does not give what the players
// saw. It replays from the snapshot before seq to the next one, and compares the result with each
// stored state and digest on the way. seen is the version of the log that the caller has read.
func CheckPlayed(ctx context.Context, db *core.DB, k *core.Kind, id string, seq uint64, seen core.LogVersion) (PlayedSpan, error) {
	return playedCheck{log: db.LogOf(k, id), seq: seq, seen: seen}.upTo(ctx, engine.All)
}

// CheckState is like CheckPlayed for a single state. It ends at the next digest, if that decides.
func CheckState(ctx context.Context, log core.StoredLog, seq uint64, seen core.LogVersion) (PlayedSpan, error) {
	return playedCheck{log: log, seq: seq, seen: seen}.state(ctx)
}

// state implements CheckState.
func (c playedCheck) state(ctx context.Context) (PlayedSpan, error) {
	limit, err := nextDigest(ctx, c.log, c.seq)
	if err != nil {
		return PlayedSpan{}, err
	}
	span, err := c.upTo(ctx, limit)
	if err == nil && span.confirmed == 0 && span.Until == limit {
		span, err = c.upTo(ctx, engine.All)
	}
	return confirmedPart(span, err)
}

// confirmedPart shortens a refused span to the states that were confirmed before the difference, if
// there are any.
func confirmedPart(span PlayedSpan, err error) (PlayedSpan, error) {
	differsLater := span.DiffersAt == 0 || span.DiffersAt > span.confirmed
	if errors.Is(err, errs.ErrOtherRules) && span.confirmed > 0 && differsLater {
		return PlayedSpan{Until: span.confirmed, confirmed: span.confirmed}, nil
	}
	return span, err
}

// upTo implements CheckPlayed, but replays no record after limit. It works on a copy of c.
func (c playedCheck) upTo(ctx context.Context, limit uint64) (PlayedSpan, error) {
	c.limit = limit
	c.replacedAt = engine.All
	c.Until = c.seq
	err := c.run(ctx)
	if !errors.Is(err, errs.ErrOtherRules) {
		err = core.WrapEngineError(c.log.Kind, c.log.ID, err)
	}
	if err = c.log.Explain(ctx, c.seen, err); core.IsDamaged(err) { // Without the records there is no evidence.
		err = nil
	}
	return c.PlayedSpan, err
}

// A playedCheck holds the state of one call of CheckPlayed.
type playedCheck struct {
	log  core.StoredLog
	seq  uint64
	seen core.LogVersion
	read *core.LoadedState // a state at or before seq that the caller has computed, or nil

	PlayedSpan
	limit uint64
	head  record.Head
	// replacedAt is the first record after seq with a full state. The states from there on do not
	// follow from the one in question, so they cannot confirm it.
	replacedAt uint64

	from   *record.Snapshot
	before record.StateSum // of the state at Until, if a nondeterministic event follows

	replay  core.Replay
	began   uint64            // the seq of the stored state from which the replay has started
	sources map[uint64][]byte // by seq, the states from which later records were made
	resumed bool              // the replay has a copy of read's state, and passes the records up to it
	// matched is the latest record so far after which the replay had the state that was played.
	matched uint64
	// handedBack is the latest record so far with which a rollback has handed the machine back.
	handedBack uint64
	// redacted reports that a record so far was redacted.
	redacted bool
	// doubtful reports that moves of other rules were applied since the last match.
	doubtful bool
	// givenUp is a move on which the state in question depends, and that isGivenUp, or 0.
	givenUp uint64
}

func (c *playedCheck) run(ctx context.Context) error {
	if err := c.findSpan(ctx, c.seen); err != nil || c.from == nil || c.from.Seq == c.seq {
		return err
	}
	if err := c.findGivenUp(ctx); err != nil {
		return err
	} else if c.givenUp > 0 {
		return c.refuse(ctx)
	}
	err := c.replaySpan(ctx)
	if core.IsProgramError(err) {
		err = c.compareRecovered(ctx, err)
	}
	if c.DiffersAt == 0 && !core.IsProgramError(err) {
		return err
	}
	return c.refuse(ctx)
}

// replaySpan replays the span until it finds a difference.
func (c *playedCheck) replaySpan(ctx context.Context) error {
	k := c.log.Kind
	log := c.log
	r := &c.replay
	if err := c.start(ctx); core.IsUnknownVersion(err) { // The state in question has come from a later one.
		c.end = nil
		return nil
	} else if err != nil {
		return err
	}
	log.Log = log.Paged(core.VerifyPage, nil) // Reading a snapshot must not nest in a read of the engine.
	err := r.Run(ctx, log, r.UpTo(c.Until), func(e *machinelog.Entry) error {
		endsSpan := e.Seq > c.seq && e.Record.Recorded()
		next := r.Next
		if endsSpan {
			next = c.compareRecorded
		} else if c.resumed && e.Seq <= c.read.Seq {
			next = c.passRead
		}
		replaced := c.replacedByRepair(e)
		if failure := next(e); failure != nil {
			contradicts, err := c.contradicts(ctx, e, failure)
			if err != nil {
				return err
			}
			if contradicts {
				return failure
			}
			c.Until, c.end = e.Seq-1, nil
			return engine.Stop
		}
		if endsSpan {
			return engine.Stop
		}
		c.compareRecord(ctx, e)
		if replaced != nil {
			c.compareRepaired(e, replaced)
		}
		return core.StopUnless(c.DiffersAt == 0)
	})
	if errors.Is(err, engine.Stop) {
		return nil
	}
	stored := k.NewReplay(log.ID)
	if err == nil && c.end != nil && r.FirstApplied > 0 && stored.Start(c.end) == nil {
		c.compareStates(c.Until, r.State, stored.State, c.end.Shape)
	}
	return err
}

// contradicts reports whether the failure to apply e speaks against the state in question. A faulty
// record that keeps the machine from loading does not, because the states before it are needed to
// repair it.
func (c *playedCheck) contradicts(ctx context.Context, e *machinelog.Entry, failure error) (bool, error) {
	if core.IsUnknownVersion(failure) && (e.Seq <= c.seq || e.Whole()) { // That state was not computed from it.
		return false, nil
	}
	k := c.log.Kind
	byNewerRelease := errors.Is(failure, savepoint.ErrNewer) // This release lacks the event, for example.
	if e.Seq <= c.seq || byNewerRelease || k.OtherRules(e.Record) {
		return true, nil
	}
	if e.Seq <= c.head.Snapshot {
		return true, nil
	}
	return HasRecordAfter(ctx, c.log, e.Seq, func(later *record.Envelope) bool {
		storesState := later.Standalone() || later.HandsBack()
		// A rollback covers the last record of each machine, even if the clock was set back after e.
		return storesState || k.OtherRules(later)
	})
}

// start starts the replay where a read of the record in question does, and notes which states
// the later records were made from. If it can, it takes over the result of that read.
func (c *playedCheck) start(ctx context.Context) error {
	c.replay, c.sources = c.log.Kind.NewReplay(c.log.ID), map[uint64][]byte{}
	var firstApplied uint64
	whole, err := c.log.Last(ctx, machinelog.Records(c.from.Seq, c.Until), func(e *machinelog.Entry) bool {
		if source, _, ok := CopiedFrom(e.Seq, e.Record); ok {
			c.sources[source] = nil
		}
		if isEvent(e.Record) && !e.Record.Recorded() {
			firstApplied = e.Seq
		}
		return e.Standalone() && e.Seq <= c.seq
	})
	if err != nil {
		return err
	}
	c.began = max(c.from.Seq, whole)
	c.resumed = c.resume(firstApplied)
	switch {
	case whole > 0:
		c.replay.Seq = whole - 1
		return nil
	case c.resumed:
		c.replay.Seq = c.from.Seq
		return nil
	}
	return c.replay.Start(c.from)
}

// compareRecord compares the replay, which has just applied e, with what is stored there.
func (c *playedCheck) compareRecord(ctx context.Context, e *machinelog.Entry) {
	k := c.log.Kind
	r := &c.replay
	env := e.Record
	source, paused, copied := CopiedFrom(e.Seq, env)
	if e.Whole() && e.Seq > c.seq {
		c.replacedAt = min(c.replacedAt, e.Seq)
	}
	c.redacted = c.redacted || env.Reason == record.Redacted
	c.doubtful = c.doubtful || (isEvent(env) && k.OtherRules(env))
	switch {
	case copied && c.sources[source] != nil && !k.Upcasts(env.Version):
		st, err := k.Decode(c.sources[source])
		if err == nil && k.Resume != nil && paused > 0 {
			err = k.Resume(k.Value(st), paused)
		}
		// An import gives all states its own shape, which then says nothing about a copy's writer.
		otherWriter := k.ReadsShape(env.State.Shape) && env.State.Shape != c.from.Shape
		switch {
		case err != nil || (paused > 0 && k.Resume == nil):
		case sameInStoredFields(k, env.Payload, r.State, st):
			// See copiesFewerFields in package imports.
			c.note(source, core.SumEqual)
		case source < c.handedBack && !otherWriter && lacksOnlyTypes(k, env.Payload, r.State, st):
			// An export does not say which types the previous release had, so this is no evidence.
		default:
			c.compareStates(source, st, r.State, env.State.Shape)
		}
	case copied && c.sources[source] != nil && c.migratedFromSameStart(ctx, source, env):
		st, err := k.Decode(c.sources[source])
		if err == nil && differsInUnmigrated(env.Payload, k.EncodeOrNil(r.State), c.sources[source]) {
			c.compareStates(source, st, r.State, env.State.Shape)
		}
	case r.FirstApplied > 0:
		match := c.matchSum(ctx, e)
		if match == core.SumDiffers || !c.head.DoubtfulSums {
			c.note(e.Seq, match)
		}
	}
	if env.HandsBack() {
		c.handedBack = e.Seq
	}
	// A Rebuild removes the snapshots that could have shown a difference.
	undecided := e.Seq > c.seq && c.confirmed == 0 && c.DiffersAt == 0
	if undecided && env.Reason == record.Rebuilt && c.repeatsRebuild(ctx, e.Seq, env) {
		c.rebuiltAt = e.Seq
	}
	if _, needed := c.sources[e.Seq]; needed && r.FirstApplied > 0 {
		c.sources[e.Seq] = k.EncodeOrNil(r.State)
	}
}

// migratedFromSameStart reports whether env upgrades the state after record source, and has computed
// that state from the same stored one as the replay. From another one, an added field may differ.
func (c *playedCheck) migratedFromSameStart(ctx context.Context, source uint64, env *record.Envelope) bool {
	if env.Reason != record.Migrated {
		return false
	}
	kept, _ := c.log.Snapshot(ctx, source) // See Draft.KeepOlder. Without it there is no evidence.
	var tail record.StateTail
	return kept != nil && kept.Version < env.Version && tail.Parse(kept.State) == nil && tail.Seq == c.began
}

// compareRecorded ends the span before the recorded event e, whose state is the last one that
// depends on the replay's.
func (c *playedCheck) compareRecorded(e *machinelog.Entry) error {
	r := &c.replay
	c.Until, c.end = e.Seq-1, nil
	if r.FirstApplied == 0 { // A full state precedes it.
		return nil
	}
	replayed, err := r.Rerun(e.Seq, e.Record)
	if err != nil {
		return core.Corrupt(c.log.Kind, c.log.ID, "event", e.Seq, err)
	}
	if err := r.Next(e); err != nil {
		return err
	}
	if SameAsImported(c.log.Kind, r, e.Record, replayed) {
		c.note(e.Seq, core.SumEqual)
		return nil
	}
	c.compareStates(e.Seq, replayed, r.State, e.Record.RecordedShape)
	return nil
}

// sumAt returns the stored digest of the state after e, which may be zero.
func (c *playedCheck) sumAt(e *machinelog.Entry) record.StateSum {
	switch {
	case e.Seq == c.head.StateSeq:
		return c.head.State
	case e.Seq == c.Until && c.before != record.StateSum{}:
		return c.before
	}
	return e.Record.State
}

// compareStates compares the replayed state after record seq with a stored one.
func (c *playedCheck) compareStates(seq uint64, replayed, stored any, shape uint32) {
	k := c.log.Kind
	same, _ := k.CompareCommon(replayed, stored, c.from.Shape, shape)
	switch {
	case same:
		c.note(seq, core.SumEqual)
	case c.keptRedactedText(seq, replayed, stored):
	case k.WidensFloats(shape) && sameWithout(k, carry.BlankFloats, replayed, stored):
	default:
		c.note(seq, core.SumDiffers)
	}
}

func (c *playedCheck) note(seq uint64, match core.SumMatch) {
	if match == core.SumDiffers {
		c.DiffersAt = seq
	}
	if match == core.SumEqual && seq == c.replay.Seq {
		c.doubtful, c.matched = false, seq
	}
	if match == core.SumEqual && c.seq <= seq && seq < c.replacedAt {
		c.confirmed = max(c.confirmed, seq)
	}
}

// refuse returns the error for a span that replays differently. It returns nil if a Rebuild has
// applied today's rules to the machine since, because the difference is then intended.
func (c *playedCheck) refuse(ctx context.Context) error {
	var later record.Envelope
	last, err := c.log.Last(ctx, machinelog.Records(c.seq, engine.All), func(e *machinelog.Entry) bool {
		found := e.Record.Reason == record.Rebuilt || e.Record.HandsBack()
		if found {
			later = e.KeepRecord()
		}
		return found
	})
	if err != nil {
		return err
	}
	if later.Reason == record.Rebuilt && c.repeatsRebuild(ctx, last, &later) {
		c.PlayedSpan = PlayedSpan{Until: last, confirmed: last, rebuiltAt: last}
		return nil
	}
	if c.givenUp > 0 {
		return errGivenUp(c.log.Kind, c.givenUp)
	}
	from, to := c.suspects()
	err = fmt.Errorf("%w: this release does not replay records %d to %d as they were played; %s",
		errs.ErrOtherRules, from, to, keepOldRule)
	// A rollback adds no record to a kind that seems unchanged. If the read fails, err is enough.
	asked, _, _ := c.log.Record(ctx, c.seq)
	if later.HandsBack() || (asked.Time != 0 && asked.Time <= c.log.Kind.RollbackTime) {
		return byNewerRules{err}
	}
	return err
}

// suspects returns the records of a refused span among which the replay first differs.
func (c *playedCheck) suspects() (from, to uint64) {
	to = cmp.Or(c.DiffersAt, c.Until)
	if c.from.Seq < c.matched && c.matched < to {
		return c.matched + 1, to
	}
	return min(c.from.Seq+1, to), to
}

// repeatsRebuild reports whether today's rules are the ones that the Rebuild in record seq applied.
func (c *playedCheck) repeatsRebuild(ctx context.Context, seq uint64, rebuild *record.Envelope) bool {
	k := c.log.Kind
	if k.SameRules(rebuild.Version) {
		return true
	}
	again := Correction{Kind: k, ID: c.log.ID, trusted: c.log.Outcomes()}
	return again.ReadLog(ctx, c.log) == nil && again.ReplayTo(ctx, c.log, seq-1) == nil &&
		!again.differs(again.Replay.State, seq, rebuild.Version, rebuild.Payload)
}

// byNewerRules makes an error match ErrNewer without changing its text.
type byNewerRules struct{ error }

func (e byNewerRules) Unwrap() []error { return []error{e.error, savepoint.ErrNewer} }

// isEvent reports whether a replay passes e to an Apply method.
func isEvent(e *record.Envelope) bool {
	return e.Name != record.Replaced && e.Name != record.Deleted && e.Name != record.Marked
}

// HasRecordAfter reports whether a record after seq matches.
func HasRecordAfter(ctx context.Context, l core.StoredLog, seq uint64, matches func(*record.Envelope) bool) (bool, error) {
	later, err := l.Last(ctx, machinelog.Records(seq, engine.All), func(e *machinelog.Entry) bool {
		return matches(e.Record)
	})
	return later > 0, err
}

// CopiedFrom returns the seq of the state from which the library has made the one in record seq,
// and the argument of Kind.Resume. ok is false unless there is one.
func CopiedFrom(seq uint64, env *record.Envelope) (source uint64, paused time.Duration, ok bool) {
	switch {
	case env.Name != record.Replaced:
	case env.Reason == record.Restored:
		rep, err := ReportOf(env)
		source = rep.Seq
		paused = rep.Paused
		ok = err == nil
	case env.IsMaintenance():
		source, ok = previous(seq, env), true
	}
	return source, paused, ok && source < seq
}
