package history

import (
	"context"
	"fmt"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/machinelog"
	"github.com/liap-tui/savepoint/internal/storage/record"
	wording "github.com/liap-tui/savepoint/internal/text/sides"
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
// to its state after record then. Those are the transactions that it takes back or reinstates,
// except those whose other sides are all known to have gone the same way already.
//
// Records that are corrupt or no longer in the log do not count, and cause no error.
func SplitBy(ctx context.Context, db *core.DB, k *core.Kind, id string, now, then uint64) (Split, error) {
	changed, _, err := changesOf(ctx, db, k, id, now, then)
	if err != nil {
		return Split{}, err
	}
	return splitOf(ctx, db, changed)
}

// SplitByReturn is like [SplitBy] for a return from the latest state to s. It also works for a kind
// that keeps no records.
func SplitByReturn(ctx context.Context, db *core.DB, k *core.Kind, id string, s *core.LoadedState) (Split, error) {
	changed, err := changesTo(ctx, db, k, id, s.Stored.Seq, &s.Latest, s)
	if err != nil {
		return Split{}, err
	}
	return splitOf(ctx, db, changed)
}

func splitOf(ctx context.Context, db *core.DB, changed []jointChange) (split Split, err error) {
	if len(changed) == 0 {
		return split, nil
	}
	s := newSplitter(db)
	for _, c := range changed {
		s.add(ctx, &split, c)
	}
	split.name(db)
	return split, ctx.Err()
}

// changesTo is like changesOf, for a return to s. latest is the head after record now. If records
// between the two states were compacted or never kept, only the time at which the machine's
// transactions last changed is known, and one change stands for all that they may have had.
func changesTo(
	ctx context.Context, db *core.DB, k *core.Kind, id string, now uint64, latest *record.Head, s *core.LoadedState,
) ([]jointChange, error) {
	changed, after, err := changesOf(ctx, db, k, id, now, s.Seq)
	unlogged := !savepoint.KeepsEvents(k.Strategy) || after < latest.Base
	if at := latest.Bounds.Joint; unlogged && at != 0 && at > s.Head.Updated {
		changed = append(changed, jointChange{key: k.KeyOf(id), time: at, undone: true})
	}
	return changed, err
}

// changesOf is like jointChanges, but ignores the errors that concern only this machine.
func changesOf(ctx context.Context, db *core.DB, k *core.Kind, id string, now, then uint64) (changed []jointChange, after uint64, err error) {
	if !savepoint.KeepsEvents(k.Strategy) {
		return nil, 0, nil
	}
	log := db.LogOf(k, id)
	err = log.RetryPruned(ctx, func() (err error) {
		changed, after, err = jointChanges(ctx, log.Log, now, then)
		if err == nil && len(changed) > 0 {
			err = markCut(ctx, log.Log, then, changed)
		}
		return err
	})
	if err = core.WrapEngineError(k, id, err); err != nil && !core.IsUnreadable(err) {
		return nil, 0, err
	}
	return changed, after, nil
}

// maxSearched is the number of a machine's split transactions whose other sides are looked for,
// because the caller may hold its lock. A transaction counts once more for every 100 positions that
// it spans. Further ones count as split too, so the limit never decides whether there is a split.
const maxSearched = 1000

// A splitter adds changes to Splits. It reads least if they come in the order of their positions.
type splitter struct {
	db     *core.DB
	others lineages // as they will be after the Update, if there is one

	// What the Update does.
	turned   map[turn][]string // the keys of the sides that it takes back or reinstates
	going    int               // the machines that it reverts or deletes
	unlogged int               // those among them that keep no records

	previous uint64 // the ID of the previous change's transaction
	sides    sides  // of that transaction
}

// A turn is the ID of a transaction, and whether it is taken back or reinstated.
type turn struct {
	tx     uint64
	undone bool
}

func newSplitter(db *core.DB) *splitter {
	return &splitter{db: db, others: lineages{}, turned: map[turn][]string{}}
}

// add adds c to split if c splits its transaction.
func (s *splitter) add(ctx context.Context, split *Split, c jointChange) {
	turned := len(s.turned[turn{c.tx.ID, c.undone}])
	if c.tx.ID != 0 && !c.cut && turned >= int(c.tx.Machines) { // That needs no search.
		return
	}
	isNew := c.tx.ID == 0 || c.tx.ID != s.previous
	if isNew {
		s.previous, s.sides = c.tx.ID, sides{}
		if split.searched < maxSearched && c.pos != 0 {
			s.sides = findSides(ctx, s.db, c)
		}
	}
	// A machine that keeps no records may stand for any one side that was not found.
	allKnown := max(len(s.sides.found), turned)+s.unlogged >= int(c.tx.Machines)
	if c.tx.ID == 0 { // The number of sides is unknown.
		allKnown = s.sides.complete || s.going > 1
	}
	others := s.sides.without(c.key)
	if allKnown && !c.cut && s.others.agree(ctx, s.db, others, !c.undone) {
		return
	}
	if isNew {
		split.searched += 1 + int(c.tx.Span/100)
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

// Loss returns the error that refuses the split. The machine would go from record now to then.
func (s Split) Loss(k *core.Kind, id string, now, then uint64) error {
	return &savepoint.LossError{
		Kind: k.Name, ID: id, From: then + 1, To: now, Records: int(now - then),
		Why: fmt.Errorf("that changes only this side in %s, so what was traded would exist twice or not at all",
			wording.Records(s.Records, s.Others)),
	}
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
	pos    uint64 // 0 if the record is not in the log
	time   int64
	tx     record.Transaction
	undone bool // it is in effect in the state that the machine leaves
	cut    bool // the new state has some of the machine's records of tx, but not all
}

// jointChanges compares the states after the records now and then. Undos and recoveries make the
// history a tree, so it follows both branches back to where they meet. It needs only the records
// that follow the seq after. After an error, it returns what it has found so far.
func jointChanges(ctx context.Context, log machinelog.Log, now, then uint64) (changed []jointChange, after uint64, err error) {
	after = max(now, then)
	for now != then && err == nil {
		later := &now
		if then > now {
			later = &then
		}
		next := min(now, then)
		reached := next
		branch := machinelog.Records(next, *later).Backward(true).DespiteHead()
		_, err = log.Walk(ctx, branch, func(e *machinelog.Entry) error {
			if e.Record == nil {
				return nil
			}
			seq, returns := returnsTo(e)
			stands := returns && next <= seq // The other state also lacks what e has taken back.
			if e.Record.Joint && e.Record.IsActivity() && !stands {
				changed = append(changed, jointChange{
					key: log.Key, pos: e.Pos, time: e.Record.Time, tx: e.Record.Transaction, undone: later == &now,
				})
			}
			if returns {
				next, reached = min(seq, e.Seq-1), e.Seq-1
				return engine.Stop
			}
			return nil
		})
		*later, after = next, min(after, reached)
	}
	return changed, after, err
}

// markCut marks the changes of the transaction that has made both move then and the next one.
func markCut(ctx context.Context, log machinelog.Log, then uint64, changed []jointChange) error {
	if then == 0 {
		return nil
	}
	var ids []uint64
	_, err := log.Walk(ctx, machinelog.Records(then-1, then+1).DespiteHead(), func(e *machinelog.Entry) error {
		if e.Record != nil && e.Record.Joint && e.Record.Transaction.ID != 0 && e.Record.IsActivity() {
			if _, returns := returnsTo(e); !returns {
				ids = append(ids, e.Record.Transaction.ID)
			}
		}
		return nil
	})
	if len(ids) == 2 && ids[0] == ids[1] {
		for i := range changed {
			changed[i].cut = changed[i].tx.ID == ids[0]
		}
	}
	return err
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

// agree reports whether all of the writes are known to count in the latest states of their machines
// if inEffect is set, and otherwise whether all are known not to count.
func (ls lineages) agree(ctx context.Context, db *core.DB, writes []side, inEffect bool) bool {
	for _, w := range writes {
		log, l := db.LogAt(w.key), ls[w.key]
		if l == nil {
			head, err := log.Head(ctx)
			l = &lineage{readTo: head.Seq, err: err}
			ls[w.key] = l
		}
		if l.has(ctx, log, w.seq) != inEffect || l.err != nil {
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
