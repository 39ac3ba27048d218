package savepoint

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
	"github.com/liap-tui/savepoint/internal/service/repair"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file implements the command set. Its record is an ordinary save, so that everything that
// follows a machine follows it too, and earlier releases can read it. It also lists the assigned
// paths, in a field that those releases skip.

// previewSet returns what setFields would do now. It also works in a read-only database.
func (db *DB) previewSet(ctx context.Context, k *kind, q *repair.Request) (r repair.Result, err error) {
	var st any
	var before []byte
	err = db.readDurable(ctx, k.at(q.ID), func(m *machine) (err error) {
		r.Game = repair.Game{Created: m.h.Created, Life: m.h.Life}
		st, before, err = m.copyLatest()
		return err
	}, func(Head) (err error) {
		if st != nil {
			before, err = k.encode(k.value(st))
		}
		return err
	})
	if err != nil {
		return r, err
	}
	if _, err = k.assign(ctx, k.withoutOrigin(before), q, &r); err != nil {
		err = outwardf("%s %.60q: %w", k.name, q.ID, err)
	}
	return r, err
}

// setFields makes the assignments in the latest state, under the machine's lock.
func (db *DB) setFields(ctx context.Context, k *kind, q *repair.Request) (r repair.Result, err error) {
	o := newWriteOptions([]WriteOption{By(q.Actor), Because(q.Reason), OriginAdmin, MustExist()})
	_, err = waitForWrite(ctx, func() *Ack {
		r = repair.Result{}
		return db.write(ctx, request{k.at(q.ID), opUpdate, o}, func(d *draft) error { return d.setFields(ctx, q, &r) })
	})
	return r, err
}

func (d *draft) setFields(ctx context.Context, q *repair.Request, r *repair.Result) error {
	k := d.m.kind
	r.Game = repair.Game{Created: d.h.Created, Life: d.h.Life}
	if q.Game != (repair.Game{}) && q.Game != r.Game {
		return fmt.Errorf("%w: a new machine has taken the ID", edit.ErrChanged)
	}
	before, err := encodeProven(d.db, d.m, d, nil)
	if err != nil {
		return err
	}
	before = k.withoutOrigin(before)
	after, err := k.assign(ctx, before, q, r)
	if err != nil {
		return err
	}
	// The states also differ if the type has gained a field, and assignments may cancel each other.
	anyChange := slices.ContainsFunc(r.Changes, func(c edit.Change) bool { return !bytes.Equal(c.Old, c.New) })
	if !anyChange || bytes.Equal(before, after) {
		return nil
	}
	own := *d.opt
	for _, c := range r.Changes {
		own.assigned = append(own.assigned, c.Path)
	}
	asked := d.setOptions(&own) // A rollback may add a record to the write, which must not have the paths.
	defer d.setOptions(asked)
	if k.patched == nil {
		err = d.replace(reasonSaved, after)
	} else {
		var ev any
		if ev, err = unmarshalAs(k.types[record.Changed].typ, patch.Diff(before, after)); err == nil {
			err = d.append(ev)
		}
		if err == nil {
			k.patched.Corrections.Add(d.m.id, stampOf(d.m.seq, &d.m.h), stampOf(d.seq, &d.h), own.assigned)
		}
	}
	r.Seq = d.seq
	return err
}

// assign returns the encoded state after the assignments, if the kind's rules allow it, and
// describes the changes in r.
func (k *kind) assign(ctx context.Context, before []byte, q *repair.Request, r *repair.Result) (after []byte, err error) {
	defer guard("a function of the kind", &err)
	t := edit.Type{Normalize: k.reencode, Go: reflect.TypeOf(k.value(k.fresh())), Canceled: ctx.Err}
	switch {
	case k.untyped():
		return nil, fmt.Errorf("%w: the game's Go types are needed to compute its phase, labels and deadline: run this command while the server is running, or from your own binary, with cli.KeepKind", ErrUnsupported)
	case k.patched != nil:
		t.Graph = true
		t.Normalize = k.patched.Normalize
		t.Go = k.patched.Type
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
	was, err := k.decode(before)
	if err != nil {
		return nil, err
	}
	now, err := k.decode(after)
	if err != nil {
		return nil, err
	}
	if err := k.valid(k.value(now)); err != nil {
		return nil, fmt.Errorf("the kind's Validate rejects the new state: %w", err)
	}
	if r.From, err = k.phaseOf(k.value(was)); err != nil {
		return nil, err
	}
	if r.To, err = k.phaseOf(k.value(now)); err != nil {
		return nil, err
	}
	if !k.allowed(r.From, r.To) {
		return nil, fmt.Errorf("%w: Legal does not allow the phase to change from %q to %q: use recover to return to an earlier phase", ErrIllegal, r.From, r.To)
	}
	r.OneWay = !k.allowed(r.To, r.From)
	return after, ctx.Err() // Nothing is stored for an operator who has interrupted the command.
}

// unmarshalAs decodes b into a new value of type t.
func unmarshalAs(t reflect.Type, b []byte) (any, error) {
	if t.Kind() == reflect.Pointer {
		v := reflect.New(t.Elem()).Interface()
		return v, codec.Unmarshal(b, v)
	}
	v := reflect.New(t)
	err := codec.Unmarshal(b, v.Interface())
	return v.Elem().Interface(), err
}
