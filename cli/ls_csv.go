package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli/internal/term"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// headColumns has the names of display.AppendHead.
var headColumns = map[string]func(*savepoint.Head) any{
	"kind":     func(h *savepoint.Head) any { return h.Kind },
	"id":       func(h *savepoint.Head) any { return h.ID },
	"seq":      func(h *savepoint.Head) any { return h.Seq },
	"pos":      func(h *savepoint.Head) any { return h.Pos },
	"phase":    func(h *savepoint.Head) any { return h.Phase },
	"version":  func(h *savepoint.Head) any { return h.Version.String() },
	"created":  func(h *savepoint.Head) any { return h.Created },
	"updated":  func(h *savepoint.Head) any { return h.Updated },
	"revision": func(h *savepoint.Head) any { return h.Revision },
	"deleted":  func(h *savepoint.Head) any { return h.Deleted },
}

// printCSV prints a row for each machine that o selects.
func (o *lsOptions) printCSV(ctx context.Context, c *call, d *database, labeled map[string]string) error {
	kind := c.arg(1)
	spec := sheetSpec[*savepoint.Head]{fixed: headColumns, defaults: "kind id seq phase created updated", root: "state", sources: []display.Source{{Kind: kind}}}
	if o.Deleted {
		spec.defaults += " deleted"
	}
	states := stateReader{d: d, kind: kind}
	needsStates := slices.ContainsFunc(o.csv.columns, func(p fieldpath.Path) bool { return p[0].Name == spec.root })
	if needsStates && kind == "" {
		return usageErrorf("a column of the state requires a kind: %s ls %s <kind>", c.name, c.args[0])
	}
	if needsStates && d.live == nil { // before the first state, so that all are migrated alike
		if err := states.register(ctx); err != nil && !errors.Is(err, errNoTypes) {
			return err
		}
	}
	s, err := spec.open(ctx, c, d, o.csv.columns)
	if err != nil {
		return err
	}
	var lost int
	var noTypes error
	err = o.each(ctx, d, kind, labeled, func(h *savepoint.Head, err error) error {
		var state any
		if err == nil && needsStates && !h.Deleted {
			var exists bool
			listed := h.Seq
			if state, exists, err = states.read(ctx, h); err == nil && (!exists || (h.Seq != listed && !o.stillSelects(h))) {
				return nil
			}
		}
		switch {
		case ctx.Err() != nil || errors.Is(err, engine.ErrUnavailable):
			return cmp.Or(ctx.Err(), err)
		case err != nil:
			lost++
			c.note("no row for %s/%s: %s", h.Kind, h.ID, withoutPrefix(err.Error()))
			if errors.Is(err, errNoTypes) {
				noTypes = states.noTypes
			}
		default:
			if state != nil && !h.Upcast {
				s.noteStored(kind, h.Version)
			}
			s.row(h, display.Source{Kind: kind}, state)
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case noTypes != nil:
		err = fmt.Errorf("the table lacks %s: %w", term.Count(lost, "machine"), noTypes)
	case lost > 0:
		err = problemsf("%s cannot be read", term.Count(lost, "machine"))
	}
	return errors.Join(s.end(), err)
}

// stillSelects reports whether a machine that has changed since it was listed still belongs in the
// list.
func (o *lsOptions) stillSelects(h *savepoint.Head) bool {
	return (o.Deleted || !h.Deleted) && (o.Phase == "" || h.Phase == o.Phase) && (o.Until.IsZero() || !h.Updated.After(o.Until))
}

// A stateReader reads the latest states of a kind.
type stateReader struct {
	d       *database
	kind    string
	tried   bool  // to register the kind
	noTypes error // why that failed
}

func (r *stateReader) register(ctx context.Context) error {
	if !r.tried {
		r.tried = true
		_, r.noTypes = r.d.program.machines(ctx, r.d.DB, r.kind)
	}
	return r.noTypes
}

// read returns the readable form of a machine's state, which is nil if it is deleted. It updates h
// to belong to that state, because a server may have written since h was read.
func (r *stateReader) read(ctx context.Context, h *savepoint.Head) (state any, exists bool, err error) {
	now, stored, err := storedAt(ctx, r.d.DB, h.Kind, h.ID, savepoint.Latest())
	if isStale := (err == nil && now.Behind > 0) || errors.Is(err, savepoint.ErrNoPoint); isStale && (!r.tried || r.noTypes != nil) {
		if err := r.register(ctx); err != nil {
			return nil, true, err
		}
		return r.read(ctx, h)
	}
	if errors.Is(err, savepoint.ErrDeleted) && now.Deleted {
		*h = now
		return nil, true, nil
	}
	if errors.Is(err, savepoint.ErrNotFound) && r.d.mayChange() {
		if _, _, again := headOf(ctx, r.d.DB, h.Kind, h.ID); errors.Is(again, savepoint.ErrNotFound) {
			return nil, false, nil // It has been purged.
		}
	}
	if err != nil {
		return nil, true, err
	}
	doc, err := codec.Document(stored.State)
	if now.Seq == h.Seq { // A stored state may lack parts of the head.
		h.Upcast = now.Upcast
	} else {
		*h = now
	}
	if r.tried && r.d.program.kindOf(ctx, r.d.DB, r.kind) == nil {
		h.Upcast = false // Without the application's types, a kind has no migrations.
	}
	return r.d.texts.State(ctx, &now, stored.Typed, doc), true, err
}
