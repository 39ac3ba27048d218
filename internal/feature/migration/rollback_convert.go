package migration

import (
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/text/distinct"
	"github.com/liap-tui/savepoint/internal/upcast"
)

// A Conversion is a state in the form of an older version.
type Conversion struct {
	old   []byte   // as the older version loads it
	State any      // as the kind's version reads old
	lost  []string // the fields whose values it lacks although no Down has dropped them
}

// ConvertBack converts the encoded state now for an older version to load.
func ConvertBack(u *core.Upcaster, seq uint64, to savepoint.Version, now []byte) (c Conversion, err error) {
	if c.old, err = u.Downcast(seq, to, now); err == nil {
		c.old, c.lost, err = omitAdded(u.Kind, to, c.old)
	}
	if err == nil {
		_, c.State, err = u.Live(seq, savepoint.PackVersion(to), c.old)
	}
	if err == nil && len(c.lost) > 0 && u.Kind.HasValues(c.State, now) {
		c.lost = nil // Only its type tells that an array or a value with its own encoding is zero.
	}
	return c, err
}

// hasDown reports whether every state migration on a path has a Down function.
func hasDown(path []*upcast.Hop) bool {
	return !slices.ContainsFunc(path, func(h *upcast.Hop) bool { return h.State != nil && h.State.Down == nil })
}

// downTo returns the oldest version that a Down function produces on the way to version to, or the
// kind's version if only events are migrated.
func downTo(k *core.Kind, to savepoint.Version) savepoint.Version {
	path, _ := k.MigrationPath(to) // checkTarget has reported an error.
	if i := slices.IndexFunc(path, func(h *upcast.Hop) bool { return h.State != nil }); i >= 0 {
		return path[i].From
	}
	return k.Version
}

// omitAdded completes the result of Downcast if no Down leads to the major version of to. It keeps
// the fields that this version is known to have, and names the others that had a value.
func omitAdded(k *core.Kind, to savepoint.Version, b []byte) (_ []byte, lost []string, err error) {
	reached := downTo(k, to)
	if reached.Major == to.Major {
		return b, nil, nil
	}
	older := stateShapes(k, to, to.Major)
	if len(older) == 0 { // The database has skipped that release.
		older = stateShapes(k, savepoint.Version{Major: to.Major}, to.Major)
	}
	if len(older) == 0 {
		return b, nil, nil
	}
	// They know the former names.
	newer := stateShapes(k, savepoint.Version{Major: to.Major + 1}, reached.Major)
	if reached == k.Version || len(newer) == 0 {
		newer = slices.Insert(newer, 0, kindnote.ShapeOf(k.StateType))
	}
	return codec.NarrowToAny(b, newer, older)
}

// stateShapes returns the shapes of the state that the versions from least to the end of a major
// version have recorded, the latest first.
func stateShapes(k *core.Kind, least savepoint.Version, major uint16) (shapes []string) {
	covers := func(v uint64) bool {
		return v >= savepoint.PackVersion(least) && savepoint.UnpackVersion(v).Major <= major
	}
	for _, s := range slices.Backward(k.Fields.Stored) {
		if s.Event == "" && slices.ContainsFunc(s.Versions, covers) {
			shapes = append(shapes, s.Text)
		}
	}
	return shapes
}

// checkLoss adds the fields that a machine loses to the report, and fails unless that is accepted.
func (m *Migrator) checkLoss(id string, lost []string) error {
	if len(lost) == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rep.Lost = slices.Compact(slices.Sorted(slices.Values(append(m.rep.Lost, lost...))))
	if m.Options.AcceptLoss {
		return nil
	}
	return fmt.Errorf("%s %q would lose %s", m.Kind.Name, id, strings.Join(lost, ", "))
}

// warnOfExtraField logs the first result of Down that fits none of the shapes that the older major
// version has recorded. That is not an error, because the older release may list the field in
// Kind.Without, or be a minor version that this database has skipped. The command rollback lists
// all such fields for the operator instead, whose consent then covers them.
func (m *Migrator) warnOfExtraField(id string, state []byte) {
	if m.warned.Load() {
		return
	}
	dryRunToOlderMajor := m.Options.DryRun && m.Options.To.Major != m.Kind.Version.Major
	if m.previous != nil && !dryRunToOlderMajor {
		return
	}
	var extra []string
	for _, shape := range stateShapes(m.Kind, savepoint.Version{Major: m.Options.To.Major}, m.Options.To.Major) {
		known, err := codec.Narrow(state, shape, shape)
		if err != nil {
			return
		}
		dropped := compare.Documents(state, known)
		if len(dropped) == 0 {
			return
		}
		extra = codec.Places(shape, dropped)
	}
	if m.previous != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, path := range extra[:min(len(extra), max(0, compare.MaxDifferences-len(m.passed)))] {
			m.passed = distinct.Append(m.passed, path)
		}
	} else if extra != nil && !m.warned.Swap(true) {
		m.DB.Log.Warn("the result of Down has a field that the older version has never stored, so the older release may fail to load it: cancel the rollback and correct Down",
			"kind", m.Kind.Name, "id", id, "field", extra[0])
	}
}
