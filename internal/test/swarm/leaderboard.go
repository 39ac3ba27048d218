package swarm

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	sp "github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project/leaderboard"
)

// With the feature "leaderboard", a run ends by adding a leaderboard to each kind that can have one.
// It must count whatever history the other features have left. The games are then played on while
// it runs. The winner's ID is the game's core.Trail, and the name is its score, which depends on the
// rules.

// rankedOps are the operations that are repeated while the leaderboards run.
var rankedOps = []string{"append", "update", "save", "undo", "redo", "delete", "fork", "across", "recover"}

// A ranker is a store that can have a leaderboard.
type ranker interface {
	newBoard(*leaderboard.Names) (*leaderboard.Board, error)
}

func (t typedStore[S]) newBoard(names *leaderboard.Names) (*leaderboard.Board, error) {
	return leaderboard.New(t.Store, func(st *S) leaderboard.Player { return winnerOf(t.program.game(st)) }, names)
}

func winnerOf(g game) leaderboard.Player {
	if g.Core.Trail == 0 { // No move has been made.
		return leaderboard.Player{}
	}
	return leaderboard.Player{ID: fmt.Sprint(g.Core.Trail), Name: fmt.Sprint(g.Core.Trail, " ", g.Extra.Score)}
}

// A board is the leaderboard of one kind.
type board struct {
	*leaderboard.Board
	kind  int
	names leaderboard.Names
	// optional holds the games that were over before the leaderboard started, and that it may be
	// unable to read.
	optional map[life]bool
	before   model // the games when the leaderboard started
}

// A life identifies one of the games under an ID.
type life struct {
	name
	number int
}

// checkLeaderboards must be called at the end of a run, when the database is closed.
func (w *world) checkLeaderboards(ops []op) {
	if !w.on("leaderboard") {
		return
	}
	w.On = maps.Clone(w.On)
	delete(w.On, "project")    // The other projections would have to know the kinds of the leaderboards.
	delete(w.On, "background") // The model does not know when retention stops waiting for a leaderboard.
	featureSet(w.On).prune()
	// Few games reach the last stage, so most runs make every phase final.
	if sourceFor(w.Seed, "final phases").IntN(4) > 0 {
		w.On[allFinal] = true
	}
	// A new leaderboard may meet any loss in the history. auditBoard checks which wins that may cost.
	warnings := []string{"lost records", "set a record aside", "timeline was replaced", warnNewKind}
	if w.mayBeUnreadable() {
		warnings = append(warnings, "cannot count a game")
	}
	// The index keeps no marker for the first record of such a log. Only an archive can return it.
	forked := slices.ContainsFunc(w.Model.names(), func(n name) bool { return w.Model[n].First > 0 })
	if w.archives() && (w.Imported > 0 || forked || w.on("restrategy")) {
		warnings = append(warnings, warnPassed)
	}
	w.open(warnings...)
	running, stop := context.WithCancel(ctx)
	defer stop()
	boards := w.startBoards(running)
	w.awaitBoards(boards)

	// The model expects timers and the server of package keep to go on in the phases that have become final.
	stopped := w.On[allFinal] && (w.on("keep") || w.on("timers"))
	if len(boards) > 0 && !stopped {
		w.findUnarchived()
		for _, o := range ops[:len(ops)/2] {
			if slices.Contains(rankedOps, o.What) {
				o.Seed++ // The same seed would repeat the idempotency keys.
				w.do(o)
			}
		}
		w.flush()
		w.awaitBoards(boards)
	}
	stop()
	w.stopObservers()
	w.disconnect()
}

// mayBeUnreadable reports whether the release may be unable to read the past of a game.
func (w *world) mayBeUnreadable() bool { return w.on("command") || w.on("rollback") }

func (w *world) startBoards(running context.Context) (boards []*board) {
	for k, s := range w.stores {
		if w.keeps(name{Kind: k}) || w.Strategies[k] == sp.SnapshotOnly {
			continue
		}
		number := strconv.Itoa(k)
		b := &board{kind: k, optional: w.optionalLives(k), before: maps.Clone(w.Model)}
		b.names = leaderboard.Names{Scores: "score" + number, Markers: "marker" + number, Projection: "leaderboard" + number}
		var err error
		b.Board, err = s.(ranker).newBoard(&b.names)
		w.must("leaderboard.New", err)
		w.log("kind %d gets a leaderboard", k)
		w.observers.running.Go(func() {
			if err := b.Run(running); running.Err() == nil {
				w.notice("Board.Run ends with "+class(err), "%v", err)
			}
		})
		boards = append(boards, b)
	}
	return boards
}

// lastStates returns the seq of the last state of each life of the games of a kind.
func (w *world) lastStates(kind int) map[life]uint64 {
	last := map[life]uint64{}
	for n, m := range w.Model {
		current := life{name: n}
		for seq := m.First + 1; n.Kind == kind && seq <= m.seq(); seq++ {
			r := m.record(seq)
			if m.record(seq-1).Deleted && (r.Reason == "created" || r.Reason == "saved") {
				current.number++
			}
			if !r.Deleted {
				last[current] = seq
			}
		}
	}
	return last
}

// optionalLives returns the deleted games whose result may be lost: its records have been removed
// for good, or the release may be unable to read them.
func (w *world) optionalLives(kind int) map[life]bool {
	optional := map[life]bool{}
	for l, seq := range w.lastStates(kind) {
		m := w.Model[l.name]
		inBase := seq+1 >= m.Base // A deletion keeps the state.
		// It may pass over an archived log that begins with a fork or an import; see docs/CAVEATS.md.
		// The same holds for one that follows SnapshotOnly.
		inArchive := w.archives() && !m.FloorUnknown && m.Floor == 0 && m.Leftover == 0 && m.record(m.First+1).Tick > w.Imported
		unreadable := w.mayBeUnreadable() && (w.mayRefusePast(m) || m.hasNewer(w.Version, seq))
		optional[l] = seq < m.seq() && (unreadable || !(inBase || inArchive))
	}
	return optional
}

// deletedWithoutScore reports whether Down has dropped the score in record seq, the last state of a
// life, and the game was then deleted by an older release and compacted. The snapshot of the deletion
// has only what that release saw; see MigrateOptions.To.
func (m *machine) deletedWithoutScore(seq uint64) bool {
	r := m.record(seq)
	return r.Lossy && seq < m.MaxBase && m.record(seq+1).NamedBy < r.NamedBy
}

// findUnarchived reads the bases again, because a leaderboard may have called Unarchive.
func (w *world) findUnarchived() {
	for _, n := range w.Model.names() {
		if m := w.Model[n]; !w.snapshotOnly(n) {
			w.readBase(n, m.First, m.Base)
		}
	}
}

// awaitBoards waits until each leaderboard has read all records and matches the model.
func (w *world) awaitBoards(boards []*board) {
	for _, b := range boards {
		probe, err := w.stores[b.kind].(eventStore).save("probe", newGame())
		w.must("Save", err)
		w.eventually("a leaderboard does not catch up", func() error {
			pos, err := w.db.FeedPos(ctx, b.names.Projection)
			if err == nil && pos < probe.Pos {
				err = fmt.Errorf("it has read up to position %d of %d", pos, probe.Pos)
			}
			return err
		})
		w.eventually("a leaderboard is wrong", func() error { return w.auditBoard(b) })
	}
}

// passingScores returns the scores, by winner, of the final states that the leaderboard may have
// counted while the games were played on. A player keeps the name from a win that was taken back.
func (w *world) passingScores(b *board) map[string][]int64 {
	scores := map[string][]int64{}
	for n, m := range w.Model {
		for seq := max(b.before[n].seq(), m.First); n.Kind == b.kind && seq < m.seq(); seq++ {
			if r := m.record(seq); !r.Deleted && w.isFinal(r.State) {
				id := winnerOf(r.State).ID
				scores[id] = append(scores[id], r.State.Extra.Score)
			}
		}
	}
	return scores
}

// isFinal reports whether Kind.Final lists the phase of a game.
func (w *world) isFinal(g game) bool {
	return slices.Contains(w.final(), w.phase(w.Version, g.Core.Stage))
}

// auditBoard compares the scores with the finished games of the model.
func (w *world) auditBoard(b *board) error {
	least, most := map[string]int{}, map[string]int{}
	scores := w.passingScores(b)
	for l, seq := range w.lastStates(b.kind) {
		g := w.Model[l.name].record(seq).State
		id := winnerOf(g).ID
		if id == "" || !w.isFinal(g) {
			continue
		}
		scores[id] = append(scores[id], g.Extra.Score)
		if w.Model[l.name].deletedWithoutScore(seq) {
			scores[id] = append(scores[id], 0)
		}
		most[id]++
		if !b.optional[l] {
			least[id]++
		}
	}
	best, err := b.TopWithNames(ctx, len(most)+1, "", func(id string) (string, error) { return id, nil })
	w.must("Board.TopWithNames", err)
	for _, s := range best {
		id := s.Name
		if s.Wins < least[id] || s.Wins > most[id] {
			return fmt.Errorf("kind %d: %s has %d wins, want %d to %d", b.kind, id, s.Wins, least[id], most[id])
		}
		delete(least, id)
		w.use("leaderboard")
	}
	best, err = b.Top(ctx, len(most)+1, "")
	w.must("Board.Top", err)
	for _, s := range best {
		if s.Name == "" { // None of the player's wins can be read.
			continue
		}
		var id string
		var score int64
		_, err := fmt.Sscan(s.Name, &id, &score)
		w.must("parse a winner's name", err)
		if !slices.Contains(scores[id], score) && !slices.Contains(scores[id], unknown) {
			return fmt.Errorf("kind %d: %s has won with the score %d, want one of %v", b.kind, id, score, scores[id])
		}
	}
	if len(least) > 0 {
		return fmt.Errorf("kind %d: these wins are missing: %v", b.kind, least)
	}
	return nil
}
