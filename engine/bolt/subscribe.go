package bolt

import (
	"math"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/batch"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/publish"
	"github.com/liap-tui/savepoint/internal/bolt/restored"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// lastOpening is what the file records about the previous time it was opened.
type lastOpening struct {
	id           uint64 // the ID of the era that began then
	checkpointed uint64 // the LSN up to which its groups are in the buckets
	repaired     bool   // this Open has repaired or upgraded the file
	copied       bool   // the file is a copy, or may have been copied before that opening ended
	journal      bool   // that opening used a journal

	restored restored.From // set if the file is unchanged since a restore
}

// subscribe starts publishing commits to the subscriber. It first publishes again the groups that
// the previous process left in the journal, because the subscriber may not have received all of
// them from that process. Then it publishes all notes and eras, which are not journaled.
func subscribe(o *opening) error {
	e := o.e
	if e.opt.subscriber == nil || e.opt.readOnly || e.report.ReadOnly != nil {
		return nil
	}
	journaled := e.journal != nil
	e.changes.Start(e.opt.subscriber, journaled, o.last.checkpointed)
	var state []byte
	err := e.view(func(tx *buckets.Tx) error { state = publish.NotesAndEras(tx); return nil })
	if err != nil {
		return err
	}
	origin := engine.Origin{
		Store:    o.found.identity.ID,
		Before:   o.last.id,
		LSN:      o.last.checkpointed,
		Repeated: uint64(len(o.entries)),
		Pos:      o.found.counters.Pos,
		History:  &engine.History{Eras: slices.Clone(e.counts.eras), Last: e.counters.Pos},
		Made:     o.found.identity.Public(nil).Made,
		Logged:   journaled,
	}
	if n := len(e.counts.eras); n > 0 {
		origin.Opening = e.counts.eras[n-1].ID
	}
	bothJournaled := o.last.journal && journaled
	if o.last.copied && !bothJournaled { // No LSN shows what the copy lacks.
		origin.Before = 0
	}
	if from := o.last.restored; from.Change > 0 {
		origin.Before = from.Opening
		origin.Restored = from.Change
	}
	mayHaveDiverged := o.last.repaired || e.opt.adoptCopy || e.report.MetaDamaged
	if mayHaveDiverged || state == nil {
		origin.Before = 0
		origin.Restored = 0
	}
	e.opt.subscriber.Opened(origin)
	r := batch.NewRecord(e.opt.keys, e.opt.noCompression)
	for i, entry := range o.entries {
		pos := e.counters.Pos
		if i+1 < len(o.entries) {
			var next format.GroupHeader
			if _, err := next.Cut(o.entries[i+1].Payload); err != nil {
				return err
			}
			pos = next.Pos
		}
		r.Payload = entry.Payload
		r.Pack(math.MaxInt64)
		e.changes.Group(r, entry.LSN, pos, false)
	}
	e.changes.State(o.found.journal.Checkpointed, e.counters.Pos, state) // see planFreshRing
	return nil
}
