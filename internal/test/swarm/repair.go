package swarm

import (
	"fmt"
	"io"
	"strings"

	"github.com/liap-tui/savepoint/internal/bridge"
)

// With the feature "live", the stock command repairs games through the admin socket.

const operator = "admin:kim"

// exitFailed is the exit status of a command that was understood, but has failed.
const exitFailed = 3

// repair runs a command on game n, which must turn game target into m, or fail if want is not nil.
// It reports whether the game was changed.
func (w *world) repair(n, target name, m *machine, want error, command string, args ...string) bool {
	mayRefuse := w.refusesRepair(target)
	if mayRefuse && command == "purge" { // The server would first have to give up its table.
		return false
	}
	w.log("the stock command runs %s %v %q: seq %d, error %v", command, n, args, m.seq(), want)
	rooms, ok := w.stores[n.Kind].(interface {
		replacing(id string) func()
		purging(id string) func()
	})
	if ok && command == "purge" {
		defer rooms.purging(target.ID)()
	} else if ok {
		defer rooms.replacing(target.ID)()
	}
	if want == nil {
		w.intend(target, m)
	}
	var stderr strings.Builder
	args = append([]string{command, w.path(), w.storedName(n.Kind) + "/" + n.ID}, args...)
	code := w.runTool(args, nil, io.Discard, &stderr)
	if mayRefuse && code == exitFailed && strings.Contains(stderr.String(), "set keep.Kind.Repaired") {
		w.log("  it is refused")
		w.commit(target, w.Model[target])
		w.checkLatest(target)
		return false
	}
	if (want == nil && code != 0) || (want != nil && code != exitFailed) {
		w.fail(fmt.Sprintf("live %s: want %s, got status %d", command, class(want), code), "%s", &stderr)
	}
	if want == nil {
		w.commit(target, m)
		w.use("live")
	}
	return want == nil
}

func (w *world) opRepair(n name) {
	w.flush() // The command finds only games that are stored.
	if w.Model[n] == nil {
		return
	}
	pick(w.rng, []func(name){w.liveSet, w.liveSetAndMaintain, w.liveSetAndMaintain, w.liveRecover, w.liveFork, w.liveRedact, w.liveErase, w.liveErase, w.livePurge})(n)
}

// refusesRepair reports whether a game of keep is in memory, where no repair would reach it.
// That depends on the garbage collector, so the model cannot predict it, and it may have ended by
// the time of the command. TestRepaired_CommandsNeedItForARoomInMemory requires the refusal.
func (w *world) refusesRepair(n name) bool {
	if !w.keeps(n) || w.on("repaired") {
		return false
	}
	check := bridge.Of(w.db).Patched(w.kindName(n.Kind)).CheckRepair
	return check(n.ID) != nil
}

func (w *world) liveSet(n name) {
	d := w.draft(n)
	d.actor = operator
	g := d.current()
	g.Core.Padding = fmt.Sprint("set", w.Tick, "-", w.rng.Int64())
	args := []string{"-yes", "-by", "kim", "padding=" + g.Core.Padding}
	if !w.keeps(n) {
		g.Core.Stage = w.rng.Int64N(3)
		args = append(args[:3], "Core.Padding="+g.Core.Padding, fmt.Sprint("Core.Stage=", g.Core.Stage))
	}
	want := d.missing()
	if want == nil {
		want = d.save(g)
	}
	var m *machine
	if want == nil {
		d.last().Repair = !w.keeps(n)
		m = d.finish("")
	}
	w.repair(n, n, m, want, "set", args...)
}

// liveSetAndMaintain follows a repair with operations that must find its copy of the state.
func (w *world) liveSetAndMaintain(n name) {
	w.liveSet(n)
	next := []struct {
		feature string
		run     func(name)
	}{{"live", w.liveFork}, {"redact", w.opRedact}, {"rebuild", w.opRebuild}}
	for _, i := range w.rng.Perm(len(next)) {
		w.nextStep()
		w.flush()
		if w.on(next[i].feature) && w.Model[n] != nil {
			next[i].run(n)
		}
	}
}

func (w *world) liveRecover(n name) {
	seq := w.randomSeq(n)
	want := w.reachForRecovery(n, seq)
	var m *machine
	if want == nil {
		d := w.draft(n)
		d.actor = operator
		d.upgradeVersion()
		d.restore(seq)
		m = d.finish("")
	}
	w.repair(n, n, m, want, "recover", "-yes", "-take-back", "-by", "kim", "-to", fmt.Sprint(seq))
}

func (w *world) liveFork(n name) {
	seq, to, m, want := w.planFork(n, operator)
	w.repair(n, to, m, want, "fork", to.ID, "-by", "kim", "-at", fmt.Sprint(seq))
}

// liveRedact removes the actor from the latest record.
func (w *world) liveRedact(n name) { w.liveRedactActor(n, w.Model[n].seq()) }

// liveRedactActor removes the actor from record seq, and reports whether it has done so.
func (w *world) liveRedactActor(n name, seq uint64) bool {
	old := w.Model[n]
	if w.keeps(n) || !w.predictsRedaction(n) || seq <= old.Base || old.BaseUnknown {
		return false
	}
	// Only opRedact predicts what happens to keys and marks.
	if r := old.record(seq); r.storedKey() != "" || r.Actor == "" || r.Name == "_marked" {
		return false
	}
	red := &redaction{seqs: []uint64{seq}, result: old.clone()}
	red.result.record(seq).Actor = ""
	m, want := w.afterRedaction(n, red)
	w.redacted = append(w.redacted, n)
	w.tell(note{Redacted: &n})
	if want == errObstacle && !w.meetsObstacle(n, red) { // Only opRedact accepts both outcomes.
		return false
	}
	w.forgetWarnings()
	args := []string{fmt.Sprint(seq), "-actor", "-yes"}
	if w.mayLeaveDoubt(old) { // No rule derives a value from the actor.
		args = append(args, "-as-played")
	}
	if !w.repair(n, n, m, want, "redact", args...) {
		return false
	}
	w.checkArchiveWarning(n, old)
	return true
}

func (w *world) livePurge(n name) {
	old := w.Model[n]
	w.Purged = append(w.Purged, n)
	if w.repair(n, n, nil, nil, "purge", "-yes") {
		w.expectPurgeReport(n, old)
	}
}
