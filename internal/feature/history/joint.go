package history

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A Split describes the transactions of which a machine changes only its own side when it returns
// to another state.
type Split struct {
	Records int      // the machine's records of such transactions
	Others  []string // the other machines that were found, as kind/id, sorted

	keys       map[string]bool // their keys
	incomplete bool            // there may be more of them
	searched   int             // see maxSearched
}

// SplitBy returns the transactions that a machine splits if it goes from its state after record now
// to its state after record then. Those are:
//
//   - the transactions that it takes back;
//   - those that were taken back earlier and that it reinstates, unless all of their other sides
//     are known to be in effect.
//
// Records that are corrupt or no longer in the log do not count, and cause no error.
func SplitBy(ctx context.Context, db *core.DB, k *core.Kind, id string, now, then uint64) (Split, error) {
	changed, err := changesOf(ctx, db, k, id, now, then)
	if err != nil || len(changed) == 0 {
		return Split{}, err
	}
	var split Split
	s := newSplitter(db, nil)
	for _, c := range changed {
		s.add(ctx, &split, c)
	}
	split.name(db)
	return split, ctx.Err()
}

// changesOf is like jointChanges, but ignores the errors that concern only this machine.
func changesOf(ctx context.Context, db *core.DB, k *core.Kind, id string, now, then uint64) ([]jointChange, error) {
	if !savepoint.KeepsEvents(k.Strategy) {
		return nil, nil
	}
	log := db.LogOf(k, id)
	var changed []jointChange
	err := log.RetryPruned(ctx, func() (err error) {
		changed, err = jointChanges(ctx, log.Log, now, then)
		return err
	})
	if err = core.WrapEngineError(k, id, err); err != nil && !core.IsUnreadable(err) {
		return nil, err
	}
	return changed, nil
}

// maxSearched is the number of a machine's transactions whose other sides are looked for, because
// the caller may hold its lock. A transaction counts once more for every 100 positions that it
// spans. Further ones count as split. Those that the same Update settles are exempt, so that taking
// all sides back together never warns.
const maxSearched = 1000

// A splitter adds changes to Splits. It reads least if they come in the order of their positions.
type splitter struct {
	db     *core.DB
	update *settlement // nil outside of an Update
	others lineages

	previous uint64 // the ID of the previous change's transaction
	sides    sides  // of that transaction
}

func newSplitter(db *core.DB, update *settlement) *splitter {
	return &splitter{db: db, update: update, others: lineages{}}
}

// add adds c to split if c splits its transaction.
func (s *splitter) add(ctx context.Context, split *Split, c jointChange) {
	if s.update != nil && s.update.revertsAll(c.tx) {
		return
	}
	isNew := c.tx.ID == 0 || c.tx.ID != s.previous
	if isNew {
		s.previous, s.sides = c.tx.ID, sides{}
		if split.searched < maxSearched {
			s.sides = findSides(ctx, s.db, c)
		}
	}
	if s.update != nil && s.update.settles(c.tx, s.sides) {
		return
	}
	if isNew {
		split.searched += 1 + int(c.tx.Span/100)
	}
	others := s.sides.without(c.key)
	if !c.undone && s.sides.complete && s.others.allInEffect(ctx, s.db, others) {
		return
	}
	split.Records++
	split.incomplete = split.incomplete || !s.sides.complete
	if split.keys == nil {
		split.keys = map[string]bool{}
	}
	for _, other := range others {
		split.keys[other.key] = true
	}
}

// name fills in Others.
func (s *Split) name(db *core.DB) {
	for key := range s.keys {
		kind, id, _ := db.Kinds.MachineOf(key)
		s.Others = append(s.Others, kind+"/"+id)
	}
	slices.Sort(s.Others)
}

// Warn logs the split, unless it is empty. by names the operation.
func (s Split) Warn(db *core.DB, k *core.Kind, id, by string) {
	if s.Records == 0 {
		return
	}
	const maxLogged = 20
	db.Log.Warn("only one side of a transaction was taken back or reinstated: what was traded may exist twice or not at all, so correct the other machines too",
		"kind", k.Name, "id", id, "by", by, "records", s.Records, "others", s.Others[:min(len(s.Others), maxLogged)])
}

// WithinKind reports whether all other sides are known to be machines of kind k.
func (s Split) WithinKind(db *core.DB, k *core.Kind) bool {
	for key := range s.keys {
		if kind, _, _ := db.Kinds.MachineOf(key); kind != k.Name {
			return false
		}
	}
	return !s.incomplete
}

// A jointChange is a record of a transaction that is in effect in only one of two states.
type jointChange struct {
	key    string // of its machine
	pos    uint64
	time   int64
	tx     record.Transaction
	undone bool // it is in effect in the state that the machine leaves
}

// jointChanges compares the states after the records now and then. Undos and recoveries make the
// history a tree, so it follows both branches back to where they meet. After an error, it returns
// what it has found so far.
func jointChanges(ctx context.Context, log machinelog.Log, now, then uint64) (changed []jointChange, err error) {
	for now != then && err == nil {
		later := &now
		if then > now {
			later = &then
		}
		next := min(now, then)
		branch := machinelog.Records(next, *later).Backward(true).DespiteHead()
		_, err = log.Walk(ctx, branch, func(e *machinelog.Entry) error {
			if e.Record == nil {
				return nil
			}
			seq, returns := returnsTo(e)
			stands := returns && next <= seq // The other state also lacks what e has taken back.
			if e.Record.Joint && e.Record.IsActivity() && !stands {
				changed = append(changed, jointChange{log.Key, e.Pos, e.Record.Time, e.Record.Transaction, later == &now})
			}
			if returns {
				next = min(seq, e.Seq-1)
				return engine.Stop
			}
			return nil
		})
		*later = next
	}
	return changed, err
}

// returnsTo returns the seq of the earlier state that a record has restored, if it has.
func returnsTo(e *machinelog.Entry) (seq uint64, ok bool) {
	if rep, ok := RestoredBy(e); ok {
		return rep.Seq, true
	}
	return core.RestoredSeq(e.Record)
}

// A lineage is what is known so far about the records that count in a machine's latest state.
type lineage struct {
	readTo    uint64      // the records after this one have been examined
	takenBack [][2]uint64 // the first and last seqs of ranges among them
	err       error
}

// lineages holds the lineage of each machine by key, so that no log is read twice.
type lineages map[string]*lineage

// allInEffect reports whether the writes are known to count in the latest states of their machines.
func (ls lineages) allInEffect(ctx context.Context, db *core.DB, writes []side) bool {
	for _, w := range writes {
		log, l := db.LogAt(w.key), ls[w.key]
		if l == nil {
			head, err := log.Head(ctx)
			l = &lineage{readTo: head.Seq, err: err}
			ls[w.key] = l
		}
		if !l.has(ctx, log, w.seq) {
			return false
		}
	}
	return true
}

// has reports whether the record seq is known to count.
func (l *lineage) has(ctx context.Context, log machinelog.Log, seq uint64) bool {
	for l.readTo > seq && l.err == nil {
		unread := machinelog.Records(seq, l.readTo).Backward(true).DespiteHead()
		l.readTo = seq
		_, l.err = log.Walk(ctx, unread, func(e *machinelog.Entry) error {
			if e.Record == nil {
				return nil
			}
			to, ok := returnsTo(e)
			if !ok {
				return nil
			}
			l.readTo = min(to, e.Seq-1)
			l.takenBack = append(l.takenBack, [2]uint64{l.readTo + 1, e.Seq - 1})
			return engine.Stop
		})
	}
	return l.err == nil && !slices.ContainsFunc(l.takenBack, func(r [2]uint64) bool { return r[0] <= seq && seq <= r[1] })
}
