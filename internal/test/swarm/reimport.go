package swarm

import (
	"context"
	"fmt"
	"strings"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project/leaderboard"
)

// checkImportedWins purges some races that a leaderboard has counted, and imports them again. Each
// must count once, whether or not the leaderboard has run in between.
func (w *world) checkImportedWins() {
	if !w.on("reimport") {
		return
	}
	k := raceKind(ran{})
	// With the same events, it would look like the kind of checkContradicted under a new name.
	k.Name, k.Events = "sprint", sp.Events[race]{"signed": entered{}}
	k.Unrecorded, k.Recorded = !w.Recorded, w.Recorded
	names := &leaderboard.Names{Scores: "sprint_score", Markers: "sprint_marker", Projection: "sprint_board"}
	wins := 0
	// serve calls before, and runs the leaderboard until it has noticed the purges, and counted
	// one more win.
	serve := func(before func(*sp.Store[race])) {
		s := w.connectRaces(k)
		board, err := leaderboard.New(s, func(r *race) leaderboard.Player { return leaderboard.Player{ID: r.Runner} }, names)
		w.must("leaderboard.New", err)
		before(s)
		running, stop := context.WithCancel(ctx)
		defer stop()
		w.observers.running.Go(func() { _ = board.Run(running) }) // If it fails, it never catches up.
		w.eventually("a leaderboard keeps the markers of purged sprints", func() error {
			if games, markers := w.countListed(k.Name, ""), w.countListed(names.Markers, "@"); markers > games {
				return fmt.Errorf("it has %d markers for %d games", markers, games)
			}
			return nil
		})
		wins++
		last, err := s.Append(ctx, fmt.Sprint(wins), entered{"ann"})
		w.must("Append", err)
		w.eventually("a leaderboard does not catch up with the sprints", func() error {
			pos, err := w.db.FeedPos(ctx, names.Projection)
			if err == nil && pos < last.Pos {
				err = fmt.Errorf("it has read up to position %d of %d", pos, last.Pos)
			}
			return err
		})
		best, err := board.Top(ctx, 1, "")
		w.must("Board.Top", err)
		w.same("the number of winners of sprints", best, 1, len(best))
		w.same("the wins in sprints", best, wins, best[0].Wins)
		stop()
		w.stopObservers()
		w.disconnect()
	}

	serve(func(s *sp.Store[race]) {
		for range w.rng.IntN(4) {
			wins++
			_, err := s.Append(ctx, fmt.Sprint(wins), entered{"ann"})
			w.must("Append", err)
		}
	})
	exported, purged := w.raceCommand(k, nil, "export", "-kind", k.Name), 1+w.rng.IntN(wins)
	purge := func(s *sp.Store[race]) {
		w.log("%d of %d sprints are purged", purged, wins)
		for i := range purged {
			w.must("Purge", s.Purge(ctx, fmt.Sprint(1+i)))
		}
	}
	if w.chance(3) {
		purge(w.connectRaces(k))
		w.disconnect()
	} else {
		serve(purge)
	}
	w.log("the sprints are imported")
	w.raceCommand(k, exported, "import")
	serve(func(*sp.Store[race]) { w.same("the sprints after an import", "", wins, w.countListed(k.Name, "")) })
	w.use("reimport")
}

// countListed returns how many machines of a kind have an ID that contains part.
func (w *world) countListed(kind, part string) (n int) {
	for h, err := range w.db.List(ctx, kind, sp.ListOptions{}) {
		w.must("List", err)
		if strings.Contains(h.ID, part) {
			n++
		}
	}
	return n
}
