package verification

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/feature/feed"
	"github.com/liap-tui/savepoint/internal/feature/history"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/feature/recovery"
	"github.com/liap-tui/savepoint/internal/feature/verification/scrub"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/report"
)

func verify(ctx context.Context, db *core.DB, k *core.Kind, id string) (rep *report.Verify, err error) {
	err = core.RetryRewritten(ctx, func() error {
		rep = &report.Verify{Kind: k.Name, ID: id}
		return (&Verifier{DB: db, Kind: k, Report: rep, strict: true}).Verify(ctx)
	})
	return rep, err
}

// Verifier replays the log of one machine, and compares the replayed state with each snapshot that
// it reaches. It follows four rules:
//   - What was played stays; see verifier.excuseDifference.
//   - After each comparison, the replay continues from the stored state, so that a difference is
//     reported only once.
//   - Every record is included in the digest of the records, even if it is not applied.
//   - States that need a migration are compared only in a rehearsal (see DB.Rehearse).
type Verifier struct {
	DB      *core.DB
	Kind    *core.Kind
	Machine *core.Machine
	Report  *report.Verify

	strict           bool           // also replay nondeterministic events whose outcomes are stored
	Compacts         bool           // the end of a game excuses its differences
	pause            func() error   // called after each page of records; may be nil
	maxSnapshotBytes int            // limit on the total size of snapshots, dropping the oldest first; 0 = none
	Trial            *TrialFindings // set by Rehearse, whose findings must not affect the database

	Start core.LogVersion
	Head  record.Head
	Live  liveState

	replay     core.Replay
	from       *record.Snapshot // where the replay started; the stored one may since have been pruned
	snapshot   uint64           // the one that is compared next; 0 = none
	outcome    bool             // that snapshot is the outcome of a nondeterministic event
	Agreed     uint64           // the latest record at which the state was loaded or compared equal
	differs    bool             // a difference has been reported since the replay started
	upcast     bool             // the replay's state comes from one that an older version wrote
	unreadable bool             // this build cannot read the latest full state, so records are skipped until the next one
	rulesMet
}

// liveState is a copy of a machine's in-memory state, taken when its verification began. The
// machine may be written to while the verification runs.
type liveState struct {
	seq    uint64
	loaded uint64        // see queueState
	digest record.Digest // of the records up to seq; it differs if the machine is purged and recreated
	enc    []byte        // nil: nothing is compared
	err    error         // why it cannot be encoded
}

// Verify verifies the machine and fills in the report. If the log may have been rewritten during
// the replay, for example by a compaction, it returns ErrRewritten and reports no divergence.
func (v *Verifier) Verify(ctx context.Context) (err error) {
	defer func() {
		if err = v.DB.LogOf(v.Kind, v.Report.ID).Explain(ctx, v.Start, err); errors.Is(err, core.ErrRewritten) {
			v.Report.Divergences = nil
		}
	}()
	if v.Machine, err = v.DB.AwaitDurable(ctx, v.Kind, v.Report.ID); err != nil {
		return err
	}
	if err := v.EncodeLive(ctx); err != nil {
		return err
	}
	snaps, err := v.Snapshots(ctx)
	if err != nil {
		return err
	}
	for _, g := range v.Head.Gaps {
		v.Report.Gaps = append(v.Report.Gaps, report.Gap{From: g.From, To: g.To})
	}
	if err := v.CompareAll(ctx, snaps); err != nil {
		return err
	}
	if err := v.compareCopies(ctx, snaps[0].Seq); err != nil {
		return err
	}
	v.compareListed()
	return v.checkGame(ctx, bridge.Warnings(ctx, v.DB.Log))
}

// checkGame checks that the latest state of a game of package keep can be loaded, and that the
// kind's options apply to it. The background verification checks only the latter.
func (v *Verifier) checkGame(ctx context.Context, log *slog.Logger) error {
	k, seq := v.Kind, v.Report.Head
	hasLatestState := !v.Head.Deleted && !v.unreadable && v.replay.Seq == seq
	if k.Patched == nil || !hasLatestState || v.Trial != nil {
		return nil
	}
	return v.DB.Callbacks.Run(func() error {
		if !k.Untyped() {
			k.Patched.WarnIfMissed(log, v.Machine.ID, k.Value(v.replay.State))
		}
		if !v.strict {
			return nil
		}
		enc, err := k.Encode(k.Value(v.replay.State))
		if err != nil {
			return err
		}
		for _, m := range k.Misfits(enc) {
			if m.Certain || !k.Untyped() {
				v.report(ctx, report.Divergence{Seq: seq, At: seq, Name: v.replay.Name, What: fmt.Sprintf(
					"the latest state does not fit the game's type: %s: correct it, or recover the game to an earlier record", m.Problem)})
				break
			}
			// The file knows neither Kind.Without nor the types that wrote imported games.
			core.Attached[kindChecks](k).doubted.Do(func() {
				log.Warn("games differ from the stored schema, and may not load: to find out, run this command from your own binary, with cli.KeepKind",
					"kind", k.Name, "first", v.Machine.ID, "problem", m.Problem)
			})
		}
		return nil
	})
}

// compareListed checks that the phase and the labels in the head, by which List finds the machine,
// match the final state of the replay. The background verification reports a mismatch separately,
// not as a divergence.
func (v *Verifier) compareListed() {
	seq := v.Report.Head
	if v.unreadable || v.replay.Seq != seq || v.Trial != nil {
		return
	}
	problem := feed.CheckHead(v.DB, v.Kind, v.Machine.ID, seq, &v.Head, &v.replay.State)
	if problem == "" || !v.strict {
		return
	}
	if n := len(v.Report.Divergences); n > 0 { // It probably has the same cause.
		v.Report.Divergences[n-1].What += "; List is stale: " + problem
		return
	}
	v.Report.Divergences = []report.Divergence{{Seq: seq, At: seq, Name: v.replay.Name, What: "List is stale: " + problem}}
}

// EncodeLive encodes the live state, if the machine is in memory, and waits until it is
// durable. The machine's lock is held while it is encoded, not while it is compared.
func (v *Verifier) EncodeLive(ctx context.Context) error {
	m := v.Machine
	if err := m.Acquire(ctx, callback.Call); err != nil {
		return err
	}
	if v.encodeHeld() {
		return nil
	}
	_, err := v.DB.AwaitDurable(ctx, v.Kind, m.ID)
	return err
}

// encodeHeld encodes the live state of the locked machine, releases the machine, and
// reports whether that state is durable.
func (v *Verifier) encodeHeld() (durable bool) {
	m := v.Machine
	defer m.Release() // deferred because an application function may call runtime.Goexit
	if !m.HasLiveState() || !m.Exists() || v.Kind.Upcasts(m.Head.Version) {
		return true
	}
	l := &v.Live
	l.seq = m.Seq
	l.loaded = m.LoadedAt
	l.digest = m.Head.Digest
	l.err = v.DB.Callbacks.Run(func() (err error) {
		l.enc, err = v.Kind.Encode(v.Kind.Value(m.Live))
		return err
	})
	return m.IsDurable()
}

// Snapshots returns all snapshots from the base on, oldest first, and sets v.head to the head from
// the same read.
func (v *Verifier) Snapshots(ctx context.Context) (out []record.Snapshot, err error) {
	k := v.Kind
	id := v.Machine.ID
	size := 0
	log := v.DB.LogOf(k, id)
	head, h, err := log.Read(ctx, machinelog.Snapshots(engine.All), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return log.Lost(e)
		}
		out = append(out, *e.KeepSnapshot())
		for size += len(e.Bytes); v.maxSnapshotBytes > 0 && size > v.maxSnapshotBytes && len(out) > 2; out = out[1:] {
			size -= len(out[0].State)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	v.Report.Head, v.Head = head.Seq, h
	v.DB.AddLateSum(&v.Head, v.Machine.Key, head.Seq)
	v.Start = core.VersionOf(&head, &h)
	out = slices.DeleteFunc(out, func(s record.Snapshot) bool { return s.Seq < v.Head.Base })
	if len(out) == 0 {
		return nil, core.Corrupt(k, id, "snapshot", v.Head.Base, errors.New("the base of the log is missing (the snapshot that a replay starts from)"))
	}
	return out, nil
}

// CompareAll replays the log from the first snapshot to the head, and compares the result with each
// later snapshot on the way.
func (v *Verifier) CompareAll(ctx context.Context, snaps []record.Snapshot) error {
	if err := v.startAt(ctx, &snaps[0]); err != nil {
		return err
	}
	for i := range snaps[1:] {
		if err := v.compareSnapshot(ctx, &snaps[i+1]); err != nil {
			return err
		}
	}
	return v.compareHead(ctx)
}

// startAt starts the replay at a snapshot. It is not an error if only another version can read the
// snapshot; records are then skipped up to the next full state.
func (v *Verifier) startAt(ctx context.Context, s *record.Snapshot) error {
	v.replay = v.Kind.Replay(v.Machine.ID)
	v.replay.ChainFrom(s.Seq, s.Digest)
	v.from = s
	v.Agreed = s.Seq
	v.differs = false
	v.rulesMet = rulesMet{}
	v.upcast = v.Kind.Upcasts(s.Version)
	if v.Trial != nil {
		v.Trial.Replayed = nil
	}
	err := v.replay.Start(s)
	v.unreadable = core.UnknownVersion(err)
	if v.unreadable {
		v.upcast, err = true, nil
	}
	if err != nil {
		return err
	}
	return v.compareLive(ctx)
}

// compareSnapshot replays up to a snapshot, compares, and continues from there. If a recovery has
// discarded records before the snapshot, there is nothing to compare.
func (v *Verifier) compareSnapshot(ctx context.Context, s *record.Snapshot) error {
	if v.gapBefore(s.Seq) {
		return v.startAt(ctx, s)
	}
	v.snapshot, v.outcome = s.Seq, core.IsOutcome(s.Tags)
	switch {
	case !v.outcome || v.strict:
		return v.replayTo(ctx, s)
	case v.Trial != nil && len(s.Outcome.Events) > 0:
		return v.rehearseOutcome(ctx, s)
	}
	return v.skipTo(ctx, s)
}

// replayTo applies the records up to s, compares the result with s, and continues from s.
func (v *Verifier) replayTo(ctx context.Context, s *record.Snapshot) error {
	if err := v.advance(ctx, &v.replay, s.Seq, v.compareRecord); err != nil {
		return err
	}
	if s.Digest != v.replay.Digest() {
		return v.wrongDigest("snapshot", s.Seq, s.Digest)
	}
	if (v.upcast || v.Kind.Upcasts(s.Version)) && !v.triesMigrations() {
		return v.startAt(ctx, s)
	}
	enc, err := v.replay.Upcaster().State(s.Seq, s.Version, s.State)
	if core.UnknownVersion(err) && v.triesMigrations() {
		return v.startAt(ctx, s)
	}
	if err != nil {
		return core.Corrupt(v.Kind, v.Machine.ID, "snapshot", s.Seq, err)
	}
	stored, err := v.Kind.Decode(enc)
	if err != nil {
		return &savepoint.CorruptError{Kind: v.Kind.Name, ID: v.Machine.ID, Part: "snapshot", Seq: s.Seq, Why: err}
	}
	replayed := cmp.Or(v.replay.Converted, v.replay.State)
	same, how := compare.States(v.Kind, replayed, stored)
	if !same && v.Trial == nil && v.Kind.Final[s.Phase] && v.Kind.WidensFloats(s.Shape) {
		v.Report.Skipped++
		return v.startAt(ctx, s)
	}
	v.Report.Snapshots++
	v.Report.States++
	var added []string
	if !same && !v.Kind.Upcasts(s.Version) {
		if common, where := v.Kind.CompareCommon(replayed, stored, s.Shape); !common || v.Trial == nil {
			same, how = common, where
		} else {
			added = addedSince(v.Kind, s.Shape, replayed)
		}
	}
	if !same && v.differs { // A digest has shown it first, but could not tell what differs.
		v.noteChange(s.Seq, how...)
	}
	if !same && !v.differs {
		if err := v.addDivergence(ctx, s.Seq, fmt.Sprintf("the stored snapshot %d", s.Seq), how, added...); err != nil {
			return err
		}
	}
	return v.startAt(ctx, s)
}

// triesMigrations reports whether to check that migrating a snapshot gives the same state as
// replaying the migrated events, as [Migration] requires. Only a rehearsal checks this, and only
// for a machine that is still stored in an older version. Kinds of package keep are not checked,
// because their patches are never migrated.
func (v *Verifier) triesMigrations() bool {
	return v.Trial != nil && !v.unreadable && v.Kind.Patched == nil && v.Kind.Upcasts(v.Head.Version)
}

// skipTo continues the replay from s, a snapshot that holds the state after a nondeterministic
// event. The records before s are checked against their digest but not applied, since they may be
// nondeterministic too.
func (v *Verifier) skipTo(ctx context.Context, s *record.Snapshot) error {
	r, log := &v.replay, v.DB.LogOf(v.Kind, v.Machine.ID)
	log.Log = log.Paged(core.VerifyPage, v.pause)
	if err := r.Run(ctx, log, r.UpTo(s.Seq), func(e *machinelog.Entry) error {
		if e.Record != nil {
			v.forgetIfRebuilt(e.Record)
		}
		return r.Pass(e)
	}); err != nil {
		return core.WrapEngineError(v.Kind, v.Machine.ID, err)
	}
	if s.Digest != r.Digest() {
		return v.wrongDigest("snapshot", s.Seq, s.Digest)
	}
	if t := v.Trial; t != nil {
		t.Outcomes = migration.AppendNew(t.Outcomes, r.Name)
		t.Uncompared = t.Uncompared || v.Agreed+1 < s.Seq
	}
	return v.startAt(ctx, s)
}

// report adds a divergence to the report. added lists the new fields, if only they differ.
func (v *Verifier) report(ctx context.Context, d report.Divergence, added ...string) {
	cause := ""
	if len(added) == 0 && v.Kind.ReplaysApply() {
		cause = v.DB.OtherProcessor(ctx, v.Kind, v.Machine.ID, v.Agreed, d.At)
	}
	d.What += cause
	v.Report.Divergences = append(v.Report.Divergences, d)
	if t := v.Trial; t != nil {
		t.Differences = append(t.Differences, SuspectDivergence{Divergence: d, Events: t.Replayed, Added: added, Moved: cause != "", Declared: v.declared})
	}
}

// gapBefore reports whether a recovery discarded records between the replay's position and seq.
func (v *Verifier) gapBefore(seq uint64) bool {
	for _, g := range v.Head.Gaps {
		if g.To > v.replay.Seq && g.From <= seq {
			return true
		}
	}
	return false
}

// advance replays up to record to and calls each, if it is not nil, after every record.
func (v *Verifier) advance(ctx context.Context, r *core.Replay, to uint64, each func(context.Context, uint64, *record.Envelope) error) error {
	if r.Seq >= to {
		return nil
	}
	log := v.DB.LogOf(v.Kind, v.Machine.ID)
	log.Log = log.Paged(core.VerifyPage, v.pause)
	return core.WrapEngineError(v.Kind, v.Machine.ID, r.Run(ctx, log, r.UpTo(to), func(e *machinelog.Entry) error {
		if err := v.next(ctx, r, e); err != nil || each == nil {
			return err
		}
		return each(ctx, e.Seq, e.Record)
	}))
}

// next applies a record. If this build cannot read the record, it is skipped, as are the following
// records up to the next full state.
func (v *Verifier) next(ctx context.Context, r *core.Replay, e *machinelog.Entry) error {
	v.meet(v.Kind, e.Record)
	if !v.unreadable || e.Whole() {
		err := r.Next(e)
		v.unreadable = core.UnknownVersion(err)
		if !v.unreadable && core.IsProgramError(err) {
			v.unreadable = v.excuseDifference(ctx, e.Seq)
			v.noteChange(e.Seq, "Apply rejects the move")
		}
		if !v.unreadable {
			return err
		}
	}
	return r.Pass(e)
}

// compareRecord counts a record that was replayed, and compares the phase after it.
func (v *Verifier) compareRecord(ctx context.Context, seq uint64, e *record.Envelope) error {
	v.Report.Events++
	if t := v.Trial; t != nil {
		t.Replayed = migration.AppendNew(t.Replayed, e.Name)
	}
	older := v.Kind.Upcasts(e.Version)
	if e.Name == record.Replaced || v.unreadable {
		v.upcast = older || v.unreadable
	}
	if e.Name == record.Replaced {
		v.Agreed = seq
		v.rulesMet = rulesMet{}
		v.differs = v.differs && len(v.Report.Divergences) > 0
	}
	v.forgetIfRebuilt(e)
	if v.upcast || older {
		v.Report.Upcast++
		return nil
	}
	phase, err := v.DB.PhaseOfRebuilt(v.Kind, v.Machine.ID, &v.replay.State)
	if err != nil {
		return err
	}
	if phase != e.To && !v.differs && e.Name != record.Deleted && e.Reason != record.Migrated { // A rollback by a newer version stores that version's phase names.
		v.differs = true
		if v.excuseDifference(ctx, seq) {
			v.noteChange(seq)
		} else {
			v.report(ctx, report.Divergence{Seq: seq, Name: e.Name, At: seq,
				What: fmt.Sprintf("a replay results in phase %q, but the record has %q%s", phase, e.To, v.reassurance(seq))})
		}
	}
	if seq == v.snapshot { // The snapshot contains the state itself.
		return nil
	}
	if err := v.compareLive(ctx); err != nil {
		return err
	}
	if e.Name == record.Replaced && v.Kind.SelfCoded() {
		// The digest is of the stored bytes, which encoding the state again may not reproduce.
		if sum, err := core.SumState(v.Kind, e.Payload); err == nil && sum.Sum == e.State.Sum {
			v.Report.States++
			return nil
		}
	}
	if seq == v.Head.StateSeq {
		return v.compareSum(ctx, seq, e.Version, v.Head.State)
	}
	return v.compareSum(ctx, seq, e.Version, e.State)
}

// forgetIfRebuilt discards the differences found so far if e is a rebuild, which has resolved them.
func (v *Verifier) forgetIfRebuilt(e *record.Envelope) {
	if e.Reason != record.Rebuilt {
		return
	}
	v.Report.Divergences, v.differs = nil, false
	if v.Trial != nil {
		v.Trial.Differences, v.Trial.Change = nil, nil
	}
}

// compareSum compares the replayed state after record seq with the state digest that was stored
// there, if that is possible; see MatchSum.
func (v *Verifier) compareSum(ctx context.Context, seq, version uint64, stored record.StateSum) error {
	if stored == (record.StateSum{}) {
		return nil
	}
	match := v.DB.LogOf(v.Kind, v.Machine.ID).MatchSum(ctx, seq, v.replay.State, version, stored)
	if match == core.SumUnknown {
		v.Report.Skipped++
		return nil
	}
	v.Report.States++
	if match == core.SumEqual && !v.differs {
		v.Agreed = seq
	}
	if match == core.SumEqual || v.differs {
		return nil
	}
	v.differs = true
	return v.addDivergence(ctx, seq, fmt.Sprintf("the digest of the state that was stored at record %d%s", seq, v.Kind.EncodingCaveat()), nil)
}

// compareLive compares the live state with the replay, once the replay has reached the live state's
// seq. A difference is always reported.
//
// A match may prove nothing, because this process built the live state by the same replay when it
// loaded the machine. The comparison is therefore counted in the report's States only if both of
// these hold:
//   - This process has written records since it loaded the machine.
//   - The replay has matched a stored state at or after the seq at which the machine was loaded.
func (v *Verifier) compareLive(ctx context.Context) error {
	l := &v.Live
	if l.enc == nil && l.err == nil { // There is no live state.
		return nil
	}
	reached := l.seq == v.replay.Seq && l.digest == v.replay.Digest()
	if !reached || v.upcast {
		return nil
	}
	proves := l.seq > l.loaded && l.loaded <= v.Agreed
	if proves {
		v.Report.States++
	}
	if v.differs {
		return nil
	}
	var how []string
	enc, err := v.Kind.Encode(v.Kind.Value(v.replay.State))
	if err = errors.Join(l.err, err); err != nil {
		how = []string{err.Error()}
	} else {
		how = compare.Encoded(v.Kind, enc, l.enc)
	}
	if len(how) == 0 && proves {
		v.Agreed = l.seq
	}
	if len(how) == 0 {
		return nil
	}
	v.differs = true
	return v.addDivergence(ctx, l.seq, "the live state", how)
}

// compareHead replays the records after the last snapshot and compares the result with the head. If
// nothing else was compared, it also checks the state digest in the head.
func (v *Verifier) compareHead(ctx context.Context) error {
	seq := v.Report.Head
	v.snapshot = 0
	if v.gapBefore(seq) {
		return nil // a partial recovery stores a snapshot; if that is lost, there is nothing to start at
	}
	if err := v.advance(ctx, &v.replay, seq, v.compareRecord); err != nil {
		return err
	}
	if v.replay.Digest() != v.Head.Digest {
		return v.wrongDigest("head", seq, v.Head.Digest)
	}
	if seq == v.from.Seq && seq == v.Head.StateSeq && v.Report.States == 0 && !v.upcast { // no record was compared with it
		return v.compareSum(ctx, seq, v.Head.Version, v.Head.State)
	}
	return nil
}

func (v *Verifier) wrongDigest(part string, seq uint64, stored record.Digest) error {
	return &savepoint.CorruptError{Kind: v.Kind.Name, ID: v.Machine.ID, Part: "chain", Seq: seq,
		Why: fmt.Errorf("the digest computed from the records is %x, but the digest stored in the %s is %x", v.replay.Digest(), part, stored)}
}

// addDivergence reports that the replay differs from what is stored at seq to. To find the cause,
// it replays twice from the last snapshot. The first record after which the two replays differ has
// a nondeterministic Apply; if they never differ, Apply has changed. stored describes what the
// state was compared with, and added is as in report.
func (v *Verifier) addDivergence(ctx context.Context, to uint64, stored string, how []string, added ...string) error {
	if v.excuseDifference(ctx, to) {
		v.noteChange(to, how...)
		return nil
	}
	d := report.Divergence{Seq: to, At: to, Name: v.replay.Name}
	d.What = "a replay differs from " + stored
	if v.Agreed < to {
		d.What += fmt.Sprintf(" (they last matched at record %d)", v.Agreed)
	}
	if len(how) > 0 {
		d.What += ": " + firstOf(how)
	}
	a, b := new(v.Kind.Replay(v.Machine.ID)), new(v.Kind.Replay(v.Machine.ID))
	err := errors.Join(a.Start(v.from), b.Start(v.from))
	if err != nil && !core.UnknownVersion(err) {
		return err
	}
	for seq := v.from.Seq + 1; seq <= to && err == nil; seq++ {
		for _, r := range []*core.Replay{a, b} {
			if err := v.advance(ctx, r, seq, nil); err != nil {
				return err
			}
		}
		if same, _ := compare.States(v.Kind, a.State, b.State); !same {
			d.Seq, d.Name = seq, a.Name
			d.What += "; two replays of this record differ: its Apply is not deterministic"
			if a.EventType != nil && a.EventType.Name == a.Name && v.Trial == nil {
				v.Kind.MarkNondeterministic(a.EventType)
			}
			break
		}
	}
	d.What += v.reassurance(to)
	if v.declared && v.Trial == nil && !v.checksAllRules() {
		d.What += v.DB.TailAdvice(v.Kind, &v.Head)
	}
	v.report(ctx, d, added...)
	return nil
}

// reassurance returns text to append to the report of a divergence at seq. If record seq is a
// nondeterministic event and a snapshot holds the state after it, the divergence does no harm, and
// the text says that the state is stored. Otherwise the result is "".
func (v *Verifier) reassurance(seq uint64) string {
	if !v.outcome || seq != v.snapshot {
		return ""
	}
	return "; the acknowledged state is stored, and Load returns it"
}

// firstOf returns the first few differences as text.
func firstOf(how []string) string {
	if len(how) > 3 {
		how = append(how[:3:3], "...")
	}
	return strings.Join(how, ", ")
}

// TrialFindings holds what a verifier finds during a rehearsal.
type TrialFindings struct {
	Closing     bool        // the running release will store the latest state before this one starts
	Change      *ruleChange // nil if the moves of all other versions replay as they were played
	Uncompared  bool        // some moves have no stored state to compare with
	Differences []SuspectDivergence
	Outcomes    []string // events after which the state was stored because they are nondeterministic
	Replayed    []string // events since the last stored state
}

// A SuspectDivergence is a difference between a replay and a stored state, with the names of the
// events that may have caused it.
type SuspectDivergence struct {
	report.Divergence
	Events   []string
	Added    []string // the new fields of the state, if only they differ
	Declared bool     // the events may follow other rules
	Moved    bool     // another processor architecture wrote the records, as the text explains
	Err      error    // set instead of Divergence if the replay failed
}

// rehearseOutcome checks the records up to s, a snapshot with an Outcome, and continues from s. Some
// of them may be nondeterministic events from before their type was found out. So even a failing
// Apply is only recorded as a difference, for verdict to judge.
func (v *Verifier) rehearseOutcome(ctx context.Context, s *record.Snapshot) error {
	t := v.Trial
	for _, name := range s.Outcome.Events {
		t.Outcomes = migration.AppendNew(t.Outcomes, name)
	}
	compare := v.compareBefore
	if s.Outcome.Before == (record.StateSum{}) {
		compare = v.replayTo
	}
	err := compare(ctx, s)
	if failed := v.replay.EventType; failed != nil && errors.Is(err, savepoint.ErrProgram) {
		t.Differences = append(t.Differences, SuspectDivergence{Err: err, Events: migration.AppendNew(t.Replayed, failed.Name)})
		return v.startAt(ctx, s)
	}
	return err
}

// compareBefore replays up to the nondeterministic event whose outcome is s, compares the state with
// the one that the event was applied to, and continues from s.
func (v *Verifier) compareBefore(ctx context.Context, s *record.Snapshot) error {
	seq := s.Seq - 1
	if err := v.advance(ctx, &v.replay, seq, v.compareRecord); err != nil {
		return err
	}
	if v.Agreed < seq && !v.upcast {
		if err := v.compareSum(ctx, seq, s.Version, s.Outcome.Before); err != nil {
			return err
		}
	}
	return v.skipTo(ctx, s)
}

// Machines implements [maintain.Machines], which documents the methods.
type Machines struct {
	DB   *core.DB
	Kind *core.Kind
}

var verifyBytes = threshold.New("savepoint.verifyBytes", 16<<20, 256) // how many bytes of a machine's latest snapshots are compared

// Verify locks the machine only to encode its live state.
func (m Machines) Verify(ctx context.Context, id string, pause func() error) error {
	k, findings := m.Kind, &m.DB.Maintainer.Findings
	v := &Verifier{DB: m.DB, Kind: k, Report: &report.Verify{Kind: k.Name, ID: id}, maxSnapshotBytes: verifyBytes, pause: pause}
	err := parallel.Contain(func() error { return v.Verify(ctx) }) // An application function may exit the goroutine.
	if k.Catalog.DerivedIn(&v.Head) != nil || k.Catalog.TrustsOlder(&v.Head) {
		m.CheckHead(ctx, id)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	findings.Verified(v.Report)
	switch {
	case len(v.Report.Divergences) > 0:
	case core.IsDamaged(err):
		findings.Corrupt(k.Name, id, err)
	case errors.Is(err, savepoint.ErrProgram):
		findings.Unusable(k.Name, id, err)
	}
	return nil
}

func (m Machines) Rebuild(ctx context.Context, ids []string) (failed int, err error) {
	machines := make([]recovery.MachineID, len(ids))
	for i, id := range ids {
		machines[i] = recovery.MachineID{Kind: m.Kind, ID: id}
	}
	partial := m.DB.Options.RecoverPartial
	r := recovery.AllRecoverer{DB: m.DB, Options: recovery.AllOptions{Workers: 1, Partial: partial, DryRun: !partial}}
	var rep report.RecoverAll
	err = r.Rebuild(ctx, machines, &rep)
	return len(rep.Failed), err
}

func (m Machines) MayBeStale(h *heads.Stored) bool {
	return feed.CanBeStale(m.Kind, &h.Head) || m.Kind.Catalog.DerivedIn(&h.Head) != nil || m.Kind.Catalog.TrustsOlder(&h.Head)
}

// CheckHead ignores errors, which the calls that need the machine will report.
func (m Machines) CheckHead(ctx context.Context, id string) {
	_ = parallel.Contain(func() error {
		r, err := history.Reach(ctx, m.DB, m.Kind, id, history.Latest())
		if err == nil && m.Kind.Patched != nil { // For other kinds, the rebuild has already called CheckHead.
			feed.CheckHead(m.DB, m.Kind, id, r.Seq, &r.Latest, &r.State)
		}
		return err
	})
}

// RolledBack recognizes a machine by its head, which says that it was handed back, or lacks the
// digest of the state because the newer build could not compute it. Correct adds the digest.
func (m Machines) RolledBack(h *heads.Stored) bool {
	k := m.Kind
	if h.Err != nil || h.Head.Deleted {
		return false
	}
	handedBackToThisVersion := h.Head.HandedBack && h.Head.Version == k.PackedVersion
	if handedBackToThisVersion && feed.ListedByState(k) {
		return true
	}
	return k.RolledBack && core.HeadNeedsSum(k, h.Raw.Seq, &h.Head)
}

func (m Machines) Correct(ctx context.Context, id string) error {
	var phase string
	var handedBack uint64                               // the machine's seq, if so
	_, err := core.WaitForWrite(ctx, func() *core.Ack { // Loading the machine computes its phase.
		return m.DB.Write(ctx, m.Kind.At(id), core.OpFlush, savepoint.DefaultWriteOptions, func(d *core.Draft) error {
			if d.Head.HandedBack {
				phase, handedBack = d.Head.Phase, d.Seq
				return nil
			}
			if !d.Machine.Exists() || !d.Machine.SumAtClose() {
				return nil
			}
			return d.EncodeState()
		})
	})
	if err != nil || handedBack == 0 {
		return err
	}
	held, ack, err := m.DB.AmendHead(ctx, m.Kind.At(id), func(h *record.Head, seq uint64) bool {
		stale := seq == handedBack && (h.Phase != phase || h.Derived != nil)
		h.Phase, h.Derived = phase, nil // A List in the newer release may have stored its labels.
		return stale
	})
	if ack == nil {
		return err
	}
	_, err = ack.Wait(ctx)
	return errors.Join(err, m.DB.DropUnused(ctx, held))
}

// Scrubbed returns the scrub.Store through which package scrub accesses this database. ok is false
// if the engine does not support scrubbing.
func Scrubbed(db *core.DB) (store scrub.Store, ok bool) {
	e, ok := contract.As[engine.Scrubber](db.Engine)
	store = scrub.Store{Engine: e, Log: db.Log, Every: db.Options.ScrubEvery, Notes: db.Notes, ReadOnly: db.Options.ReadOnly, Rest: pace.Rest,
		Size: func() int64 {
			size, _ := db.Engine.Size(db.Background) // 0 after an error
			return size.FileBytes
		},
		Split: func(machine string) (kind, id string) {
			kind, id, _ = core.SplitKey(machine)
			return kind, id
		},
		GivenUp: func(ctx context.Context, machine string, seq uint64) bool {
			stored, err := db.LogAt(machine).Head(ctx)
			var h record.Head
			if err != nil || h.Parse(stored.Bytes, machine) != nil {
				return false
			}
			return h.Gaps.Has(seq) || seq <= h.Base
		}}
	return store, ok
}

// Damages implements DB.Damages of the root package.
func Damages(ctx context.Context, db *core.DB) ([]report.Damage, error) {
	store, _ := Scrubbed(db)
	all, err := db.Scrub.Damages(ctx, store)
	if err != nil {
		return nil, savepoint.Outwardf("list the corrupt values: %w", err)
	}
	return all, nil
}

// ForgetDamages implements DB.ForgetDamages of the root package.
func ForgetDamages(ctx context.Context, db *core.DB) error {
	store, _ := Scrubbed(db)
	if err := db.Writable(); err != nil {
		return savepoint.Outwardf("clear the list of corrupt values: %w", err)
	}
	if err := db.Scrub.Forget(ctx, store); err != nil {
		return savepoint.Outwardf("clear the list of corrupt values: %w", err)
	}
	return nil
}

// Verify implements Store.Verify.
func Verify(ctx context.Context, db *core.DB, k *core.Kind, id string) (*report.Verify, error) {
	id = strings.Clone(id)
	rep, err := verify(ctx, db, k, id)
	if err != nil {
		return rep, savepoint.Outwardf("verify %s %.60q: %w", k.Name, id, err)
	}
	return rep, nil
}
