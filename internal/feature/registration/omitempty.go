package registration

import (
	"context"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

// noteOmitEmpty sets k.HadOmitEmpty, and keeps the note behind it up to date.
func (c *checker) noteOmitEmpty(ctx context.Context, k *core.Kind) (err error) {
	if k.Patched != nil {
		return nil
	}
	note := kindnote.OmitEmpty.Of(k.StoredName)
	if k.HadOmitEmpty, err = note.Read(ctx, c.db.Notes); err != nil || k.HadOmitEmpty {
		return err
	}
	if !k.Recorded && k.ReplaysApply() && codec.HasOmitEmpty(k.StateType) && c.db.Writable() == nil {
		_ = note.Write(ctx, c.db.Notes, true) // After a full disk, the next start tries again.
	}
	return nil
}
