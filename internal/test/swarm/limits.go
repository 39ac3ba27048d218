package swarm

import (
	"errors"
	"fmt"
	"slices"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// The documented limits of transactions.
const (
	maxLateRuns = 100  // after which DB.Update fails
	maxSearched = 1000 // transactions whose other sides a recovery looks for
)

// checkLimits takes transactions to their limits, on the database that a run has left. It needs
// games that the model does not describe, so it follows the checks of that, on the closed database.
func (w *world) checkLimits() {
	k := 0
	for k < len(w.Strategies) && (w.keeps(name{Kind: k}) || w.snapshotOnly(name{Kind: k})) {
		k++
	}
	if k == len(w.Strategies) || (!w.on("reruns") && !w.on("manytrades")) {
		return
	}
	o := w.options(anyWarning) // The clock jumps, and the model does not describe these games.
	o.RetainEvery = -1
	w.connect(ctx, w.path(), o)
	if w.on("reruns") {
		w.checkReruns(w.stores[k])
	}
	if w.on("manytrades") {
		w.checkManyTrades(w.stores[k], w.kindName(k))
	}
	if w.on("reruns") {
		w.checkManyKeys(w.stores[k].(eventStore))
	}
	w.disconnect()
}

// checkManyKeys gives a game more keys than it remembers in memory. Each must hold while its record
// does, also after the game is loaded again.
func (w *world) checkManyKeys(s eventStore) {
	keys := 256 + w.rng.IntN(400)
	w.log("a game uses %d keys", keys)
	add := move{Name: "add", N: 1}
	key := func(i int) sp.WriteOption { return sp.Key(fmt.Sprint("order", i)) }
	var last *sp.Ack
	for i := 1; i <= keys; i++ {
		w.ops.Add(1)
		last = s.goAppend("customer", add, key(i))
		if i < keys && !w.chance(50) {
			continue
		}
		w.must("Go", last.Err())
		if w.chance(2) {
			bridge.Of(w.db).EvictAll()
		}
		for range 10 {
			old := 1 + w.rng.IntN(i)
			head, err := s.append("customer", add, key(old))
			w.must("Append with an old key", err)
			w.same("Append with an old key", i, []any{true, uint64(old)}, []any{head.Repeated, head.Seq})
		}
	}
}

// addOne adds one piece of gold to a game in a transaction.
func addOne(tx *sp.Tx, s store, id string) error {
	return s.in(tx, id, &callback{steps: []step{{what: "move", move: move{Name: "add", N: 1}}}})
}

// checkReruns makes transactions whose callback writes first, and then adds a game with a later
// record. Each run meets another such game, until there are none left.
func (w *world) checkReruns(s store) {
	start := w.now.Load()
	busy := func(i int) string { return fmt.Sprint("busy", i) }
	for i := range maxLateRuns {
		w.now.Add(1)
		_, err := s.(eventStore).append(busy(i), move{Name: "add"})
		w.must("Append", err)
	}
	w.now.Store(start)
	transact := func(games int) (runs int, err error) {
		w.log("a transaction meets %d busy games, one in each run", games)
		err = w.db.Update(ctx, func(tx *sp.Tx) error {
			runs++
			if err := addOne(tx, s, "late"); err != nil {
				return err
			}
			return addOne(tx, s, busy(min(runs, games)-1))
		})
		return runs, err
	}

	runs, err := transact(maxLateRuns)
	w.expect("DB.Update that is late in every run", sp.ErrBusy, err)
	w.same("DB.Update: runs", "", maxLateRuns, runs)
	_, err = s.load("late")
	w.expect("Load after a transaction that has failed", sp.ErrNotFound, err)

	games := pick(w.rng, []int{1, 2 + w.rng.IntN(maxLateRuns-2), maxLateRuns - 1})
	runs, err = transact(games)
	w.must("DB.Update that is late in some runs", err)
	w.same("DB.Update: runs", "", games+1, runs)
	for id, seq := range map[string]uint64{"late": 1, busy(games - 1): 2} {
		st, err := s.load(id)
		w.must("Load", err)
		w.same("DB.Update: seq and time after its last run", id, []any{seq, start + int64(games)}, []any{st.Seq, st.Updated.UnixMicro()})
	}
	w.now.Store(start + maxLateRuns)
	w.use("reruns")
}

// checkManyTrades recovers a game to before about maxSearched transactions, and takes that back.
func (w *world) checkManyTrades(s store, kind string) {
	_, err := s.(eventStore).append("trader", move{Name: "add"})
	w.must("Append", err)
	trades := maxSearched - 1 + w.rng.IntN(4)
	w.log("a game makes %d transactions", trades)
	for i := range trades {
		w.ops.Add(1)
		w.now.Add(int64(w.rng.IntN(2))) // The sides are found even if the clock stands still.
		partner := "regular"
		if i == 0 {
			partner = "earliest"
		}
		w.must("DB.Update", w.db.Update(ctx, func(tx *sp.Tx) error {
			return errors.Join(addOne(tx, s, "trader"), addOne(tx, s, partner))
		}))
	}
	recoverTo := func(seq int) (joint int, others []string) {
		w.now.Add(1)
		rep, err := recoverOneSide(s, "trader", sp.RecoverOptions{To: sp.AtSeq(uint64(seq))})
		w.must("Recover", err)
		return rep.Joint, rep.Others
	}

	// Every transaction counts, but only the latest ones are searched.
	want := []string{kind + "/earliest", kind + "/regular"}
	if trades > maxSearched {
		want = slices.Delete(want, 0, 1)
	}
	joint, others := recoverTo(1)
	w.same("Recover: many transactions", trades, []any{trades, want}, []any{joint, others})

	// However many they are, all turn out to be whole again.
	joint, _ = recoverTo(1 + trades)
	w.same("Recover: many reinstated transactions", trades, 0, joint)
	w.use("manytrades")
}
