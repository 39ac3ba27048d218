package core

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/catalog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Schema describes the kind to its catalog.
func (k *Kind) Schema(relabeled int64) catalog.Schema {
	return catalog.Schema{
		Name:          k.Name,
		Stored:        k.StoredName,
		Number:        k.Number,
		Version:       k.PackedVersion,
		Final:         k.Final,
		FinalAsStored: k.FinalAsStored,
		Upcasts:       k.Upcasts,
		Phases:        k.HasPhase,
		Labels:        k.Labels != nil,
		KeepsEvents:   savepoint.KeepsEvents(k.Strategy),
		Relabeled:     relabeled,
		Untyped:       k.Untyped(),
		IsNew:         k.IsNew,
	}
}

// InPlay returns the sorted IDs of the machines of a kind that are in play, and possibly of other
// machines too. If load is set, it first builds the catalog's set of them if necessary, and a
// writable database then stores that set.
func (db *DB) InPlay(ctx context.Context, k *Kind, load bool) (ids []string, err error) {
	if ids, ok, err := k.Catalog.InPlayIDs(ctx, load); ok || err != nil {
		return ids, err
	}
	// Reading the heads as they are stored needs no keys.
	err = db.SealedEngine().Scan(ctx, k.KeyOf(""), "", 0, func(key string, stored engine.Head) error {
		_, id, _ := SplitKey(key)
		if phase, deleted, ok := record.PeekPhase(stored.Bytes); ok && (deleted || k.Final[string(phase)]) {
			return nil
		}
		ids = append(ids, id)
		return nil
	})
	slices.Sort(ids)
	return ids, err
}
