package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/edit"
	"github.com/liap-tui/savepoint/internal/codec/patch"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file implements the command set. Its record is an ordinary save, so that everything that
// follows a machine follows it too, and earlier releases can read it. It also lists the assigned
// paths, in a field that those releases skip.

// PreviewSet returns what [SetFields] would do now. It also works in a read-only database.
func PreviewSet(ctx context.Context, db *core.DB, k *core.Kind, q *repair.Request) (r repair.Result, err error) {
	var st any
	var before []byte
	err = db.ReadDurable(ctx, k.At(q.ID), func(m *core.Machine) (err error) {
		r.Game = repair.Game{Created: m.Head.Created, Life: m.Head.Life}
		st, before, err = m.CopyLatest()
		return err
	}, func(savepoint.Head) (err error) {
		if st != nil {
			before, err = k.Encode(k.Value(st))
		}
		return err
	})
	if err != nil {
		return r, err
	}
	if _, err = assign(ctx, k, k.WithoutOrigin(before), q, &r); err != nil {
		err = savepoint.Outwardf("%s %.60q: %w", k.Name, q.ID, err)
	}
	return r, err
}

// SetFields makes the assignments in the latest state, under the machine's lock.
func SetFields(ctx context.Context, db *core.DB, k *core.Kind, q *repair.Request) (r repair.Result, err error) {
	o := savepoint.NewWriteOptions([]savepoint.WriteOption{
		savepoint.By(q.Actor), savepoint.Because(q.Reason), savepoint.OriginAdmin, savepoint.MustExist(),
	})
	_, err = core.WaitForWrite(ctx, func() *core.Ack {
		r = repair.Result{}
		return db.Write(ctx, k.At(q.ID), core.OpUpdate, o, func(d *core.Draft) error {
			return setFields(ctx, d, q, &r)
		})
	})
	return r, err
}

// setFields adds the record of the assignments to the draft, unless they change nothing, and
// describes them in r.
func setFields(ctx context.Context, d *core.Draft, q *repair.Request, r *repair.Result) error {
	k := d.Machine.Kind
	r.Game = repair.Game{Created: d.Head.Created, Life: d.Head.Life}
	if q.Game != (repair.Game{}) && q.Game != r.Game {
		return fmt.Errorf("%w: a new machine has taken the ID", edit.ErrChanged)
	}
	before, err := core.EncodeProven(d.DB, d.Machine, d, nil)
	if err != nil {
		return err
	}
	before = k.WithoutOrigin(before)
	after, err := assign(ctx, k, before, q, r)
	if err != nil {
		return err
	}
	// The states also differ if the type has gained a field, and assignments may cancel each other.
	anyChange := slices.ContainsFunc(r.Changes, func(c edit.Change) bool { return !bytes.Equal(c.Old, c.New) })
	if !anyChange || bytes.Equal(before, after) {
		return nil
	}
	if err := d.StoreOutgoingState(); err != nil {
		return err
	}
	own := *d.Options
	for _, c := range r.Changes {
		own.Assigned = append(own.Assigned, c.Path)
	}
	asked := d.SetOptions(&own) // A rollback may add a record to the write, which must not have the paths.
	defer d.SetOptions(asked)
	if k.Patched == nil {
		err = d.Replace(record.Saved, after)
	} else {
		var ev any
		if ev, err = UnmarshalAs(k.Events[record.Changed].GoType, patch.Diff(before, after)); err == nil {
			err = d.Append(ev)
		}
		if err == nil {
			from := core.StampOf(d.Machine.Seq, &d.Machine.Head)
			to := core.StampOf(d.Seq, &d.Head)
			k.Patched.Corrections.Add(d.Machine.ID, from, to, own.Assigned)
		}
	}
	r.Seq = d.Seq
	return err
}

// assign returns the encoded state after the assignments, if the kind's rules allow it, and
// describes the changes in r.
func assign(ctx context.Context, k *core.Kind, before []byte, q *repair.Request, r *repair.Result) (after []byte, err error) {
	defer savepoint.Guard("a function of the kind", &err)
	t := edit.Type{Normalize: k.Reencode, Go: reflect.TypeOf(k.Value(k.NewState())), Canceled: ctx.Err}
	switch {
	case k.Untyped():
		return nil, fmt.Errorf("%w: the game's Go types are needed to compute its phase, labels and deadline: run this command while the server is running, or from your own binary, with cli.KeepKind",
			savepoint.ErrUnsupported)
	case k.Patched != nil:
		t.Graph = true
		t.Normalize = k.Patched.Normalize
		t.Go = k.Patched.Type
	}
	game := fmt.Sprint(r.Game.Created, r.Game.Life)
	if q.If != "" {
		if sum, err := t.Checksum(game, before, q.Assignments); err != nil {
			return nil, err
		} else if sum != q.If {
			return nil, errors.New("nothing was changed, because a named field has changed since the repair, or may now belong to another player or game: replace -if and its value with -dry-run to see the current values")
		}
	}
	if after, r.Changes, err = t.Apply(before, q.Assignments, q.Force); err != nil {
		return nil, err
	}
	var undo []edit.Assignment
	for _, c := range slices.Backward(r.Changes) {
		undo = append(undo, c.Undo)
	}
	if r.UndoIf, err = t.Checksum(game, after, undo); err != nil {
		return nil, err
	}
	was, err := k.Decode(before)
	if err != nil {
		return nil, err
	}
	now, err := k.Decode(after)
	if err != nil {
		return nil, err
	}
	if err := k.Validate(k.Value(now)); err != nil {
		return nil, fmt.Errorf("the kind's Validate rejects the new state: %w", err)
	}
	if r.From, err = k.PhaseOf(k.Value(was)); err != nil {
		return nil, err
	}
	if r.To, err = k.PhaseOf(k.Value(now)); err != nil {
		return nil, err
	}
	if !k.AllowsTransition(r.From, r.To) {
		return nil, fmt.Errorf("%w: Legal does not allow the phase to change from %q to %q: use recover to return to an earlier phase",
			savepoint.ErrIllegal, r.From, r.To)
	}
	r.OneWay = !k.AllowsTransition(r.To, r.From)
	return after, ctx.Err() // Nothing is stored for an operator who has interrupted the command.
}

// UnmarshalAs decodes b into a new value of type t.
func UnmarshalAs(t reflect.Type, b []byte) (any, error) {
	if t.Kind() == reflect.Pointer {
		v := reflect.New(t.Elem()).Interface()
		return v, codec.Unmarshal(b, v)
	}
	v := reflect.New(t)
	err := codec.Unmarshal(b, v.Interface())
	return v.Elem().Interface(), err
}
