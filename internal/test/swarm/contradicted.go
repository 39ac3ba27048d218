package swarm

import (
	"fmt"

	sp "github.com/liap-tui/savepoint"
)

// checkContradicted changes a rule under unrecorded races, and checks that:
//
//  1. A race whose replay differs from what was played refuses loads and moves. The others load.
//  2. Nothing is lost: the old rule gives the old states again.
//  3. One command accepts all replays, and that outlasts a restart.
func (w *world) checkContradicted() {
	if !w.on("contradicted") || dropsDigests() { // Without a digest, nothing contradicts a replay.
		return
	}
	old, changed := raceKind(ran{}), raceKind(leapt{})
	meters := make([]int, 2+w.rng.IntN(5))
	w.log("%d races are played, and their rule changes", len(meters))
	s := w.connectRaces(old)
	for i := range meters {
		for range 1 + w.rng.IntN(3) {
			steps := w.rng.IntN(3) // The rules agree on 0.
			meters[i] += steps
			_, err := s.Append(ctx, fmt.Sprint(i), ran{steps})
			w.must("Append", err)
		}
	}
	w.disconnect()
	loadAll := func(k sp.Kind[race], factor int) {
		s := w.connectRaces(k)
		for i, played := range meters {
			st, err := s.Load(ctx, fmt.Sprint(i))
			w.must("Load of a race", err)
			w.same("a race", i, factor*played, st.Value.Meters)
		}
		w.disconnect()
	}

	s = w.connectRaces(changed)
	for i, played := range meters {
		var want error
		if played > 0 {
			want = sp.ErrProgram
			w.use("contradicted")
		}
		_, err := s.Load(ctx, fmt.Sprint(i))
		w.expect("Load after a changed rule", want, err)
		_, err = s.Append(ctx, fmt.Sprint(i), leapt{})
		w.expect("Append after a changed rule", want, err)
	}
	w.disconnect()
	if w.chance(2) {
		w.log("the old rule returns for a while")
		loadAll(old, 1)
	}

	// The command fails for kinds whose types it lacks.
	lacksTypes := w.on("leaderboard") || (w.Arenas > 0 && !w.has("newkind"))
	if w.on("memory") || lacksTypes || w.chance(2) {
		w.log("RecoverAll accepts the replays")
		w.connectRaces(changed)
		_, err := w.db.RecoverAll(ctx, sp.RecoverAllOptions{Kinds: []string{changed.Name}, AcceptReplays: true})
		w.must("RecoverAll", err)
		w.disconnect()
	} else {
		w.log("a command accepts the replays")
		w.raceCommand(changed, nil, "recover", "-accept-replays", "-yes")
	}
	loadAll(changed, 2)
}
