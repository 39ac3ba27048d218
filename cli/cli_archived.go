package cli

import (
	"cmp"
	"context"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file tells the user when an answer omits archived records. It ignores the errors of its own
// reads, because a command reports those that concern its answer.

// The advice about records that are not in the file.
const (
	archivedHelp = `if they were archived, run "compact -undo" to bring them back`
	undoHelp     = `run "compact -undo" to bring back those of a machine`
)

// probeArchived reads at most this many heads, and this many snapshots at which logs start.
const (
	maxHeadsProbed = 2000
	maxBasesProbed = 100
)

// noteArchived prints that archived records were omitted, unless the machines of a kind have none.
// An empty kind means all kinds. verb says what the command does with records.
//
// Nothing counts archived records, so it may read every head.
func (c *call) noteArchived(ctx context.Context, d *database, kind, verb, advice string) {
	found, next := d.probeArchived(ctx, kind, "")
	for !found && next != "" {
		found, next = d.probeArchived(ctx, kind, next)
	}
	if found {
		c.note("archived records were not %s: %s", verb, advice)
	}
}

// noteArchivedQuickly is noteArchived for a command that must not read every head of a large
// database. If there are too many machines to tell, it prints the note.
func (c *call) noteArchivedQuickly(ctx context.Context, d *database, kind, verb, advice string) {
	switch found, next := d.probeArchived(ctx, kind, ""); {
	case found:
		c.note("archived records were not %s: %s", verb, advice)
	case next != "":
		c.note("archived records, if there are any, were not %s: %s", verb, advice)
	}
}

// probeArchived reports whether one of the first machines after a key has archived records. If more
// machines follow, next is the key of the last one that it has examined.
func (d *database) probeArchived(ctx context.Context, kind, after string) (found bool, next string) {
	prefix := ""
	if kind != "" {
		prefix = d.keyOf(ctx, kind, "")
	}
	type logStart struct {
		key  string
		base uint64
	}
	var starts []logStart
	heads, last := 0, ""
	_ = bridge.Of(d.DB).Engine().Scan(ctx, prefix, after, maxHeadsProbed+1, func(key string, head engine.Head) error {
		if heads == maxHeadsProbed || len(starts) == maxBasesProbed {
			next = last
			return engine.Stop
		}
		heads, last = heads+1, key
		if h := new(record.Head); h.Parse(head.Bytes, key) == nil && h.Base > 0 {
			starts = append(starts, logStart{key, h.Base})
		}
		return nil
	})
	return slices.ContainsFunc(starts, func(s logStart) bool { return d.followsArchived(ctx, s.key, s.base) }), next
}

// noteArchivedOf is like noteArchived, for the records of one machine after a seq.
func (c *call) noteArchivedOf(ctx context.Context, d *database, h savepoint.Head, after uint64, verb string) {
	if to := d.archivedUpTo(ctx, h); to > after {
		c.note(`the records up to %d are archived, and were not %s: run "compact -undo" to bring them back`, to, verb)
	}
}

// archivedUpTo returns the seq of a machine's last archived record, or 0.
func (d *database) archivedUpTo(ctx context.Context, h savepoint.Head) uint64 {
	_, base, _ := headOf(ctx, d.DB, h.Kind, h.ID)
	if base == 0 || !d.followsArchived(ctx, d.keyOf(ctx, h.Kind, h.ID), base) {
		return 0
	}
	return base
}

// followsArchived reports whether the records up to base, where a log starts, may be archived.
func (d *database) followsArchived(ctx context.Context, key string, base uint64) bool {
	s := d.snapshot(ctx, key, base)
	return s == nil || s.MayFollowArchived()
}

// neverLogged reports whether a machine's log starts at base because of a fork, an import or the
// SnapshotOnly strategy, and not because of a compaction.
func (d *database) neverLogged(ctx context.Context, h savepoint.Head, base uint64) bool {
	s := d.snapshot(ctx, d.keyOf(ctx, h.Kind, h.ID), base) // Only the advice depends on it.
	return s != nil && !s.FollowsRemoved()
}

// snapshot returns the snapshot of a machine at record seq, or nil if there is no readable one.
func (d *database) snapshot(ctx context.Context, key string, seq uint64) *record.Snapshot {
	s, _ := machinelog.Log{Source: bridge.Of(d.DB).Engine(), Key: key}.Snapshot(ctx, seq)
	return s
}

// keyOf returns the key under which a machine is stored.
func (d *database) keyOf(ctx context.Context, kind, id string) string {
	note, _, _ := kindnote.Read(ctx, bridge.Of(d.DB).Engine(), kind)
	return record.MachineKey(cmp.Or(note.StoredAs, kind), id)
}
