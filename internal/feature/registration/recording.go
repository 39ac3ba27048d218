package registration

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/migration"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// This file rejects a kind that sets neither Recorded nor Unrecorded, if recording its moves could
// be a cost that its author does not expect.

// maxInitialByDefault is the size of the largest result of Kind.New with which a kind records by
// default.
const maxInitialByDefault = 256 << 10

// checkRecording rejects a kind that records only by default, if there is a sign that it should not.
func (c *checker) checkRecording(ctx context.Context, k *core.Kind, n *kindnote.Note) (problems []string, err error) {
	if !k.RecordsByDefault() {
		return nil, nil
	}
	reject := func(format string, args ...any) ([]string, error) {
		return []string{fmt.Sprintf(format, args...) + ", and it sets neither Recorded nor Unrecorded: " + core.ChooseRecording}, nil
	}
	if k.DeclaresNormalized() {
		return reject("the kind sets Normalized, which speeds up only unrecorded moves")
	}
	var initial []byte
	_ = c.db.Callbacks.Run(func() (err error) { // The first write reports a New that fails.
		initial, err = k.EncodeInitial()
		return err
	})
	if len(initial) > maxInitialByDefault {
		return reject("the kind's first state has %d bytes, which each recorded move would encode", len(initial))
	}
	unrecorded, err := c.playedUnrecorded(ctx, k, n)
	if err != nil || !unrecorded {
		return nil, err
	}
	return reject("the kind has stored unrecorded moves so far")
}

// playedUnrecorded reports whether the previous release of a kind has stored unrecorded moves.
func (c *checker) playedUnrecorded(ctx context.Context, k *core.Kind, n *kindnote.Note) (bool, error) {
	rolledBackTo := k.Fields.Waiver != nil // This release has run before, and cannot be changed.
	if k.IsNew || len(n.Events) == 0 || rolledBackTo {
		return false, nil
	}
	if byDefault, err := kindnote.ByDefault.Of(k.StoredName).Read(ctx, c.db.Notes); byDefault || err != nil {
		return false, err
	}
	// Only the log says what the latest release has done. Under SnapshotOnly, it has no moves.
	recorded, found, err := migration.LastMoveIsRecorded(ctx, c.db, k)
	if found || err != nil || n.Recorded {
		return found && !recorded, err
	}
	return c.mayHideMoves(ctx, k)
}

// mayHideMoves reports whether a kind may have moves that the file does not show: a compaction has
// removed records, or the file is an extract without any of the kind's machines.
func (c *checker) mayHideMoves(ctx context.Context, k *core.Kind) (bool, error) {
	seen := false
	for h, err := range heads.Scan(ctx, c.db.Engine, k.KeyOf(""), "", 0) {
		if err != nil {
			return false, err
		}
		seen = true
		if h.Err != nil || h.Head.Base == 0 {
			continue
		}
		// If this machine cannot be read, the others tell.
		if base, err := c.db.LogOf(k, h.ID).Base(ctx, h.Head.Base); err == nil && base.FollowsRemoved() {
			return true, nil
		}
	}
	return !seen && !c.isEmpty(ctx, k), nil
}

// noteRecording remembers that a kind was accepted with the default, so that it starts again
// whatever is imported later.
func (c *checker) noteRecording(ctx context.Context, k *core.Kind) {
	if k.Patched != nil || k.Recording == core.ChoseRecorded || c.db.Writable() != nil {
		return
	}
	byDefault := k.Recording == core.ChoseNeither
	if byDefault && !k.IsNew && !k.Recorded { // An earlier strategy may have left unrecorded moves.
		return
	}
	err := kindnote.ByDefault.Of(k.StoredName).Update(ctx, c.db.Notes, func(stored *bool) error {
		*stored = byDefault
		return nil
	})
	if err != nil { // A full disk must not keep the server from starting.
		c.db.Log.Info("cannot store whether a kind records by default, so the next start looks at its moves",
			"kind", k.Name, "error", err)
	}
}
