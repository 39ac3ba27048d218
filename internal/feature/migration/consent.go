package migration

import (
	"cmp"
	"context"
	"reflect"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// Consent returns the consent that the kind needs, or nil.
func Consent(k *core.Kind) *kindnote.Consent { return k.Fields.Waiver.Remaining(k.RolledBack) }

// AwaitsPrevious reports whether c is the consent for an older release that has not written yet.
func AwaitsPrevious(k *core.Kind, c *kindnote.Consent) bool {
	if c == nil || !c.AnyPhase {
		return false
	}
	own := cmp.Or(Consent(k), &kindnote.Consent{})
	return c.Version < k.PackedVersion || len(c.Fields) > len(own.Fields) || len(c.Events) > len(own.Events)
}

// storeConsent replaces the consent in the note of the kind with the given stored name.
func storeConsent(ctx context.Context, db *core.DB, kind string, c *kindnote.Consent) error {
	r := &db.Kinds
	if err := r.Registering.Acquire(ctx, db.Callbacks, callback.Call); err != nil {
		return err
	}
	defer r.Registering.Release()
	return r.Unnoted.StoreConsent(ctx, r.Engine, db.Notes.Engine, kind, c)
}

// withdrawConsent reduces the stored consent of a kind to what this release needs itself.
func withdrawConsent(ctx context.Context, db *core.DB, k *core.Kind) error {
	n, _, err := kindnote.Read(ctx, db.Engine, k.StoredName)
	if err != nil || k.Untyped() || n.Consent() == nil || reflect.DeepEqual(n.Consent(), Consent(k)) {
		return err
	}
	prior := core.Attached[kindStart](k).priorRollbackTime
	if IsTool(db) && k.RollbackTime != prior {
		// Register has taken this tool for the previous release.
		if err := kindnote.RollbackTime.Of(k.StoredName).Write(ctx, db.Notes, prior); err != nil {
			return err
		}
	}
	return storeConsent(ctx, db, k.StoredName, Consent(k))
}

// PendingRollbacks names the registered kinds that wait for an older release. It skips a note that
// it cannot read. See [repair.Result].
func PendingRollbacks(ctx context.Context, db *core.DB) map[string]string {
	names := map[string]string{}
	for _, k := range db.Kinds.All() {
		pending := rollbackOf(k) != nil
		if r, err := kindnote.ReadReleases(ctx, db.Notes, k.StoredName); err == nil && r.Rollback != nil {
			pending = pending || r.Rollback.From <= k.PackedVersion
		}
		if n, _, err := kindnote.Read(ctx, db.Engine, k.StoredName); err == nil && !k.Untyped() {
			pending = pending || AwaitsPrevious(k, n.Consent())
		}
		if pending {
			names[k.StoredName] = k.Name
		}
	}
	return names
}
