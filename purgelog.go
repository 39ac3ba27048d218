package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/machinelog"
	"github.com/liap-tui/savepoint/internal/projection"
)

// unreadPurge records that a machine was purged before some projection had read all its records.
// Engines leave no trace of a purged machine in the feed. The ID is deliberately not stored: it may
// be personal data.
type unreadPurge struct {
	Kind     string // as stored
	Seq, Pos uint64 // of the last record
	Earlier  int    // how many earlier entries of the same kind were merged into this one
}

// maxUnreadPurges limits the length of the stored list of unreadPurge entries, which keeps growing
// while a projection is not running.
const maxUnreadPurges = 1000

// logPurge records the upcoming purge of a machine if a projection has not read all its records. It
// must precede the purge, so that a crash cannot hide the loss. If the purge then fails, the entry
// is harmless: purgedFrom ignores it as long as the record exists.
func (db *DB) logPurge(ctx context.Context, m *machine) error {
	positions, err := db.projectionPositions(ctx)
	if err != nil || len(positions) == 0 {
		return err
	}
	slowest := slices.Min(slices.Collect(maps.Values(positions)))
	purge, err := db.lastRecordOf(ctx, m)
	if err != nil || purge.Pos <= slowest {
		return err
	}
	return updateList(ctx, db, notePurges, func(all []unreadPurge) []unreadPurge {
		all = slices.DeleteFunc(all, func(p unreadPurge) bool { return p.Pos <= slowest })
		if i, found := slices.BinarySearchFunc(all, purge.Pos, func(p unreadPurge, pos uint64) int { return cmp.Compare(p.Pos, pos) }); !found {
			all = slices.Insert(all, i, purge)
		}
		return mergePurges(all)
	})
}

// lastRecordOf returns an unreadPurge that describes the last record of a machine. Its Pos is 0 if
// the machine never had a record.
func (db *DB) lastRecordOf(ctx context.Context, m *machine) (unreadPurge, error) {
	log := db.logAt(m.key)
	if db.erasure != nil { // the key may be gone already, and positions are not encrypted
		log.Source = db.erasure.Inner()
	}
	last := unreadPurge{Kind: m.kind.stored}
	head, err := log.Walk(ctx, machinelog.Records(0, engine.All).Backward(true).Raw().DespiteHead(), func(e *machinelog.Entry) error {
		last.Seq, last.Pos = e.Seq, e.Pos
		return stopUnless(e.Pos == 0)
	})
	if errors.Is(err, engine.ErrDamaged) {
		return last, nil
	}
	if m.kind.strategy.keepsEvents() && head.Pos > last.Pos { // the last record is compacted or corrupt
		last.Seq, last.Pos = head.Seq, head.Pos
	}
	return last, err
}

// mergePurges shortens a list that is too long, by merging the oldest entries into later ones.
func mergePurges(all []unreadPurge) []unreadPurge {
	for i := 0; i < len(all) && len(all) > maxUnreadPurges; {
		later := all[i+1:]
		if j := slices.IndexFunc(later, func(p unreadPurge) bool { return p.Kind == all[i].Kind }); j >= 0 {
			later[j].Earlier += all[i].Earlier + 1
			all = slices.Delete(all, i, i+1)
		} else {
			i++
		}
	}
	return all
}

// purgedFrom returns the items that tell a projection about machines that were purged before it
// read them. records is what the feed returned for the positions in the range (after, upTo]. There
// is one item for each purged machine whose last record was in that range and is missing from
// records.
func (db *DB) purgedFrom(ctx context.Context, records []engine.Record, after, upTo uint64) (items []projection.Item[AnyRecord], err error) {
	if after+uint64(len(records)) >= upTo { // no position is missing
		return nil, nil
	}
	all, _, err := readList[unreadPurge](ctx, db, notePurges)
	for _, p := range all {
		_, exists := slices.BinarySearchFunc(records, p.Pos, func(r engine.Record, pos uint64) int { return cmp.Compare(r.Pos, pos) })
		if exists || p.Pos <= after || p.Pos > upTo {
			continue
		}
		kind, what := db.kinds.any(p.Kind).name, "a machine"
		if p.Earlier > 0 {
			what = fmt.Sprintf("up to %d machines", p.Earlier+1)
		}
		items = append(items, projection.Item[AnyRecord]{
			Record: AnyRecord{Meta: Meta{Kind: kind, Seq: p.Seq, Pos: p.Pos}},
			State:  projection.Purged,
			Err:    outwardf("%w: %w: Purge removed records of %s of kind %q before the projection had read them", ErrCompacted, ErrNotFound, what, kind),
		})
	}
	return items, err
}
