package swarm

import (
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
)

// A transaction is a DB.Update.
type transaction struct {
	games     []name
	callbacks []*callback // one for each game
	options   writeOptions
}

func (t *transaction) String() string {
	s := "DB.Update"
	for i, n := range t.games {
		s += fmt.Sprintf(" %v %v", n, t.callbacks[i].steps)
	}
	return s + t.options.String()
}

func (w *world) newTransaction(games []name, steps func(name) []step) *transaction {
	t := &transaction{options: w.randomOptions(games[0])}
	t.options.ifSeq = nil // DB.Update does not support it
	for _, n := range games {
		if !slices.Contains(t.games, n) {
			cb := &callback{steps: steps(n)}
			if w.keeps(n) {
				cb.steps = nil
			}
			t.games, t.callbacks = append(t.games, n), append(t.callbacks, cb)
		}
	}
	return t
}

func (t *transaction) run(db *sp.DB, stores []store) error {
	return db.Update(ctx, func(tx *sp.Tx) error {
		for i, n := range t.games {
			if err := stores[n.Kind].in(tx, n.ID, t.callbacks[i]); err != nil {
				return err
			}
		}
		return nil
	}, append(t.options.list(), sp.TakeBack())...)
}

// predictTransaction returns a draft for each game that the transaction changes.
func (w *world) predictTransaction(t *transaction) (drafts []*draft, err error) {
	for i, n := range t.games {
		p := w.predict(&write{game: n, options: t.options, plan: func(d *draft) error {
			return d.steps(t.callbacks[i].steps)
		}})
		if p.atEnd { // The error of a later game comes first.
			err = p.err
		} else if p.err != nil || p.repeated {
			return nil, p.err
		}
		if p.draft != nil {
			drafts = append(drafts, p.draft)
		}
	}
	if err != nil {
		return nil, err
	}
	var sides []name
	for _, d := range drafts {
		sides = append(sides, d.name)
	}
	for _, d := range drafts {
		for added, i := d.added(), 0; i < len(added); i++ {
			added[i].Joint = len(drafts) > 1 && !added[i].maintenance()
			added[i].Sides = sides
		}
	}
	return drafts, nil
}

func (w *world) opAcross(n name) {
	w.catchUp()
	games := []name{n, w.randomGame(), w.randomGame()}[:2+w.rng.IntN(2)]
	if w.sometimes("clockback", 2) {
		w.acrossBehind(games)
		return
	}
	w.transact(w.newTransaction(games, w.randomSteps))
}

// acrossBehind makes a transaction and then a move, both while the database's clock is behind a
// record of the transaction's last game. All of them must get the time of that record.
func (w *world) acrossBehind(games []name) {
	add := move{Name: "add", N: 1}
	w.write(w.newAppend(games[len(games)-1], add, true))
	w.awaitBackground()
	t := w.newTransaction(games, func(name) []step { return []step{{what: "move", move: add}} })
	drafts, _ := w.predictTransaction(t)
	if len(drafts) < 2 {
		return
	}
	if last := drafts[len(drafts)-1]; last.stored == 0 || last.record(last.stored).Time != w.Clock {
		return
	}
	w.behind(func() { w.transact(t) })
	w.behind(func() { w.write(w.newAppend(drafts[0].name, add, true)) })
}

// checkWhole checks that AtTime finds a game's side of a transaction exactly from the transaction's
// time on, unless a wrong date was corrected after it. The model has the same time for all sides.
func (w *world) checkWhole(n name) {
	m := w.Model[n]
	var joint []uint64
	for seq := m.First + 1; seq <= m.seq(); seq++ {
		if r := m.record(seq); r.Joint && r.Time <= m.last().Time+maxHold {
			joint = append(joint, seq)
		}
	}
	if joint == nil {
		return
	}
	seq := joint[w.opSeed%uint64(len(joint))]
	at := m.record(seq).Time
	for _, t := range []int64{at - 1, at} {
		if found, _ := m.seqAtTime(t); (found >= seq) != (t == at) {
			w.fail("AtTime splits a transaction", "%v: record %d has the time %d, but the time %d selects record %d", n, seq, at, t, found)
		}
		w.checkTime(n, t)
	}
}

// transact makes a transaction in the model and in the database, and compares the results.
func (w *world) transact(t *transaction) {
	drafts, want := w.predictTransaction(t)
	w.log("%v: error %v", t, want)
	atomic := map[name]uint64{}
	for _, d := range drafts {
		atomic[d.name] = d.seq()
		w.intend(d.name, d.machine)
	}
	w.tell(note{Atomic: atomic})
	w.expect("DB.Update", want, t.run(w.db, w.stores))
	for _, d := range drafts {
		w.commit(d.name, d.machine)
		w.useWrite(d, t.options)
	}
	if len(drafts) > 1 {
		w.use("across")
	}
}
