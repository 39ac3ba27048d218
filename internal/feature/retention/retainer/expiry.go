package retainer

import (
	"context"
	"errors"
	"math"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file applies Policy.PurgeAfter.

// An Expirer provides the operations of Policy.PurgeAfter for the machines of one kind. With
// dryRun, a method reports what it would delete.
type Expirer interface {
	// MayExpire reports false while nothing of the kind may be deleted.
	MayExpire() bool
	// ArchivedActivity returns a position that is at least that of the machine's last archived
	// activity, or engine.All if it knows none.
	ArchivedActivity(ctx context.Context, m *Candidate) (uint64, error)
	// BeginPurge confirms that the machine is finished and has not changed, and then deletes its
	// archived records. It returns nil if the machine is not finished, and engine.ErrChanged if it is
	// in one of m.NewlyFinal.
	BeginPurge(ctx context.Context, m *Candidate, dryRun bool) (*Purge, error)
	// ExpireSegments deletes the archived segments whose records are all old.
	ExpireSegments(ctx context.Context, id string, old Cutoff, dryRun bool) (Segments, error)
	// DropSnapshots removes snapshots from before the base of the log, and returns their number.
	DropSnapshots(ctx context.Context, m *Candidate, seqs []uint64) (int, error)
}

// A Candidate is a machine as a pass has found it.
type Candidate struct {
	ID               string
	Number, Seq, Pos uint64
	Base             uint64
	Interrupted      bool // its head is unreadable, because an unfinished purge has deleted its key
	// NewlyFinal holds the final phases in which a machine may not be purged yet.
	NewlyFinal map[string]bool

	ended      bool  // it may be finished
	maintained bool  // its latest record is no activity
	recent     bool  // it has ended, and by its timestamps, none of its history is old yet
	active     int64 // the time of its last activity
}

// A Purge is the result of Expirer.BeginPurge.
type Purge struct {
	Segments int
	// Finish removes the machine from the database, unless it has changed. Concurrent calls for
	// different machines share commits.
	Finish func(context.Context) error

	machine *Candidate
}

// Segments is the result of Expirer.ExpireSegments.
type Segments struct {
	Deleted int
	Next    uint64 // the last position in the oldest remaining segment; engine.All if none remains
	Floor   uint64 // the records up to this seq cannot be unarchived
}

// A Cutoff separates old records from the others. Only a dry run goes by timestamps.
type Cutoff struct {
	pos  uint64
	time int64
}

func byPosition(pos uint64) Cutoff { return Cutoff{pos, math.MinInt64} }

// Covers reports whether a record with the given position and time in microseconds is old.
func (c Cutoff) Covers(pos uint64, time int64) bool {
	return (pos > 0 && pos <= c.pos) || time < c.time
}

// ErrArchive marks the error of an archive that cannot list or delete segments.
var ErrArchive = errors.New("the archive has failed")

// maxArchiveErrors is how many machines in a row may fail with ErrArchive before a pass gives up on
// expiry. Each may have waited for a timeout.
const maxArchiveErrors = 3

// candidate copies what expiry needs from a head. If the stored phase is not final, a new version
// is asked for the phase only after rollbackGrace, so that a faulty release can be rolled back.
func (p *pass) candidate(k *kind, s *heads.Stored) Candidate {
	h := &s.Head
	m := Candidate{ID: s.ID, Number: s.Raw.Number, Seq: s.Raw.Seq, Pos: s.Raw.Pos, NewlyFinal: p.newlyFinal}
	m.Interrupted = s.Err != nil
	if m.Interrupted {
		return m
	}
	m.Base = h.Base
	m.maintained = h.Timing.Idle != 0
	m.active = h.Active()
	final := k.finished(h)
	mayBeFinalNow := p.versionPastGrace && h.Version != k.Version && len(k.Final) > 0
	m.ended = final || mayBeFinalNow
	age := p.catalog.Now().UnixMicro() - h.Created
	m.recent = final && age >= 0 && age < k.policy.PurgeAfter.Microseconds()
	return m
}

// selectExpiring adds a machine to p.expiring if something of it may have expired.
func (p *pass) selectExpiring(k *kind, s *heads.Stored) bool {
	if k.policy.PurgeAfter <= 0 {
		return false
	}
	if s.Err != nil && !k.expiry.wasPurging(s.Raw) {
		return false
	}
	m := p.candidate(k, s)
	n := k.expiry.recall(&m, k.KeepsEvents)
	if m.Interrupted {
		k.expiry.unfinished = append(k.expiry.unfinished, purging{m.Number, m.Pos})
	}
	if !m.Interrupted && !s.Head.Deleted && p.newlyFinal[s.Head.Phase] {
		return false
	}
	machineDue := m.ended && n.activity <= p.old.pos && p.old.pos > 0
	nextSegment := max(1, n.segments)
	historyDue := m.Base > 0 && !m.recent && min(nextSegment, n.snapshots) <= p.old.pos
	somethingDue := m.Interrupted || machineDue || historyDue
	due := somethingDue && !p.IsSpared(s.Key)
	if due {
		p.expiring = append(p.expiring, m)
	}
	return due
}

// expire deals with the machines in p.expiring, and removes those that it purges from page.
func (p *pass) expire(k *kind, page map[string]overdue) error {
	all := p.expiring
	p.expiring = nil
	var batch []*Purge
	for i := range all {
		if p.archiveErrors >= maxArchiveErrors || !k.machines.MayExpire() {
			break
		}
		m := &all[i]
		n := k.expiry.recall(m, k.KeepsEvents)
		e, err := p.expireOne(k, m, &n, p.old)
		k.expiry.remember(m, n)
		p.countExpired(0, e.segments, e.snapshots)
		if e.purge != nil {
			batch = append(batch, e.purge)
			delete(page, m.ID)
		}
		if err := p.reportExpiryFailure(k, m.ID, err); err != nil {
			return err
		}
	}
	return p.finishPurges(k, batch)
}

// reportExpiryFailure is like reportFailure, but also counts the archive's errors in a row.
func (p *pass) reportExpiryFailure(k *kind, id string, err error) error {
	if errors.Is(err, ErrArchive) {
		p.archiveErrors++
	} else {
		p.archiveErrors = 0
	}
	return p.reportFailure(k, id, err)
}

// expired is what expireOne has deleted of a machine.
type expired struct {
	purge               *Purge // has yet to be finished
	segments, snapshots int
}

// expireOne begins to purge a machine or, if that is not due, deletes its old history. It updates n.
func (p *pass) expireOne(k *kind, m *Candidate, n *memo, old Cutoff) (e expired, err error) {
	if m.ended && n.activity == 0 {
		if n.activity, err = p.activityBound(k, m); err != nil {
			return e, err
		}
	}
	machineDue := m.ended && old.Covers(n.activity, m.active)
	if m.Interrupted || machineDue {
		if m.maintained && !p.dryRun && m.Pos > p.ages.Older(k.policy.grace()) {
			return e, nil // A faulty migration or rebuild may have ended it.
		}
		unreadByProjection := k.KeepsEvents && m.Pos > p.hold.ReadUpTo
		if unreadByProjection && !m.Interrupted {
			p.hold.Withheld = max(p.hold.Withheld, m.Pos)
			p.rep.Waiting++
			return e, nil
		}
		if err := parallel.Contain(func() (err error) { // It runs application functions.
			e.purge, err = k.machines.BeginPurge(p.ctx, m, p.dryRun)
			return err
		}); err != nil {
			return expired{}, err
		}
		if e.purge != nil {
			e.purge.machine = m
			e.segments = e.purge.Segments
			return e, nil
		}
		n.activity = engine.All
	}
	if m.Base == 0 || m.recent {
		return e, nil
	}
	if p.dryRun || max(1, n.segments) <= old.pos {
		s, err := k.machines.ExpireSegments(p.ctx, m.ID, old, p.dryRun)
		e.segments = s.Deleted
		if err != nil {
			return e, err
		}
		n.segments = s.Next
		n.floor = s.Floor
	}
	e.snapshots, err = p.expireSnapshots(k, m, n, old)
	return e, err
}

// activityBound returns a position that is at least that of a machine's last activity. Without it,
// each migration would make a finished machine young again.
func (p *pass) activityBound(k *kind, m *Candidate) (uint64, error) {
	if !k.KeepsEvents {
		return m.Pos, nil
	}
	bound := m.Pos
	found := false
	_, err := p.logOf(k, m.ID).Walk(p.ctx, machinelog.Records(m.Base, m.Seq).Backward(true), func(e *machinelog.Entry) error {
		if e.Err == nil {
			bound = e.Pos
		}
		found = e.Err != nil || e.Record.IsActivity()
		if found {
			return engine.Stop
		}
		return nil
	})
	archived := uint64(engine.All)
	if err == nil && !found {
		archived, err = k.machines.ArchivedActivity(p.ctx, m)
	}
	if err != nil {
		return 0, err
	}
	return min(bound, archived), nil
}

// expireSnapshots removes the snapshots before the base of a log that were superseded long ago, and
// returns their number. Later snapshots hold nothing that the log does not.
func (p *pass) expireSnapshots(k *kind, m *Candidate, n *memo, old Cutoff) (int, error) {
	log := p.logOf(k, m.ID)
	later := m.Pos // the position of a record after all those snapshots
	if _, err := log.Walk(p.ctx, machinelog.Records(m.Base, m.Seq).Raw(), func(e *machinelog.Entry) error {
		if e.Pos > 0 {
			later = e.Pos
		}
		return engine.Stop
	}); err != nil {
		return 0, err
	}
	var drop []uint64
	var kept []sighting
	next := uint64(engine.All)
	successor := int64(math.MaxInt64)
	if _, err := log.Walk(p.ctx, machinelog.Snapshots(m.Base).Backward(true), func(e *machinelog.Entry) error {
		if e.Err != nil {
			return nil
		}
		s := e.Snapshot
		superseded := successor
		successor = s.Updated
		outcome := len(s.Tags) == 1 && s.Tags[0] == record.TagNondeterministic
		keptByTag := len(s.Tags) > 0 && !outcome
		if e.Seq == m.Base || keptByTag {
			return nil
		}
		seen := n.earliest(sighting{m.Number, e.Seq, s.Time, later})
		switch {
		case !old.Covers(seen.Pos, superseded):
			next = min(next, seen.Pos)
		case !outcome || e.Seq <= n.floor: // Archived records need their outcomes.
			drop = append(drop, e.Seq)
			next = 0 // The next pass checks that it is gone.
		}
		kept = append(kept, seen)
		return nil
	}); err != nil {
		return 0, err
	}
	n.snapshots = next
	n.sightings = kept
	if len(drop) == 0 || p.dryRun {
		return len(drop), nil
	}
	return k.machines.DropSnapshots(p.ctx, m, drop)
}

// finishPurges removes a batch of machines from the database.
func (p *pass) finishPurges(k *kind, batch []*Purge) error {
	if len(batch) == 0 {
		return nil
	}
	p.env.BeforePurges(p.ctx)
	p.storePendingWork(k, batch)
	return parallel.Do(p.ctx, p.env.Purges, len(batch), func(i int) (struct{}, error) {
		return struct{}{}, batch[i].Finish(p.ctx)
	}, func(i int, _ struct{}, err error) error {
		m := batch[i].machine
		if err == nil {
			delete(k.expiry.memos, m.Number)
			p.countExpired(1, 0, 0)
		} else if p.env.DeletesKeys && !errors.Is(err, engine.ErrChanged) {
			k.expiry.unfinished = append(k.expiry.unfinished, purging{m.Number, m.Pos})
		}
		return p.reportFailure(k, m.ID, err)
	})
}

func (p *pass) countExpired(purged, segments, snapshots int) {
	p.rep.Purged += purged
	p.rep.Expired += segments + snapshots
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stats.Purged += int64(purged)
	p.stats.Expired += int64(segments + snapshots)
}
