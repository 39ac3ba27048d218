package swarm

import (
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	sp "github.com/liap-tui/savepoint"
)

// A burst is a set of calls that several goroutines make at the same time on one or two games:
// writes, reads and maintenance, while timers fire and retention may run in the background. It
// passes if the calls are linearizable: there must be an order of them, consistent with real time,
// in which the model predicts the result of every call and the final state of the games.
//
// Compaction is not part of that order, because it does not change a game's history. Instead, a
// call may report that records are gone if a compaction in the burst could have removed them, and
// the base of each log is checked at the end.
type burst struct {
	w       *world
	games   []name
	before  model
	threads [][]*call

	redacts  *name           // the game for which the burst contains a Redact
	migrates bool            // the burst contains a Migrate
	purges   map[name]bool   // the games for which it contains a Purge
	compacts map[name]uint64 // the highest seq up to which it may compact each game
	floor    map[name]uint64 // the lowest base that each game may have afterwards
}

// A call is one call of a burst.
type call struct {
	what    string
	feature string       // is exercised if the call succeeds
	run     func() error // runs concurrently, and stores any other result for the effects
	finish  func() error // optional; runs after all calls have returned

	// Each effect happens atomically at some point during the call. It changes w.Model and reports
	// whether the result of the call is the one that the model predicts there.
	effects []func() bool

	start, end int64 // in logical time
	err        error
}

func (w *world) opBurst(n name) {
	if w.on("across") {
		w.catchUp()
	}
	w.flush()
	b := &burst{
		w: w, games: []name{n}, before: maps.Clone(w.Model),
		purges: map[name]bool{}, compacts: map[name]uint64{}, floor: map[name]uint64{},
	}
	if other := w.randomGame(); w.chance(2) && other != n {
		b.games = append(b.games, other)
	}
	for range 1 + w.rng.IntN(3) {
		b.threads = append(b.threads, []*call{b.maintenance()})
	}
	for range 2 + w.rng.IntN(2) {
		var thread []*call
		for range 1 + w.rng.IntN(3) {
			thread = append(thread, b.player())
		}
		b.threads = append(b.threads, thread)
	}
	w.rng.Shuffle(len(b.threads), func(i, j int) {
		b.threads[i], b.threads[j] = b.threads[j], b.threads[i]
	})

	w.log("a burst on %v:", b.games)
	w.observers.bursts.Add(1)
	// The callback of package keep runs without a lock, so it may come after an undo has postponed
	// its timer; see keep.Store.RunTimers.
	overtaken := slices.ContainsFunc(b.games, w.keeps) && (w.on("undo") || w.on("recover") || w.on("rebuild"))
	if w.sometimes("timers", 2) && !overtaken {
		w.log("  the clock jumps ahead")
		w.moveClock(timerSpan)
	}
	calls := b.run()
	b.check(calls)
	w.observers.bursts.Add(1)
}

// run makes the calls and returns them in the order in which they started.
func (b *burst) run() []*call {
	w := b.w
	var clock atomic.Int64
	var threads sync.WaitGroup
	gate := make(chan struct{})
	for _, thread := range b.threads {
		threads.Go(func() {
			<-gate
			for _, c := range thread {
				runtime.Gosched()
				c.start = clock.Add(1)
				c.err = c.run()
				c.end = clock.Add(1)
			}
		})
	}
	w.whileRetaining(func() {
		close(gate)
		threads.Wait()
		w.must("Flush", w.db.Flush(ctx))
	})

	calls := slices.Concat(b.threads...)
	slices.SortFunc(calls, func(a, b *call) int { return int(a.start - b.start) })
	for i, c := range calls {
		if c.finish != nil && c.err == nil {
			c.err = c.finish()
		}
		w.log("  [%d,%d] %s: error %v", c.start, c.end, c.what, c.err)
		if i > 0 && c.start < calls[i-1].end {
			w.use("concurrent")
		}
		if c.err == nil && c.feature != "" {
			w.use(c.feature)
		}
	}
	return calls
}

// check finds the order of the calls, and brings the model to the state after them.
func (b *burst) check(calls []*call) {
	w := b.w
	seen := map[name]sighting{}
	for _, n := range b.games {
		seen[n] = w.sight(n)
		w.log("  %v ends with %v", n, seen[n])
	}
	if stuck, ok := w.linearize(calls, b.games, seen); !ok {
		if stuck == nil {
			w.fail("concurrent calls leave an impossible state", "%v", seen)
		}
		kind := fmt.Sprintf("a concurrent %s with %s", firstWord(stuck.what), class(stuck.err))
		w.fail("no order explains "+kind, "%s: error %v", stuck.what, stuck.err)
	}
	w.awaitTimers()
	for _, n := range b.games {
		if m := w.Model[n]; m != nil {
			w.publish(n, m)
			b.readBase(n)
		}
	}
	w.followRetention()
	w.awaitBackground()
	for _, n := range b.games {
		w.checkGame(n)
	}
}

// readBase checks where the log of a game starts after the burst.
func (b *burst) readBase(n name) {
	w, m := b.w, b.w.Model[n]
	if w.snapshotOnly(n) {
		return
	}
	low, high := max(m.Base, b.floor[n]), max(b.compacts[n], w.mayRetainTo(n))
	if b.purges[n] {
		low = m.Base
	}
	if b.redacts != nil && *b.redacts == n && w.archives() && b.mayCompact(n) > m.Base {
		low = m.First // A Redact brings back what was compacted before it.
		w.retention.maybeSpared[n] = true
	}
	w.readBase(n, low, high)
}

// mayCompact returns the highest seq up to which the burst may have removed records of a game.
func (b *burst) mayCompact(n name) uint64 {
	if b.w.on("background") {
		return math.MaxUint64
	}
	return b.compacts[n]
}

// player returns a random write or read.
func (b *burst) player() *call {
	w := b.w
	n, wait := pick(w.rng, b.games), !w.sometimes("go", 3)
	switch r := w.rng.IntN(12); {
	case r < 2:
		return b.load(n)
	case r < 5:
		return b.write(w.newUpdate(n, b.steps(n), wait))
	case r < 7 && w.on("across"):
		games := slices.Clone(b.games)
		if w.chance(2) {
			slices.Reverse(games) // two transactions may then wait for each other
		}
		return b.transaction(w.newTransaction(games, b.steps))
	case r == 7 && w.on("delete"):
		return b.write(w.newDelete(n))
	}
	return b.write(w.newAppend(n, w.randomMove(), wait))
}

// steps returns random steps whose results the model can predict afterwards. That excludes RevertTo
// to a seq, which depends on the snapshots that exist at the time, as does an undo of moves with
// other rules, or one that may be refused for its phase. It also excludes an undo concurrent with a
// Redact, which would have to list the undo's record before it exists.
func (b *burst) steps(n name) []step {
	m := b.before[n]
	lacksPhase := m != nil && slices.ContainsFunc(m.Records, func(r record) bool { return b.w.mayRefusePhase(&r) })
	noUndo := b.redacts != nil || b.w.mayRefusePast(m) || lacksPhase
	return slices.DeleteFunc(b.w.randomSteps(n), func(s step) bool {
		return s.what == "revert" || (noUndo && (s.what == "undo" || s.what == "redo"))
	})
}

// lostUndo reports whether a compaction may explain the error of a callback.
func (b *burst) lostUndo(n name, cb *callback, err error) bool {
	undoes := cb != nil && slices.ContainsFunc(cb.steps, func(s step) bool {
		return s.what == "undo" || s.what == "redo"
	})
	return undoes && b.mayCompact(n) > 0 && isAny(err, sp.ErrNoPoint, sp.ErrCompacted)
}

func (b *burst) write(wr *write) *call {
	w, n := b.w, wr.game
	wr.options = w.randomOptions(n)
	c := &call{what: wr.String()}
	var head sp.Head
	var ack *sp.Ack
	c.run = func() (err error) {
		if wr.call != nil {
			head, err = wr.call(wr.options.list()...)
		} else {
			ack = wr.goCall(wr.options.list()...)
		}
		return err
	}
	c.finish = func() (err error) {
		if ack != nil {
			head, err = ack.Wait(ctx)
		}
		c.what += fmt.Sprint(" = seq ", head.Seq)
		return err
	}
	c.effects = append(c.effects, func() bool {
		if b.lostUndo(n, wr.callback, c.err) {
			return true
		}
		want := w.predict(wr)
		if cb := wr.callback; cb != nil && cb.saw != nil && !cb.saw.equal(want.saw) {
			return false
		}
		if want.err != nil || c.err != nil {
			return sameError(want.err, c.err)
		}
		if want.draft != nil {
			w.Model[n] = want.draft.machine
		}
		return head.Seq == want.seq && head.Repeated == want.repeated
	})
	return c
}

func (b *burst) transaction(t *transaction) *call {
	w := b.w
	c := &call{what: t.String(), run: func() error { return t.run(w.db, w.stores) }}
	c.effects = append(c.effects, func() bool {
		for i, n := range t.games {
			if b.lostUndo(n, t.callbacks[i], c.err) {
				return true
			}
		}
		drafts, want := w.predictTransaction(t)
		for _, d := range drafts {
			if t.callbacks[slices.Index(t.games, d.name)].seq != d.lastOwn() {
				return false
			}
			w.Model[d.name] = d.machine
		}
		return sameError(want, c.err)
	})
	return c
}

func (b *burst) load(n name) *call {
	w := b.w
	c := &call{what: fmt.Sprint("Load ", n)}
	var st sp.State[game]
	c.run = func() (err error) {
		st, err = w.stores[n.Kind].load(n.ID)
		return err
	}
	c.finish = func() error {
		c.what += fmt.Sprint(" = seq ", st.Seq)
		return nil
	}
	c.effects = append(c.effects, func() bool {
		m := w.Model[n]
		return sameError(m.missing(), c.err) &&
			(c.err != nil || (st.Seq == m.seq() && st.Value.equal(m.last().State)))
	})
	return c
}
