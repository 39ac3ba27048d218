package migration

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/core/compare"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// try is the dry run of [Migrator.MigrateMachine]. It works on a copy.
func (m *Migrator) try(ctx context.Context, id string) (c *savepoint.MachineChange, err error) {
	if _, err := m.DB.AwaitDurable(ctx, m.Kind, id); err != nil {
		return nil, err
	}
	err = core.RetryRewritten(ctx, func() error {
		r, err := m.DB.ReadState(ctx, m.Kind.At(id).Latest()) // upcasts, applies and validates
		if err != nil {
			return err
		}
		c, err = m.tryFrom(ctx, id, r.LoadedState)
		return m.DB.LogOf(m.Kind, id).Explain(ctx, r.LogVersion(), err)
	})
	return c, err
}

// tryFrom is like try, for a machine whose latest state is r.
func (m *Migrator) tryFrom(ctx context.Context, id string, r *core.LoadedState) (*savepoint.MachineChange, error) {
	u := &core.Upcaster{Kind: m.Kind, ID: id}
	if !m.upgrades() {
		return m.tryBack(ctx, u, r)
	}
	if err := m.checkHistory(ctx, id); err != nil {
		return nil, err
	}
	return m.tryUp(ctx, u, r)
}

// tryUp is the dry run of an upgrade. It lists the differences between the machine's latest state
// before and after the migration. The state before is the one that the older version stored or, if
// there is none, the result of Down. If neither is available, tryUp compares only the fields of the
// two versions; see MachineChange.FieldsOnly.
func (m *Migrator) tryUp(ctx context.Context, u *core.Upcaster, r *core.LoadedState) (*savepoint.MachineChange, error) {
	k, version := m.Kind, r.Head.Version
	now, err := k.Encode(k.Value(r.State))
	if err != nil {
		return nil, err
	}
	stored, err := m.DB.StoredState(ctx, k, u.ID, r.Seq)
	if err != nil {
		return nil, err
	}
	c := &savepoint.MachineChange{
		ID:   u.ID,
		Seq:  r.Seq,
		From: savepoint.UnpackVersion(version),
		To:   k.Version,
	}
	seq, old := stored.Seq, stored.State
	version = stored.Version
	if len(stored.Records) > 0 || record.IsStateTail(old) {
		down, err := u.Downcast(r.Seq, c.From, now)
		c.FieldsOnly = err != nil
		if err == nil {
			seq = r.Seq
			version = r.Head.Version
			old = down
		}
	}
	up, err := u.State(seq, version, old)
	if err != nil {
		return nil, err
	}
	again, err := u.State(seq, version, old)
	if err == nil {
		err = checkSame(u, seq, version, up, again)
	}
	if err != nil {
		return c, err
	}
	if c.FieldsOnly {
		c.Differences, err = fieldDifferences(u, r.Head.Version, now)
		return c, err
	}
	c.Differences = compare.Documents(old, k.WithoutOrigin(now))
	if !r.Head.Deleted {
		err = m.validate(u, seq, version, up)
	}
	return c, err
}

// validate returns an error if the kind rejects a state that was upcast from the given version.
func (m *Migrator) validate(u *core.Upcaster, seq, version uint64, up []byte) error {
	st, err := m.Kind.Decode(up)
	if err == nil {
		err = m.Kind.Validate(m.Kind.Value(st))
	}
	if err != nil {
		return u.Failed(seq, version, "", err)
	}
	return nil
}

// checkSame returns an error if a and b, two results of migrating the same state, differ.
func checkSame(u *core.Upcaster, seq, version uint64, a, b []byte) error {
	if how := compare.Encoded(u.Kind, a, b); len(how) > 0 {
		return u.Failed(seq, version, "", fmt.Errorf("the migration is not deterministic: %s",
			strings.Join(how, "; ")))
	}
	return nil
}

// fieldDifferences compares the state's shape in an older version with its shape in the kind's
// version, and returns a line for each field that differs. The argument now is the encoded current
// state. The line for an added field shows the field's value in that state. The line for a removed
// or changed field, or for a field inside a slice or a map, shows types instead.
func fieldDifferences(u *core.Upcaster, version uint64, now []byte) (lines []string, err error) {
	shapes := u.Kind.Fields.Shapes("", version)
	shape := kindnote.ShapeOf(u.Kind.StateType)
	if len(shapes) == 0 {
		return nil, nil
	}
	changes, err := codec.CompareShapes(shapes[len(shapes)-1], shape)
	if err != nil {
		return nil, err
	}
	doc, err := core.DecodeDoc(now, shape)
	for _, c := range changes[:min(len(changes), compare.MaxDifferences)] {
		path := strings.Split(c.Path, ".")
		name := path[len(path)-1]
		in := map[string]any(doc)
		for _, parent := range path[:len(path)-1] {
			in, _ = in[parent].(map[string]any)
		}
		v, there := in[name]
		line := fmt.Sprintf("%s: %.60s != %.60s", cmp.Or(c.Path, "(value)"), cmp.Or(c.From, "(absent)"), cmp.Or(c.To, "(absent)"))
		if c.What == codec.Added && there {
			line = strings.TrimSuffix(c.Path, name) + codec.Diff(map[string]any{}, map[string]any{name: v}, 1)[0]
		}
		lines = append(lines, line)
	}
	return lines, err
}
