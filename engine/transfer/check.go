package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/text/plural"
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
	case c.used.Last == 0:
		return nil
	case !copied:
		return c.checkWithoutReceipt(ctx)
	case !c.stored.matches(r):
		return c.notCopy("it was written to after the last copy")
	case !c.descends(r.Era, r.Last):
		if err := c.checkContents(ctx); err != nil {
			return err
		}
	}
	return c.checkRemovals(r.Covered)
}

// descends reports whether the source has a position from the given era.
func (c *copying) descends(era, pos uint64) bool { return era != 0 && eraOf(c.timeline, pos) == era }

// checkWithoutReceipt accepts a copy that release 0.4.0 or earlier has made.
func (c *copying) checkWithoutReceipt(ctx context.Context) error {
	if _, isCopy, err := receiptNote.Lookup(ctx, notes.Store{Engine: c.from}); err != nil {
		return fmt.Errorf("source: %w", err)
	} else if _, inherits := c.to.(heir); !inherits || !c.descends(eraOf(c.used, c.used.Last), c.used.Last) {
		if isCopy {
			return c.notCopy("the source was created by a copy, and the target was not")
		}
		if err := c.checkContents(ctx); err != nil {
			return err
		}
	}
	for _, name := range c.currentNotes {
		reader := strings.HasPrefix(name, record.NoteFeed)
		if !reader && !strings.HasPrefix(name, record.NoteKind) {
			continue
		}
		want, errFrom := c.from.Note(ctx, name)
		have, errTo := c.to.Note(ctx, name)
		if err := errors.Join(errFrom, errTo); err != nil {
			return fmt.Errorf("note %q: %w", name, err)
		}
		if want == nil || (reader && readerPosition(have) > readerPosition(want)) {
			return c.notCopy(fmt.Sprintf("its metadata %q is newer than the source's", name))
		}
	}
	return c.checkRemovals(c.used.Last)
}

// readerPosition returns the position in the note of a feed reader, which follows a version byte.
func readerPosition(note []byte) uint64 {
	pos, _ := binary.Uvarint(note[min(1, len(note)):])
	return pos
}

// checkRemovals rejects a source that would bring back purged or redacted data, such as an older
// backup. Removals use no position, so the timeline does not show them. The target has received all
// machines up to the position covered.
func (c *copying) checkRemovals(covered uint64) error {
	for machine, h := range c.heads {
		have, there := c.current[machine]
		if !there && h.Pos <= covered {
			return c.notCopy("the source has machines that were purged from it")
		}
		if have.created == h.created && have.rewrites > h.rewrites {
			return c.notCopy("the source has records that were redacted or compacted in it")
		}
	}
	return nil
}

func (c *copying) notCopy(why string) error {
	return fmt.Errorf("%w: %s (the target has %s, and the source has %d)", ErrNotCopy, why, plural.Count(len(c.current), "machine"), len(c.heads))
}

// checkContents accepts a target of unknown origin if the source contains all of its records.
func (c *copying) checkContents(ctx context.Context) error {
	if len(c.current) == 0 {
		return c.notCopy("it has been used, and its machines were purged")
	}
	for machine, have := range c.current {
		h, there := c.heads[machine]
		if machine == filler || (there && (same(h.Head, have.Head) || incomplete(have.Head))) {
			continue
		}
		if !there || h.Seq < have.Seq || incomplete(h.Head) {
			return c.notCopy("it has records that the source lacks")
		}
		if continued, err := c.continues(ctx, machine, have.Seq); err != nil {
			return fmt.Errorf("machine %q: %w", machine, err)
		} else if !continued {
			return c.notCopy("it has records that differ from the source's")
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
