package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/project"
)

func init() {
	addKind(scoreKind)
	addKind(markerKind)
	addFeature(func(ctx context.Context, s *site) error {
		board, err := newLeaderboard(s.games, finalPhase, (*Game).winner)
		if err != nil {
			return err
		}
		go board.run(ctx) // project.Run reports a failure in the log and in DB.Health.
		go board.pruneDaily(ctx)
		s.mux.HandleFunc("GET /leaderboard", func(w http.ResponseWriter, r *http.Request) {
			best, err := board.topAfter(r.Context(), r.FormValue("table"), 10, playerOf(r))
			respond(w, r, best, err)
		})
		return nil
	})
}

type (
	// A score is the total of one player, stored under the player's ID.
	score struct {
		Name   string
		Wins   int
		Erased bool
	}
	// A marker records whose score includes a game, as of the game's record Seq.
	marker struct {
		Seq    uint64
		Winner string
	}
	// A standing is what a browser sees of a score.
	standing struct {
		Name string
		Wins int
		You  bool
	}
)

var markerKind, scoreKind = resultKind[marker]("marker", nil), resultKind("score", scoreLabels)

// resultKind returns a kind without history. Its machines are always in a final phase, so that a
// release without the kind can take over, but they never expire.
func resultKind[S any](name string, labels func(*S) []string) savepoint.Kind[S] {
	return savepoint.Kind[S]{
		Name: name, Labels: labels, Strategy: savepoint.SnapshotOnly, Snapshot: savepoint.SnapshotPolicy{Keep: 1},
		Phase: func(*S) string { return "counted" }, Final: []string{"counted"}, FinalAsStored: true,
		Retention: savepoint.RetentionPolicy{PurgeAfter: -1},
	}
}

// scoreLabels returns each prefix of the padded number of wins, so that top can search by digit.
func scoreLabels(s *score) (labels []string) {
	for i := 1; i <= digits && s.Wins > 0; i++ {
		labels = append(labels, fmt.Sprintf("%0*d", digits, s.Wins)[:i])
	}
	return labels
}

const digits = 7 // of the highest score that is ranked correctly

// markerID includes the time of creation, because a purged game's ID can be used again.
func markerID(game savepoint.Head) string { return fmt.Sprint(game.ID, "@", game.Created.UnixMicro()) }

// A leaderboard counts the wins in games with the state S. It knows no game's rules.
//
// The games' kind must store events, and their IDs must be at least 17 bytes below the limit; see
// markerID. If you recover a reused ID to its earlier game, that game's win counts again.
type leaderboard[S any] struct {
	games   *savepoint.Store[S]
	final   string          // the phase in which a game can have a winner
	winner  func(*S) Player // returns the zero Player if there is none
	scores  *savepoint.Store[score]
	markers *savepoint.Store[marker]
}

func newLeaderboard[S any](games *savepoint.Store[S], final string, winner func(*S) Player) (*leaderboard[S], error) {
	scores, err1 := savepoint.Register(games.DB(), scoreKind)
	markers, err2 := savepoint.Register(games.DB(), markerKind)
	return &leaderboard[S]{games, final, winner, scores, markers}, errors.Join(err1, err2)
}

// run settles each game whose result may have changed, until ctx is done.
func (b *leaderboard[S]) run(ctx context.Context) error {
	handle := func(ctx context.Context, records []savepoint.AnyRecord) (err error) {
		for _, r := range records {
			if err == nil && (r.From == b.final || r.To == b.final) {
				err = b.settle(ctx, r.ID)
			}
		}
		return err
	}
	aside := func(r savepoint.AnyRecord, _ error) error {
		if r.ID == "" { // A purge, a restore or an import leaves the scores correct.
			return nil
		}
		err := b.settle(ctx, r.ID) // An archived game still has its state.
		if errors.Is(err, savepoint.ErrQuarantined) || errors.Is(err, savepoint.ErrProgram) {
			return nil // One broken game must not hold up the others. Run logs it.
		}
		return err
	}
	return project.Run(ctx, b.games.DB(), "leaderboard", handle, &project.Options{Kinds: []string{b.games.Kind()}, Aside: aside})
}

// settle brings the scores up to date with a game. It can be called at any time, and repeatedly.
func (b *leaderboard[S]) settle(ctx context.Context, id string) error {
	latest, err := b.games.Load(ctx, id)
	if err != nil && !errors.Is(err, savepoint.ErrDeleted) {
		return unlessGone(err)
	}
	// A deleted game keeps its result, and a new game under its ID continues the same log.
	var began, deleted uint64
	for r, err := range b.games.Events(ctx, id, savepoint.EventRange{To: latest.Seq}) {
		switch {
		case err != nil && r.Seq == 0: // Other errors concern a single record.
			return unlessGone(err)
		case r.Reason == "created", r.Reason == "saved" && r.Seq == deleted+1:
			began = r.Seq
		case r.Name == "_deleted":
			deleted = r.Seq
			if err := b.countDeleted(ctx, r, began); err != nil {
				return err
			}
		}
	}
	if errors.Is(err, savepoint.ErrDeleted) {
		return nil
	}
	return b.count(ctx, latest, began)
}

// countDeleted counts the game that r has deleted. After a changed rule, At may refuse its state.
func (b *leaderboard[S]) countDeleted(ctx context.Context, r savepoint.Record[S], began uint64) error {
	last, err := b.games.At(ctx, r.ID, savepoint.AtSeq(r.Seq-1))
	switch {
	case err == nil:
		return b.count(ctx, last, began)
	case !errors.Is(err, savepoint.ErrNoPoint):
		return unlessGone(err)
	case r.From == b.final:
		log.Print("the leaderboard cannot read the result of a deleted game: ", err)
		return nil
	}
	// The game was unfinished. Its head, which comes with ErrDeleted, is enough to revoke a win.
	for game, err := range b.games.DB().States(ctx, r.Kind, r.ID, savepoint.AtSeq(r.Seq)) {
		if !errors.Is(err, savepoint.ErrDeleted) {
			return unlessGone(err)
		}
		last.Head = game.Head
	}
	return b.count(ctx, last, began)
}

func unlessGone(err error) error {
	if errors.Is(err, savepoint.ErrNotFound) {
		return nil
	}
	return err
}

// count moves a game's win from the player in its marker to its winner, in one atomic write. began
// is the seq of the game's first record, or 0 if that is no longer in the log.
func (b *leaderboard[S]) count(ctx context.Context, game savepoint.State[S], began uint64) error {
	return b.games.DB().Update(ctx, func(tx *savepoint.Tx) error {
		m, err := b.markers.In(tx, markerID(game.Head))
		if err != nil || m.State().Seq >= game.Seq {
			return err
		}
		from, to := Player{ID: m.State().Winner}, Player{}
		if game.Phase == b.final { // Otherwise countDeleted may have passed only the head.
			to = b.winner(&game.Value)
		}
		if m.State().Seq < began { // That win was in an earlier game with this ID.
			from = Player{}
		}
		if from.ID != to.ID {
			err = errors.Join(b.add(tx, from, -1), b.add(tx, to, +1))
		}
		return errors.Join(err, m.Save(marker{game.Seq, to.ID}))
	})
}

func (b *leaderboard[S]) add(tx *savepoint.Tx, p Player, wins int) error {
	if p.ID == "" {
		return nil
	}
	m, err := b.scores.In(tx, p.ID)
	if err != nil || m.State().Erased {
		return err
	}
	return m.Save(score{Name: cmp.Or(p.Name, m.State().Name), Wins: m.State().Wins + wins})
}

// erase removes a player's name and wins, and keeps the player's games from adding them again.
func (b *leaderboard[S]) erase(ctx context.Context, player string) error {
	_, err := b.scores.Save(ctx, player, score{Erased: true})
	return err
}

// topAfter is like top, but includes the finished game id even if run has not seen it yet. The ID
// may come from a visitor: only a game that is still to be counted causes a write.
func (b *leaderboard[S]) topAfter(ctx context.Context, id string, n int, viewer string) ([]standing, error) {
	game, err := b.games.Load(ctx, id)
	if err == nil && game.Phase == b.final {
		if m, _ := b.markers.Load(ctx, markerID(game.Head)); m.Value.Seq < game.Seq {
			err = b.settle(ctx, id)
		}
	}
	if unlessGone(err) != nil && !errors.Is(err, savepoint.ErrBadID) {
		return nil, err
	}
	return b.top(ctx, n, viewer)
}

// top returns the n players with the most wins, best first. It loads no other player's score.
func (b *leaderboard[S]) top(ctx context.Context, n int, viewer string) ([]standing, error) {
	best := []standing{}
	for stack := []string{""}; len(stack) > 0 && len(best) < n; {
		prefix := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for h, err := range b.scores.List(ctx, savepoint.ListOptions{Label: prefix, Limit: n - len(best)}) {
			if err != nil {
				return nil, err
			}
			if len(prefix) < digits {
				for digit := range 10 {
					stack = append(stack, fmt.Sprint(prefix, digit))
				}
				break
			}
			s, err := b.scores.Load(ctx, h.ID)
			if unlessGone(err) != nil {
				return nil, err
			}
			if s.Value.Wins > 0 {
				best = append(best, standing{s.Value.Name, s.Value.Wins, h.ID == viewer})
			}
		}
	}
	return best, nil
}

func (b *leaderboard[S]) pruneDaily(ctx context.Context) {
	for daily := time.Tick(24 * time.Hour); ctx.Err() == nil; {
		if err := b.prune(ctx); err != nil && ctx.Err() == nil {
			log.Print("removing the markers of purged games: ", err)
		}
		select {
		case <-daily:
		case <-ctx.Done():
		}
	}
}

// prune removes the markers of purged games. A deleted game needs its marker, because it can be
// recovered. The markers are listed first, so that a new game is not mistaken for a purged one.
func (b *leaderboard[S]) prune(ctx context.Context) error {
	unused := map[string]bool{}
	for h, err := range b.markers.List(ctx, savepoint.ListOptions{}) {
		if err != nil {
			return err
		}
		unused[h.ID] = true
	}
	for h, err := range b.games.List(ctx, savepoint.ListOptions{Deleted: true}) {
		if err != nil {
			return err
		}
		delete(unused, markerID(h))
	}
	// Moves wait during a purge, so let many purges share a commit.
	for ids := range slices.Chunk(slices.Collect(maps.Keys(unused)), 256) {
		var purges sync.WaitGroup
		errs := make([]error, len(ids))
		for i, id := range ids {
			purges.Go(func() { errs[i] = unlessGone(b.markers.Purge(ctx, id)) })
		}
		purges.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
