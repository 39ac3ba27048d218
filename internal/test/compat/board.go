package compat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/project/leaderboard"
)

// These are the default leaderboard.Names, under which the leaderboard of the bouts is stored.
const (
	scoreKind  = "score"
	markerKind = "marker"
	boardName  = "leaderboard"
)

// Uncounted is the ID of a bout that ended after the leaderboard had stopped.
const Uncounted = "uncounted"

// CountBouts continues the leaderboard of PlayBouts. It must add the win of Uncounted, and no other.
func (g *Games) CountBouts(ctx context.Context) error {
	if err := g.runBoard(ctx); err != nil {
		return err
	}
	return g.checkTop(ctx, 3)
}

// runBoard runs the leaderboard until it has read all records of the bouts, and has the note of a
// sweep.
func (g *Games) runBoard(ctx context.Context) error {
	page, err := g.DB.Query(ctx, savepoint.Query{Kind: boutKind.Name, Newest: true, Limit: 1})
	if err != nil {
		return err
	}
	running, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- g.Board.Run(running) }()
	for {
		pos, err := g.DB.FeedPos(ctx, boardName)
		note, err2 := bridge.Of(g.DB).Engine().Note(ctx, record.NoteLeaderboard+boardName)
		if err := errors.Join(err, err2); err != nil || (pos >= page.Records[0].Pos && note != nil) {
			stop()
			<-ended
			return err
		}
		select {
		case err := <-ended:
			return fmt.Errorf("the leaderboard has stopped at position %d: %w", pos, err)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// checkTop checks the standings, given the wins of the leader. The erased player is not among them.
func (g *Games) checkTop(ctx context.Context, wins int) error {
	want := []leaderboard.Standing{{Name: "ann", Wins: wins}, {Name: "bob", Wins: 1, You: true}}
	got, err := g.Board.Top(ctx, 10, "player bob")
	if err == nil && !slices.Equal(got, want) {
		return fmt.Errorf("got the standings %+v, want %+v", got, want)
	}
	return err
}
