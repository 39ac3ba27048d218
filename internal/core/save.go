package core

import (
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// SaveState stores a full state, for Store.Save. If a conflict needs the base of a merge, it loads
// that base and tries again.
func (db *DB) SaveState(
	ctx context.Context, at Address, state any, opts []savepoint.WriteOption,
) (savepoint.Head, error) {
	base := &mergeBase{}
	for {
		h, err := WaitForWrite(ctx, func() *Ack { return db.saveStateOnce(ctx, at, state, base, opts) })
		var c *savepoint.ConflictError
		if err == nil || !errors.As(err, &c) || !savepoint.NeedsBase(c) {
			return h, err
		}
		base.lookedUp = true // No lock is needed, because the state at a given seq never changes.
		st, err := db.above.StateAt(ctx, db, at, c.Want)
		base.err = err
		if err == nil {
			base.value = at.Kind.Value(st)
		}
	}
}

func (db *DB) saveStateOnce(
	ctx context.Context, at Address, state any, base *mergeBase, opts []savepoint.WriteOption,
) *Ack {
	o := savepoint.NewWriteOptions(opts)
	return db.Write(ctx, at, opSave, o, func(d *Draft) error {
		enc, err := d.DB.encodeSaved(d.Machine, state)
		if err != nil {
			return fmt.Errorf("encode the state: %w", err)
		}
		done, err := d.beginRecord(ctx, nil, enc)
		if c, ok := errors.AsType[*savepoint.ConflictError](err); ok {
			enc, err = base.resolve(d, c, enc)
		}
		if err != nil || done || enc == nil {
			return err
		}
		return d.Replace(record.Saved, enc)
	})
}

func validateConflictPolicy(p savepoint.ConflictPolicy, hasMerge bool) error {
	switch {
	case p > savepoint.ConflictManual:
		return fmt.Errorf("unknown conflict policy %d: set Kind.OnConflict to one of the ConflictPolicy constants",
			uint8(p))
	case hasMerge && p != savepoint.ConflictRefuse && p != savepoint.ConflictMerge:
		return errors.New("Kind.Merge already resolves conflicts: omit Kind.OnConflict")
	}
	return nil
}

// mergeBase holds the base of a three-way merge: the state at the seq that a conflicting Save
// passed to IfSeq. Save loads that state only after its first attempt has hit the conflict, and
// does not hold the machine's lock while it does so.
type mergeBase struct {
	lookedUp bool  // Save has tried to load it
	value    any   // *S; nil if the state is not known
	err      error // why it is not known
}

// resolve returns the state that a conflicting Save should store: enc unchanged, enc merged with
// the live state, or nil to store nothing.
func (b *mergeBase) resolve(d *Draft, c *savepoint.ConflictError, enc []byte) ([]byte, error) {
	k := d.Machine.Kind
	if !d.Machine.Exists() || c.Want > c.Have {
		return nil, c
	}
	if k.Merge == nil {
		switch k.onConflict {
		case savepoint.ConflictRefuse:
			return nil, c
		case savepoint.ConflictUseLatest:
			return nil, nil
		case savepoint.ConflictUseIncoming:
			return enc, nil
		}
	}
	if !b.lookedUp { // SaveState loads the base without the lock, and tries again.
		savepoint.AskForBase(c)
		return nil, c
	}
	current, err := EncodeProven(d.DB, d.Machine, d, nil)
	if err != nil {
		return nil, err
	}
	if k.onConflict == savepoint.ConflictManual {
		return nil, b.addSides(k, c, enc, current)
	}
	if b.value == nil {
		return nil, errors.Join(c, fmt.Errorf("no base state for the merge: cannot load the state at the seq passed to IfSeq: %w",
			b.err))
	}
	if k.Merge != nil {
		mine, theirs, err := decodeSides(k, enc, current)
		if err != nil {
			return nil, err
		}
		merged, err := k.Merge(b.value, mine, theirs)
		if err != nil {
			return nil, d.Machine.refusal("", err, err)
		}
		return d.DB.encodeSaved(d.Machine, merged)
	}
	base, err := k.Encode(b.value)
	if err != nil {
		return nil, err
	}
	return mergeEncoded(c, base, enc, current)
}

// addSides fills in c.Base, c.Mine and c.Theirs for ConflictManual, and returns c. The three states
// are copies that the application may keep.
func (b *mergeBase) addSides(k *Kind, c *savepoint.ConflictError, mine, theirs []byte) error {
	m, t, err := decodeSides(k, mine, theirs)
	if err != nil {
		return err
	}
	c.Mine, c.Theirs = k.Plain(m), k.Plain(t)
	if b.value != nil {
		c.Base = k.Plain(b.value)
	}
	return c
}

// decodeSides decodes the two conflicting states, mine and theirs, into a *S each.
func decodeSides(k *Kind, mine, theirs []byte) (m, t any, err error) {
	if m, err = k.Decode(mine); err == nil {
		t, err = k.Decode(theirs)
	}
	if err != nil {
		return nil, nil, err
	}
	return k.Value(m), k.Value(t), nil
}
