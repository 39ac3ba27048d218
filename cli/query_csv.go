package cli

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/display"
	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// A recordRow is a record, and with -field one of its changes.
type recordRow struct {
	*savepoint.AnyRecord
	path     string
	old, now any
}

// recordColumns has the names of display.JSON.Record.
var recordColumns = map[string]func(recordRow) any{
	"kind":        func(r recordRow) any { return r.Kind },
	"id":          func(r recordRow) any { return r.ID },
	"seq":         func(r recordRow) any { return r.Seq },
	"pos":         func(r recordRow) any { return r.Pos },
	"time":        func(r recordRow) any { return r.Time },
	"event":       func(r recordRow) any { return r.Name },
	"from":        func(r recordRow) any { return r.From },
	"to":          func(r recordRow) any { return r.To },
	"actor":       func(r recordRow) any { return r.Actor },
	"origin":      func(r recordRow) any { return r.Origin.String() },
	"version":     func(r recordRow) any { return r.Version.String() },
	"reason":      func(r recordRow) any { return r.Reason },
	"because":     func(r recordRow) any { return r.Because },
	"key":         func(r recordRow) any { return r.Key },
	"cause":       func(r recordRow) any { return r.Cause },
	"correlation": func(r recordRow) any { return r.Correlation },
	"tags": func(r recordRow) any {
		if len(r.Tags) == 0 {
			return nil
		}
		return r.Tags
	},
}

// changeColumns has the names of display.AppendChanges.
var changeColumns = map[string]func(recordRow) any{
	"path": func(r recordRow) any { return r.path },
	"old":  func(r recordRow) any { return r.old },
	"new":  func(r recordRow) any { return r.now },
}

// A recordSheet prints a row for each record, or for each change if byField is set.
type recordSheet struct {
	*sheet[recordRow]
	byField bool
}

func newRecordSheet(ctx context.Context, c *call, d *database, q savepoint.Query, columns []fieldpath.Path, byField bool) (*recordSheet, error) {
	spec := sheetSpec[recordRow]{fixed: maps.Clone(recordColumns), defaults: "kind id seq time event actor data", root: "data"}
	if byField {
		maps.Copy(spec.fixed, changeColumns)
		spec.defaults = "kind id seq time event actor path old new"
	}
	kinds, err := d.Kinds(ctx)
	if err != nil {
		return nil, err
	}
	for _, k := range kinds {
		if q.Kind != "" && k.Name != q.Kind {
			continue
		}
		events := k.Events
		if strings.HasPrefix(q.Name, "_") || slices.Contains(events, q.Name) {
			events = []string{q.Name}
		} else if q.Name != "" {
			continue
		}
		for _, event := range events {
			spec.sources = append(spec.sources, display.Source{Kind: k.Name, Event: event})
		}
	}
	s, err := spec.open(ctx, c, d, columns)
	return &recordSheet{s, byField}, err
}

func (s *recordSheet) print(r *savepoint.AnyRecord, changes []display.Change) {
	if r.Event != nil {
		s.noteStored(r.Kind, r.Version)
	}
	row, from := recordRow{AnyRecord: r}, display.Source{Kind: r.Kind, Event: r.Name}
	if !s.byField {
		s.row(row, from, r.Event)
	}
	for _, change := range changes {
		row.path, row.old, row.now = change.Values()
		s.row(row, from, r.Event)
	}
}
