package retainer

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// overdue is a machine that may be over a limit.
type overdue struct {
	number uint64 // the engine's number for the machine
	id     string
	base   uint64 // its log starts after this record
	to     uint64 // the last record to remove; engine.All = read the records to find out
	final  bool   // it is finished and goes into the archive

	unmigrated bool // it has to be migrated first; see needsMigration
	expired    bool // the records up to to are too old to be kept for a rollback

	// maintained is the seq of a finished machine's latest record, if that record is too recent for
	// ArchiveAfter but was written by maintenance, such as a migration. Otherwise it is 0.
	// Maintenance does not count as activity, so the machine may be due for archiving anyway.
	maintained uint64
}

// examine compares a machine's head with the retention limits, and returns which of its records may
// have to be removed.
func (p *pass) examine(k *kind, id string, h *record.Head, eh engine.Head) overdue {
	r := &k.policy
	d := overdue{id: id, number: eh.Number, base: h.Base}
	if eh.Seq == h.Base {
		return d
	}
	d.unmigrated = p.needsMigration(k, h, &eh)
	if d.unmigrated {
		return d
	}
	if r.ArchiveAfter > 0 && k.finished(h) && !p.awaitsGrace(k, h, &eh) {
		switch old := p.ages.Older(r.ArchiveAfter); {
		case eh.Pos <= old:
			d.to = eh.Seq
			d.final = true
			return d
		case old > 0 && h.Timing.Idle != 0:
			d.maintained = eh.Seq
		}
	}
	if r.overMaxRecords(eh.Seq - h.Base) {
		d.to = eh.Seq - uint64(r.MaxRecords)
	}
	if r.overMaxBytes(h.Bytes) {
		d.to = engine.All
	} else if r.MaxAge > 0 && p.ages.Older(r.MaxAge) > 0 { // Some records of the database are that old.
		d.to = engine.All
	}
	return d
}

// readByAll returns the seq of the last record of a machine that retention may remove now. That is
// d.to, or less if a projection has not read all records up to d.to.
func (p *pass) readByAll(k *kind, d overdue) (to uint64, err error) {
	h := &p.hold
	if h.ReadUpTo == engine.All {
		return d.to, nil
	}
	to = d.to
	_, err = p.logOf(k, d.id).Walk(p.ctx, machinelog.Records(0, d.to).Backward(true).Raw(), func(e *machinelog.Entry) error {
		switch {
		case e.Pos == 0: // corrupt
			return nil
		case e.Pos <= h.ReadUpTo:
			return engine.Stop
		}
		to = e.Seq - 1
		h.Withheld = max(h.Withheld, e.Pos)
		if d.final { // a finished machine is archived in one piece
			to = 0
			return engine.Stop
		}
		return nil
	})
	return to, err
}

// lastActivity returns the position of a machine's latest record that counts as activity, unlike
// maintenance such as a migration. It returns 0 if there is none, and engine.All if a corrupt
// record may be the one.
func (p *pass) lastActivity(k *kind, id string) (pos uint64, err error) {
	_, err = p.logOf(k, id).Walk(p.ctx, machinelog.Records(0, engine.All).Backward(true), func(e *machinelog.Entry) error {
		switch {
		case e.Err != nil:
			pos = engine.All
		case e.Record.IsActivity():
			pos = e.Pos
		default:
			return nil
		}
		return engine.Stop
	})
	return pos, err
}

// lastAged returns the last record after base that MaxAge removes, 0 if there is none. If that is
// the last record before a migration, it is kept for rollbackGrace, and then removed together with
// the migration. If batched is set, it returns 0 until the first record has reached batchAge.
func (p *pass) lastAged(k *kind, log machinelog.Log, base uint64, batched bool) (to uint64, head engine.Head, err error) {
	var old, graced, pos uint64
	if limit := k.policy.MaxAge; limit > 0 {
		old = p.ages.Older(limit)
		graced = p.pastGrace(limit)
	}
	first := old // the limit for the first record
	if batched {
		first = min(old, p.ages.Older(k.policy.batchAge(p.env.Every)))
	}
	older := false // whether the record at pos is of an older version
	head, err = log.Walk(p.ctx, machinelog.Records(base, engine.All).Raw(), func(it *machinelog.Entry) error {
		switch {
		case it.Err != nil:
		case pos == 0 && it.Pos > first:
			return engine.Stop
		case older && isMigration(it.Bytes):
			if pos > graced {
				to--
				return engine.Stop
			}
			to = it.Seq
		case it.Pos <= old:
			to = it.Seq
			pos = it.Pos
			older = k.isOlder(it.Bytes)
		default:
			return engine.Stop
		}
		return nil
	})
	return to, head, err
}

// lastOver reads a machine's records and returns the last one that is over a limit, 0 if none is.
// expired reports whether that limit is MaxAge, and the kind's version is past rollbackGrace.
func (p *pass) lastOver(k *kind, id string) (to uint64, expired bool, err error) {
	r := &k.policy
	log := p.logOf(k, id)
	h, err := k.machines.Head(p.ctx, id)
	if err != nil {
		return 0, false, err
	}
	byAge, head, err := p.lastAged(k, log, h.Base, p.gentle)
	if err != nil {
		return 0, false, err
	}
	to = byAge
	if r.overMaxRecords(head.Seq - h.Base) {
		to = max(to, head.Seq-uint64(r.MaxRecords))
	}
	if r.overMaxBytes(h.Bytes) {
		kept := int64(0)
		_, err = log.Walk(p.ctx, machinelog.Records(max(to, h.Base), engine.All).Backward(true).Raw(), func(it *machinelog.Entry) error {
			kept += int64(len(it.Bytes))
			if kept > r.MaxBytes {
				to = max(to, it.Seq)
				return engine.Stop
			}
			return nil
		})
	}
	return to, to == byAge && p.versionPastGrace, err
}
