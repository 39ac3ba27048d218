package catalog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A census cannot hold off other processes, so equal counts prove nothing: a member that is out of
// play just while the engine counts offsets a machine that the set lacks. Nor is it enough that the
// member is in play both before and afterwards.
//
// A witness is a member whose heads and records show that it was in play when the engine counted.
// Every seq of a machine that they do not account for may have taken it out of play. If there are
// as many witnesses as the engine has counted machines in play, there was no other such machine.

// witnesses holds the members that may be witnesses of a census, by ID. Each one was in play from
// before the census up to and including its seq.
type witnesses map[string]playMember

// censusTries is how many censuses findWitnesses takes while machines start and finish during them.
const censusTries = 8

// findWitnesses takes a census and reads all members of s again. It returns the witnesses if they
// prove that no other machine was in play, and nil otherwise. s has read the feed up to pos.
//
// Machines that start or finish during the census spoil it, so it is repeated, which is cheap.
// Those that the feed shows to finish later do not, however long it takes to read the members.
func (s *playSet) findWitnesses(ctx context.Context, pos uint64) (witnesses, error) {
	k := s.kind
	for range censusTries {
		w := witnesses(s.readableMembers())
		c, err := k.takeCensus(ctx, s)
		if errors.Is(err, errCommitting) {
			return nil, nil
		} else if err != nil || c.corrupt {
			return nil, err
		}
		last, err := k.catalog.LastPosition(ctx)
		if err != nil {
			return nil, err
		}
		written, err := w.follow(ctx, k, pos, last)
		if err != nil {
			return nil, err
		}
		if int64(len(w)) >= c.inPlay {
			if err := w.verify(ctx, s, pos, last); err != nil || int64(len(w)) < c.inPlay {
				return nil, err
			}
			return w, nil
		}
		if len(written) == 0 {
			break
		}
		if _, err := s.reread(ctx, written); err != nil {
			return nil, err
		}
		pos = last
	}
	return nil, nil
}

// follow applies the records at the positions (before, after], between which the engine has counted.
// It removes each machine that they take out of play or whose seqs they skip. It returns the IDs of
// all machines that have such records.
func (w witnesses) follow(ctx context.Context, k *Kind, before, after uint64) ([]string, error) {
	written, err := k.readFeed(ctx, before, after, func(id string, r engine.Record) {
		m, ok := w[id]
		if !ok || r.Seq <= m.seq {
			return
		}
		t, ok := record.PeekTerms(r.Bytes)
		if ok && r.Seq == m.seq+1 && !k.Final[string(t.To)] && string(t.Name) != record.Deleted {
			m.seq = r.Seq
			w[strings.Clone(id)] = m
		} else {
			delete(w, id)
		}
	})
	return written.IDs, err
}

// verify reads the members of s again, and removes from w each machine that a write without a record
// or a purge may have taken out of play. The engine has counted between the positions before and
// after.
func (w witnesses) verify(ctx context.Context, s *playSet, before, after uint64) error {
	k := s.kind
	unproven := maps.Clone(w)
	moved := map[string]uint64{} // the positions of the heads that do not show what followed the seq in w
	_, err := s.rereadEach(ctx, slices.AppendSeq(s.ids(), maps.Keys(w)), func(h *heads.Stored) {
		m, ok := w[h.ID]
		if !ok || h.Err != nil {
			return
		}
		same := h.Raw.Number == m.number
		switch inPlay := !h.Head.Deleted && !k.Final[h.Head.Phase]; {
		case inPlay && h.Raw.Pos <= before, inPlay && same && h.Raw.Seq <= m.seq+1:
			delete(unproven, h.ID)
		case same:
			moved[strings.Clone(h.ID)] = h.Raw.Pos
		}
	})
	if err != nil {
		return err
	}
	if len(moved) > 0 {
		last, err := k.catalog.LastPosition(ctx)
		if err != nil {
			return err
		}
		if _, err := k.readFeed(ctx, after, last, func(id string, r engine.Record) {
			// Its next write came after the census. A record beyond the head may be a new machine's.
			if r.Seq == w[id].seq+1 && r.Pos <= moved[id] {
				delete(unproven, id)
			}
		}); err != nil {
			return err
		}
	}
	for id := range unproven {
		delete(w, id)
	}
	return nil
}
