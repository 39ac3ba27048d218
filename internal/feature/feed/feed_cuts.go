package feed

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/service/projection"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// markCuts adds a marker to the page for each place at which an unfinished Unarchive has stopped; see
// [projection.Cut]. The page covers the positions (after, upTo].
func (r *Reader) markCuts(ctx context.Context, after, upTo uint64) error {
	records := r.page.records
	if len(records) == 0 { // A restored record follows each cut.
		return nil
	}
	readCuts := r.db.Projections.Cuts
	if OthersWrite(r.db) {
		if after == r.end && records[len(records)-1].Pos-after == uint64(len(records)) {
			return nil // The reader had caught up, and no record has gone missing since.
		}
		readCuts = r.db.Projections.StoredCuts
	}
	cuts, err := readCuts(ctx)
	for _, cut := range cuts {
		pos := cut.Marker()
		if pos <= after || pos > upTo {
			continue
		}
		machine, err := r.machineAt(ctx, cut)
		if err != nil {
			return err
		}
		switch i, found := slices.BinarySearchFunc(records, pos, func(r engine.Record, pos uint64) int { return cmp.Compare(r.Pos, pos) }); {
		case machine == "":
		case !found:
			records = slices.Insert(records, i, engine.Record{Machine: machine, Seq: cut.Base, Pos: pos, Err: engine.ErrTrimmed})
		case pos == cut.Pos:
			records[i].Bytes, records[i].Err = nil, engine.ErrTrimmed
		}
	}
	r.page.records = records
	return err
}

// machineAt returns the key of the machine whose log starts at a cut, or "" if there is none. The cut
// does not have the key, because Purge would have to remove it.
func (r *Reader) machineAt(ctx context.Context, cut projection.Cut) (machine string, err error) {
	if _, err := r.Engine.Feed(ctx, cut.Pos-1, 1, func(rec engine.Record) error {
		if rec.Pos == cut.Pos {
			machine = strings.Clone(rec.Machine)
		}
		return nil
	}); err != nil || machine == "" {
		return "", err
	}
	head, err := r.db.LogAt(machine).Head(ctx)
	if err != nil && !errors.Is(err, engine.ErrDamaged) {
		return "", err
	}
	var h record.Head
	if head.Number != cut.Number || h.Parse(head.Bytes, machine) != nil || h.Base != cut.Base {
		return "", nil
	}
	return machine, nil
}
