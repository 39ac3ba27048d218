package savepoint

import (
	"context"
	"errors"
	"fmt"
)

// saveState stores a full state, for Store.Save. If a conflict needs the base of a merge, it loads
// that base and tries again.
func (db *DB) saveState(ctx context.Context, at address, state any, opts []WriteOption) (Head, error) {
	base := &mergeBase{}
	for {
		h, err := waitForWrite(ctx, func() *Ack { return db.saveStateOnce(ctx, at, state, base, opts) })
		var c *ConflictError
		if err == nil || !errors.As(err, &c) || c.base == nil {
			return h, err
		}
		base.lookedUp = true // No lock is needed, because the state at a given seq never changes.
		st, err := above.stateAt(ctx, db, at, c.Want)
		base.err = err
		if err == nil {
			base.value = at.kind.value(st)
		}
	}
}

func (db *DB) saveStateOnce(ctx context.Context, at address, state any, base *mergeBase, opts []WriteOption) *Ack {
	o := newWriteOptions(opts)
	return db.write(ctx, request{at, opSave, o}, func(d *draft) error {
		enc, err := d.encodeSaved(state)
		if err != nil {
			return fmt.Errorf("encode the state: %w", err)
		}
		done, err := d.beginRecord(ctx, nil, enc)
		var c *ConflictError
		if errors.As(err, &c) {
			enc, err = base.resolve(d, c, enc)
		}
		if err != nil || done || enc == nil {
			return err
		}
		d.noteSave(enc)
		return d.replace(reasonSaved, enc)
	})
}

func (p ConflictPolicy) validate(hasMerge bool) error {
	switch {
	case p > ConflictManual:
		return fmt.Errorf("unknown conflict policy %d: set Kind.OnConflict to one of the ConflictPolicy constants", uint8(p))
	case hasMerge && p != ConflictRefuse && p != ConflictMerge:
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
func (b *mergeBase) resolve(d *draft, c *ConflictError, enc []byte) ([]byte, error) {
	k := d.m.kind
	if !d.m.exists() || c.Want > c.Have {
		return nil, c
	}
	if k.merge == nil {
		switch k.onConflict {
		case ConflictRefuse:
			return nil, c
		case ConflictUseLatest:
			return nil, nil
		case ConflictUseIncoming:
			return enc, nil
		}
	}
	if !b.lookedUp { // saveState loads the base without the lock, and tries again.
		c.base = b
		return nil, c
	}
	current, err := k.encode(d.value())
	if err != nil {
		return nil, err
	}
	if k.onConflict == ConflictManual {
		return nil, b.addSides(k, c, enc, current)
	}
	if b.value == nil {
		return nil, errors.Join(c, fmt.Errorf("no base state for the merge: cannot load the state at the seq passed to IfSeq: %w", b.err))
	}
	if k.merge != nil {
		mine, theirs, err := decodeSides(k, enc, current)
		if err != nil {
			return nil, err
		}
		merged, err := k.merge(b.value, mine, theirs)
		if err != nil {
			return nil, d.refusal("", err, err)
		}
		return d.encodeSaved(merged)
	}
	base, err := k.encode(b.value)
	if err != nil {
		return nil, err
	}
	return mergeEncoded(c, base, enc, current)
}

// addSides fills in c.Base, c.Mine and c.Theirs for ConflictManual, and returns c. The three states
// are copies that the application may keep.
func (b *mergeBase) addSides(k *kind, c *ConflictError, mine, theirs []byte) error {
	m, t, err := decodeSides(k, mine, theirs)
	if err != nil {
		return err
	}
	c.Mine, c.Theirs = k.plain(m), k.plain(t)
	if b.value != nil {
		c.Base = k.plain(b.value)
	}
	return c
}

// decodeSides decodes the two conflicting states, mine and theirs, into a *S each.
func decodeSides(k *kind, mine, theirs []byte) (m, t any, err error) {
	if m, err = k.decode(mine); err == nil {
		t, err = k.decode(theirs)
	}
	if err != nil {
		return nil, nil, err
	}
	return k.value(m), k.value(t), nil
}
