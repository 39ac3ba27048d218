package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/notes"
	"github.com/liap-tui/savepoint/internal/plural"
)

// ErrNotCopy means that the target is neither empty nor an unmodified copy of the source, so a copy
// could destroy data. Nothing has been changed.
var ErrNotCopy = errors.New("the target is not an unmodified copy of the source")

// Check returns an error that matches [ErrNotCopy] if [Copy] would reject the target. It only reads,
// so the target may be opened read-only, which does not disturb a server that is using it.
func Check(ctx context.Context, from Source, to Target) error {
	c := newCopying(from, to, nil)
	if err := c.examine(ctx); err != nil {
		return err
	}
	return c.check(ctx)
}

// check returns an error that matches ErrNotCopy if the target may hold data of its own.
func (c *copying) check(ctx context.Context) error {
	r, copied, err := receiptNote.Lookup(ctx, notes.Store{Engine: c.to})
	switch {
	case err != nil:
		return fmt.Errorf("target: %w", err)
	case copied && !c.stored.matches(r):
		return c.notCopy("it was written to after the last copy")
	case len(c.current) == 0, copied && r.Era != 0 && eraOf(c.history, r.Last) == r.Era:
		return nil
	case !copied:
		if _, isCopy, err := receiptNote.Lookup(ctx, notes.Store{Engine: c.from}); err != nil {
			return fmt.Errorf("source: %w", err)
		} else if isCopy {
			return c.notCopy("the source was created by a copy, and the target was not")
		}
	}
	return c.checkContents(ctx)
}

func (c *copying) notCopy(why string) error {
	return fmt.Errorf("%w: %s (the target has %s, and the source has %d)", ErrNotCopy, why, plural.Count(len(c.current), "machine"), len(c.heads))
}

// checkContents accepts a target of unknown origin if the source contains all of its data. The
// origin of a copy is unknown if release 0.4.0 or earlier made it, or if the source's history no
// longer reaches back to it.
func (c *copying) checkContents(ctx context.Context) error {
	for machine, have := range c.current {
		h, there := c.heads[machine]
		if machine == filler || there && (same(h, have) || incomplete(have)) {
			continue
		}
		if !there || h.Seq < have.Seq || incomplete(h) {
			return c.notCopy("it has records that the source lacks")
		}
		if continued, err := c.continues(ctx, machine, have.Seq); err != nil {
			return fmt.Errorf("machine %q: %w", machine, err)
		} else if !continued {
			return c.notCopy("it has records that differ from the source's")
		}
	}
	for machine, h := range c.heads {
		if _, there := c.current[machine]; !there && h.Pos <= c.used {
			return c.notCopy("machines were purged from it")
		}
	}
	for _, name := range c.currentNotes {
		if value, err := c.from.Note(ctx, name); err != nil {
			return fmt.Errorf("source: note %q: %w", name, err)
		} else if value == nil {
			return c.notCopy(fmt.Sprintf("it has metadata that the source lacks, such as %q", name))
		}
	}
	return nil
}

// incomplete reports whether a copy has started to write a machine, and has not finished.
func incomplete(h engine.Head) bool { return bytes.HasPrefix(h.Token[:], []byte(tokenPrefix)) }

// continues reports whether a machine has records up to seq, and the same ones on both sides.
func (c *copying) continues(ctx context.Context, machine string, seq uint64) (bool, error) {
	var sums [2][]byte
	for i, side := range []Source{c.from, c.to} {
		d, last := digest{sha256.New()}, uint64(0)
		_, err := side.Load(ctx, machine, engine.LoadRange{Events: true, To: seq}, func(it engine.Item) error {
			last = it.Seq
			d.numbers(it.Seq, it.Pos)
			d.bytes(it.Bytes)
			return it.Err
		})
		if err != nil || last != seq {
			return false, err
		}
		sums[i] = d.Sum(nil)
	}
	return slices.Equal(sums[0], sums[1]), nil
}
