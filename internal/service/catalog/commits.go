package catalog

import (
	"cmp"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/heads"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// Committed is called with the results of each engine Commit, before the writes return to their
// callers and while Env.Commits is held. It updates the in-memory data that depends on the
// machines' heads: each kind's indexes and staleHeads.
func (c *Catalog) Committed(steps []engine.Step, results []engine.Result, err error) {
	defer c.countWrites(steps)
	if !c.indexed.Load() && !c.stale.Load() {
		return
	}
	// Only a machine's last write matters, and a group may have several ticks of each.
	followed := make(map[string]bool, len(steps))
	for i := range slices.Backward(steps) {
		refused := results[i].Err != nil && !errors.Is(results[i].Err, engine.ErrInDoubt)
		doubt := cmp.Or(results[i].Err, err)
		if refused || errors.Is(doubt, engine.ErrNothingStored) {
			continue
		}
		for j := range steps[i].Writes {
			if w := &steps[i].Writes[j]; !followed[w.Machine] {
				followed[w.Machine] = true
				c.followWrite(w, doubt)
			}
		}
	}
}

// followWrite applies a write that has been stored, or that may have been if doubt is not nil.
func (c *Catalog) followWrite(w *engine.Write, doubt error) {
	stored, id, _ := record.SplitMachineKey(w.Machine)
	k := c.find(stored)
	if k == nil {
		return
	}
	raw, purged := engine.Head{Bytes: w.Head, Err: doubt}, w.Purge && doubt == nil
	if purged {
		raw.Err = heads.ErrMissing
	}
	if doubt == nil {
		k.stale.follow(k, id, w.Seq, w.Head)
	}
	all, play := k.all.current.Load(), k.play.set.Load()
	if c.OthersWrite {
		// An index may already have a later write of another process, which this one must not
		// replace. A purge is applied to the playSet anyway, so that the ID is not stored again.
		// If that removes a new machine with the same ID, the next census notices.
		all = nil
		if !purged {
			play = nil
		}
	}
	if all == nil && play == nil {
		return
	}
	m := &c.written
	m.Set(w.Machine, raw)
	if all != nil {
		all.commit(m)
	}
	if play == nil {
		return
	}
	// Under SnapshotOnly there are no records, so after a crash the feed would not show that the
	// machine has come into play. Store the set soon instead.
	if added := play.commit(m); added && !k.KeepsEvents {
		c.savePlaySoon()
	}
}
