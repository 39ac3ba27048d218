package swarm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	sp "github.com/liap-tui/savepoint"
)

// To test crashes, a child process takes over the database, performs some operations, and kills
// itself in the middle of one. Before each call it records the states in which a game may be found,
// and after the call which one is durable. The parent then checks that:
//
//  1. Each game is in a state that the child announced, and has every acknowledged write.
//  2. A DB.Update is stored for all of its games or for none.

// childVariable is the environment variable that holds the path of a child's assignment.
const childVariable = "SAVEPOINT_SWARM_CHILD"

// An assignment is what a child process has to do.
type assignment struct {
	World    handover
	Patience time.Duration
	Ops      []op
	Fatal    int           // the operation that starts the countdown; if negative, Open does
	Delay    time.Duration // the length of the countdown
	LoseDisk bool          // instead of a countdown, the process dies once the backup has caught up
}

// A note is one line that a child process writes for its parent.
type note struct {
	Trace      string          `json:",omitempty"`
	Used       string          `json:",omitempty"`
	Clock      int64           `json:",omitempty"`
	Keys       int             `json:",omitempty"`
	Maybe      *name           `json:",omitempty"` // the game may be Machine from now on
	Durable    *name           `json:",omitempty"` // the game is Machine on disk
	Resolved   *name           `json:",omitempty"` // the Ack of the game's record Seq has resolved
	Seq        uint64          `json:",omitempty"`
	Machine    *machine        `json:",omitempty"`
	Later      []*machine      `json:",omitempty"` // with Durable, the states to which a timer may have led since
	Atomic     map[name]uint64 `json:",omitempty"` // all of the games reach these seqs, or none does
	Redacted   *name           `json:",omitempty"`
	Roll       string          `json:",omitempty"` // an entry of handover.Dice, with Die
	Die        int64           `json:",omitempty"`
	Book       string          `json:",omitempty"` // the name of the book that Posting changes
	Posting    *posting        `json:",omitempty"`
	Failure    *failure        `json:",omitempty"`
	HandedBack *bool           `json:",omitempty"` // the command rollback has succeeded, or is being abandoned
	LagEnds    bool            `json:",omitempty"` // the projections are no longer held
	Killed     bool            `json:",omitempty"`
}

// tell writes a note if this is a child process.
func (w *world) tell(n note) {
	if w.notes == nil {
		return
	}
	if err := json.NewEncoder(w.notes).Encode(n); err != nil {
		panic(err)
	}
}

// runChild is the main function of a child process. It does not return.
func runChild(path string, e *Engine) {
	var a assignment
	b, err := os.ReadFile(path)
	if err = errors.Join(err, json.Unmarshal(b, &a)); err != nil {
		panic(err)
	}
	w := newWorld(environment{engine: e, waitLimit: a.Patience}, a.World)
	w.Location.Doomed = true
	if w.notes, err = os.Create(path + ".notes"); err != nil {
		panic(err)
	}
	die := func() {
		w.tell(note{Killed: true})
		self, err := os.FindProcess(os.Getpid())
		if err == nil {
			err = self.Kill()
		}
		if err != nil {
			panic(err)
		}
	}
	if !a.LoseDisk {
		w.die = die
	}
	failure := catch(func() {
		if a.Fatal < 0 && !a.LoseDisk {
			time.AfterFunc(10*a.Delay, die)
		}
		w.open()
		for i, o := range a.Ops {
			if i == a.Fatal && !a.LoseDisk {
				time.AfterFunc(a.Delay, die)
			}
			w.do(o)
		}
		if a.LoseDisk {
			w.awaitBackup()
		}
	})
	w.tell(note{Failure: failure})
	die()
	time.Sleep(time.Hour) // until the signal arrives
}

// kill hands the first few of ops to a child process, and continues with what that leaves behind.
// It returns how many operations it has consumed.
func (w *world) kill(seed uint64, ops []op) int {
	if !w.on("kill") {
		return 0
	}
	w.rng = rand.New(rand.NewPCG(seed, 2))
	w.opSeed = seed
	ops = ops[:min(len(ops), 4+w.rng.IntN(20))]
	if i := slices.IndexFunc(ops, func(o op) bool { return !o.operation().inChild }); i >= 0 {
		ops = ops[:i]
	}
	consumed := len(ops)
	if at, seed := w.rng.IntN(len(ops)+1), w.rng.Uint64(); w.Updated {
		ops = slices.Insert(slices.Clone(ops), at, op{"handback", name{ID: ids[0]}, seed})
	}
	w.close()
	markers := w.pruneMarkers()
	loseDisk, tick := w.sometimes("losedisk", 3), w.Tick
	possible, atomic, handedBack := w.readNotes(w.spawn(assignment{
		World: w.handover, Patience: w.env.waitLimit, Ops: ops, LoseDisk: loseDisk,
		Fatal: len(ops) - 1 - w.rng.IntN(4), Delay: time.Duration(w.rng.IntN(1500)) * time.Microsecond,
	}))
	w.log("kill -9")
	w.use("kill")
	w.KilledAt = w.Tick
	w.opSeed++ // The next process need not be like the child.
	w.switchRecording()
	w.prepareDir()
	w.expirePruneMarkers(markers)
	if loseDisk {
		w.loseDiskAfterKill()
	}

	games := slices.SortedFunc(maps.Keys(possible), name.compare)
	purging := slices.DeleteFunc(slices.Clone(games), func(n name) bool {
		states := possible[n]
		return len(states) == 1 || states[len(states)-1] != nil
	})
	warnings := []string{warnUnclean}
	unclean := w.Tick > tick && w.env.engine == nil && !loseDisk // Otherwise the child may not have opened this file.
	if len(purging) > 0 && w.on("erasable") {
		warnings = append(warnings, warnErased) // the key is deleted before the game is
	} else if w.sometimes("salvage", 3) && !loseDisk {
		w.salvage()
		unclean = false
	}
	w.moveClock(1)
	handedBack = w.sometimes("takeover", 1) && handedBack && !w.chance(4)
	if !handedBack && w.mayUpdateAfterKill(possible) && !w.chance(4) {
		w.use("hotfix")
		w.switchTo(release{Version: w.Version, Updated: true, Previous: w.Version})
	}
	restoring := false
	for n, states := range possible {
		for i, m := range states {
			restoring = restoring || (m != nil && m.TakenBack)
			states[i] = w.asRead(w.reinstated(n, m)) // Register cancels a Restore.
			if w.mayLackSnapshot(states[i]) {
				warnings = append(warnings, warnNoSnapshot)
			}
		}
	}
	byRegister := restoring && !w.on("shared") // Other servers might need the rollback.
	if byRegister {
		warnings = append(warnings, warnCanceled)
	}
	w.connect(ctx, w.path(), w.options(warnings...))
	if unclean {
		w.expectWarning(warnUnclean, true)
	}
	w.allowRepeats()
	for _, n := range purging { // a caller that gets no response retries
		if err := w.stores[n.Kind].Purge(ctx, n.ID); !errors.Is(err, sp.ErrNotFound) {
			w.must("Purge after a kill", err)
		}
	}
	if restoring && !byRegister {
		w.cancelRestore(possible)
	}
	for _, n := range games {
		w.recognize(n, possible[n])
		if m := w.Model[n]; byRegister && m != nil && m.last().Reinstated && m.last().Time == w.Clock {
			w.expectWarning(warnCanceled, true)
		}
		if m := w.Model[n]; m != nil && w.on("background") && !m.BaseUnknown && !w.snapshotOnly(n) {
			w.readBase(n, m.Base, w.policyLimit(m)) // The child may have died during a pass.
		}
	}
	reached := 0
	for n, seq := range atomic {
		if w.Model[n].seq() >= seq {
			reached++
		}
	}
	if reached > 0 && reached < len(atomic) {
		w.fail("a kill tears a DB.Update", "%v", atomic)
	}
	w.start()
	w.maybeCheckAll()
	if handedBack {
		w.takeOverAfterKill()
	}
	if byRegister {
		// Unless the kind is written to or migrated, Close repeats the Restore that Register has
		// canceled, and the next Register cancels it again. The model has no records for that, so
		// it ends the rollback. TestRestart_ToolLeavesTheRollback checks both of those steps.
		w.opMigrate(name{})
	}
	if w.sometimes("newrule", 2) && !w.Updated { // Close must store the games of the killed process.
		w.deployUpdate(w.randomGame())
	}
	return consumed
}

// cancelRestore cancels a Restore with Migrate, and adds the upgrades of that call to the possible
// states.
func (w *world) cancelRestore(possible map[name][]*machine) {
	w.log("Migrate cancels the rollback")
	for n, states := range possible {
		for i, m := range states {
			d := w.draftOn(n, m)
			if d.migrateUp(); d.seq() > d.stored {
				states[i] = d.finish("")
			}
		}
	}
	for _, s := range w.stores {
		w.must("cancel a rollback", migrateStore(s, sp.MigrateOptions{}))
	}
}

// spawn runs a child process and returns its notes.
func (w *world) spawn(a assignment) []byte {
	path := w.file("assignment")
	b, err := json.Marshal(a)
	w.must("write the assignment", errors.Join(err, os.WriteFile(path, b, 0o600)))
	limited, cancel := context.WithTimeout(ctx, 3*w.env.waitLimit)
	defer cancel()
	out, err := w.env.runAgain(limited, childVariable+"="+path)
	notes, _ := os.ReadFile(path + ".notes") // a missing file fails the next check
	if len(out) > 0 || !bytes.Contains(notes, []byte(`{"Killed":true}`)) {
		w.fail("the child process hangs or crashes", "%v\n%s", err, out)
	}
	return notes
}

// readNotes returns the states in which each game may be, oldest first, the seqs of a DB.Update
// that was in progress, and whether a rollback of the command was pending.
func (w *world) readNotes(notes []byte) (possible map[name][]*machine, atomic map[name]uint64, handedBack bool) {
	possible = map[name][]*machine{}
	for n, m := range w.Model {
		possible[n] = []*machine{m}
	}
	for line := range bytes.Lines(notes) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break // the kill has cut it off
		}
		var n note
		w.must("read the notes", json.Unmarshal(line, &n))
		switch {
		case n.Failure != nil:
			panic(*n.Failure)
		case n.Trace != "":
			w.log("child: %s", n.Trace)
		case n.Used != "":
			w.use(n.Used)
		case n.Clock != 0:
			w.Clock, w.Times[n.Clock], atomic = n.Clock, true, nil
			w.Tick++
			w.ops.Add(1)
		case n.LagEnds:
			w.HeldAt = 0
		case n.HandedBack != nil:
			handedBack = *n.HandedBack
		case n.Keys != 0:
			w.Keys = n.Keys
		case n.Roll != "":
			w.Dice[n.Roll] = n.Die
		case n.Posting != nil:
			w.post(n.Book, *n.Posting)
		case n.Atomic != nil:
			atomic = n.Atomic
		case n.Redacted != nil:
			w.redacted = append(w.redacted, *n.Redacted)
		case n.Durable != nil:
			possible[*n.Durable] = append([]*machine{n.Machine}, n.Later...)
		case n.Resolved != nil:
			states := possible[*n.Resolved]
			first := slices.IndexFunc(states, func(m *machine) bool { return m.seq() >= n.Seq })
			possible[*n.Resolved] = states[first:]
		case n.Maybe != nil:
			if possible[*n.Maybe] == nil {
				possible[*n.Maybe] = []*machine{nil}
			}
			possible[*n.Maybe] = append(possible[*n.Maybe], n.Machine)
			if n.Machine == nil {
				w.Purged = append(w.Purged, *n.Maybe)
			}
		}
	}
	return possible, atomic, handedBack
}

// recognize finds out in which of the possible states a kill has left a game.
func (w *world) recognize(n name, possible []*machine) {
	seen := w.sight(n)
	var seqs []uint64
	for _, m := range possible {
		seqs = append(seqs, m.seq())
	}
	if len(possible) > 1 {
		w.log("  %v is at %d, and could be at %v", n, seen.seq, seqs)
	}
	for _, m := range slices.Backward(possible) {
		if !seen.shows(m) {
			continue
		}
		if m != nil && m.Leftover > 0 {
			m = m.withBaseUnknown()
		}
		w.Model.set(n, m)
		return
	}
	w.fail("a kill leaves a game in an impossible state", "%v has %v, want %v", n, seen, seqs)
}
