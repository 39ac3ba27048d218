package transfer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A head is an engine.Head without its bytes, and with what a copy needs from them.
type head struct {
	engine.Head
	created  int64
	rewrites uint32 // how often records were removed or replaced
	whole    bool   // no record can have been trimmed
}

func headOf(machine string, stored engine.Head) head {
	h := head{Head: stored}
	h.Bytes = nil
	var parsed record.Head
	if !incomplete(stored) && parsed.Parse(stored.Bytes, machine) == nil {
		var token record.HeadToken
		token.Set(stored.Token, parsed.Digest)
		h.created, h.rewrites = parsed.Created, token.Rewrites()
		h.whole = parsed.Base == 0 && h.rewrites == 0
	}
	return h
}

// examine reads the heads and the timeline of both sides, and takes the target's inventory.
func (c *copying) examine(ctx context.Context) (err error) {
	if c.timeline, err = readHeads(ctx, c.from, c.heads); err != nil {
		return fmt.Errorf("source: %w", err)
	}
	c.rep.Machines = int64(len(c.heads))
	if err := c.examineTarget(ctx); errors.Is(err, engine.ErrDamaged) {
		return fmt.Errorf("target: %w; copy to a new target", err)
	} else if err != nil {
		return fmt.Errorf("target: %w", err)
	}
	return nil
}

func (c *copying) examineTarget(ctx context.Context) error {
	timeline, err := readHeads(ctx, c.to, c.current)
	if err != nil {
		return err
	}
	c.used = timeline
	for machine, h := range c.current {
		c.stored.set(machineVersion(machine, h.Seq, h.Token))
	}
	if c.currentNotes, err = notesOf(ctx, c.to); err != nil {
		return err
	}
	for _, name := range c.currentNotes {
		if strings.HasPrefix(name, record.NoteFeed) {
			value, err := c.to.Note(ctx, name)
			if err != nil && !notes.IsCorrupt(err) {
				return err
			}
			c.stored.set(entry{note: name}.with(value))
		}
	}
	return nil
}

// readHeads adds an engine's heads to a map, and returns a timeline that includes their positions.
func readHeads(ctx context.Context, e Source, into map[string]head) (engine.History, error) {
	var last uint64
	err := e.Scan(ctx, "", "", 0, func(machine string, h engine.Head) error {
		into[machine], last = headOf(machine, h), max(last, h.Pos)
		return h.Err
	})
	if err != nil {
		return engine.History{}, err
	}
	timeline, err := e.History(ctx)
	timeline.Last = max(timeline.Last, last)
	return timeline, err
}

// findTrimmed finds the machines whose oldest records were trimmed (removed) in the source, and
// records them in c.lost. That takes the entire feed, so it first checks that the copy needs them.
func (c *copying) findTrimmed(ctx context.Context) error {
	needed := false
	for machine, h := range c.heads {
		needed = needed || (!h.whole && !same(h.Head, c.kept(machine)))
	}
	if !needed {
		return nil
	}
	_, err := c.from.Feed(ctx, 0, 0, func(r engine.Record) error {
		if errors.Is(r.Err, engine.ErrTrimmed) {
			r.Bytes = nil
			c.lost[r.Machine] = r
		}
		return nil
	})
	return err
}

// same reports whether two heads describe the same state of a machine.
func same(a, b engine.Head) bool { return a.Seq == b.Seq && a.Pos == b.Pos && a.Token == b.Token }
