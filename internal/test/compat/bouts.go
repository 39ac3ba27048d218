package compat

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/project/leaderboard"
)

// A Bout is the state of a recorded kind with a leaderboard. The bouts cover what 0.9.0 added to the
// stored data: the time bounds of a head, the notes of a leaderboard and of the weekly verification,
// and an index from which removed records have been swept.
type Bout struct {
	Points int
	Winner string
}

// scored is a move in a bout. It ends the bout if it has a winner.
type scored struct{ Winner string }

func (e scored) Apply(b *Bout, _ savepoint.Meta) error {
	b.Points++
	b.Winner = e.Winner
	return nil
}

var boutKind = savepoint.Kind[Bout]{
	Name: "bout", Recorded: true,
	Events: savepoint.Events[Bout]{"scored": scored{}},
	Phase: func(b *Bout) string {
		if b.Winner != "" {
			return "over"
		}
		return "playing"
	},
	Final: []string{"over"},
}

// These are the IDs of bouts in play.
const (
	Traded  = "traded"   // its latest record belongs to a transaction
	MovedOn = "moved on" // it has a move after the same transaction
	SetBack = "set back" // the clock was set back between its two moves
	trimmed = "trimmed"  // its first moves are compacted; they directly follow the moves of SetBack
)

// PurgedMoves is the number of records of a purged bout. It is enough to start a round of the
// index's sweep.
const PurgedMoves = 1100

// HasBouts reports whether the directory of testdata/compat with the given name was written with
// PlayBouts. Those that predate 0.9.0 were not.
func HasBouts(release string) bool { return HasDuels(release) && release != "v0.8.0" }

func (g *Games) registerBouts() (err error) {
	if storesOf(g).bouts, err = savepoint.Register(g.DB, boutKind); err != nil {
		return err
	}
	winner := func(b *Bout) leaderboard.Player { return leaderboard.Player{ID: "player " + b.Winner, Name: b.Winner} }
	if g.Board, err = leaderboard.New(storesOf(g).bouts, winner, nil); err != nil {
		return err
	}
	storesOf(g).scores = bridge.Of(g.DB).Store(scoreKind).(*savepoint.Store[leaderboard.Score])
	storesOf(g).markers = bridge.Of(g.DB).Store(markerKind).(*savepoint.Store[leaderboard.Marker])
	return nil
}

// Move makes a move in a bout.
func (g *Games) Move(ctx context.Context, id string) error {
	_, err := storesOf(g).bouts.Append(ctx, id, scored{})
	return err
}

// MoveTogether makes a move in each of the bouts, in one transaction.
func (g *Games) MoveTogether(ctx context.Context, ids ...string) error {
	return g.DB.Update(ctx, func(tx *savepoint.Tx) error {
		for _, id := range ids {
			m, err := storesOf(g).bouts.In(tx, id)
			if err != nil {
				return err
			}
			if err := m.Append(scored{}); err != nil {
				return err
			}
		}
		return nil
	})
}

// MoveTimes returns the times of the records of a bout.
func (g *Games) MoveTimes(ctx context.Context, id string) (times []time.Time, _ error) {
	for r, err := range storesOf(g).bouts.Events(ctx, id, savepoint.EventRange{}) {
		if err != nil {
			return nil, err
		}
		times = append(times, r.Time)
	}
	return times, nil
}

// PlayBouts writes the bouts and their leaderboard. The database must have been opened with Clock
// and NoVerify. CheckBouts verifies the result.
func (g *Games) PlayBouts(ctx context.Context) error {
	c := &script{Context: ctx}
	moves := func(id string, n int) {
		for batch := range slices.Chunk(slices.Repeat([]savepoint.Event[Bout]{scored{}}, n), 20) {
			c.wrote(storesOf(g).bouts.Update(ctx, id, func(m *savepoint.Machine[Bout]) error { return m.Append(batch...) }))
		}
	}
	c.did("transaction", g.MoveTogether(ctx, Traded, MovedOn, "first"))
	moves(MovedOn, 1)
	moves(SetBack, 1)
	setBack(time.Hour, func() { moves(SetBack, 1) })
	// The index keeps recent records for Reader, which has not passed them.
	setBack(40*24*time.Hour, func() { moves(trimmed, 24) })
	moves("purged", PurgedMoves)
	moves("purged later", 1)

	c.wrote(storesOf(g).bouts.Append(ctx, "first", scored{"ann"}))
	c.wrote(storesOf(g).bouts.Append(ctx, "second", scored{"bob"}))
	c.wrote(storesOf(g).bouts.Append(ctx, "third", scored{"ann"}))
	c.wrote(storesOf(g).bouts.Append(ctx, "fourth", scored{"eve"}))
	c.did("leaderboard", g.runBoard(ctx))
	c.did("erase", g.Board.Erase(ctx, "player eve"))
	c.wrote(storesOf(g).bouts.Append(ctx, Uncounted, scored{"ann"}))

	_, err := storesOf(g).bouts.Compact(ctx, trimmed, savepoint.AtSeq(20))
	c.did("compact", err)
	c.did("purge", storesOf(g).bouts.Purge(ctx, "purged"))
	// The sweep runs in a later transaction than the removal that it follows.
	c.did("purge", storesOf(g).bouts.Purge(ctx, "purged later"))
	c.did("verification", bridge.Of(g.DB).VerifyNext(ctx))
	return c.err
}

// CheckBouts checks that the database has what PlayBouts is meant to store. It changes nothing. Call
// it before Unarchive.
func (g *Games) CheckBouts(ctx context.Context) error {
	c := &script{Context: ctx}
	c.did("time bounds", g.checkBounds(ctx))
	c.did("feed", g.checkTrimmed(ctx))
	c.did("leaderboard", g.checkTop(ctx, 2))
	for _, name := range []string{record.NoteSwept + boutKind.Name, record.NoteLeaderboard + boardName, record.NoteFeed + boardName} {
		if note, err := bridge.Of(g.DB).Engine().Note(ctx, name); len(note) == 0 {
			c.did(name, errors.Join(errors.New("the note is missing"), err))
		}
	}
	return c.err
}

// checkBounds compares the time bounds in the stored heads with the times of the first records.
func (g *Games) checkBounds(ctx context.Context) error {
	joint, err := g.MoveTimes(ctx, Traded)
	peak, err2 := g.MoveTimes(ctx, SetBack)
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	for id, want := range map[string]record.TimeBounds{
		Traded:  {Joint: joint[0].UnixMicro()},
		MovedOn: {Joint: joint[0].UnixMicro()},
		SetBack: {Peak: peak[0].UnixMicro()},
	} {
		key := record.MachineKey(boutKind.Name, id)
		stored, err := bridge.Of(g.DB).Engine().Load(ctx, key, engine.LoadRange{}, nil)
		if err != nil {
			return err
		}
		var h record.Head
		if err := h.Parse(stored.Bytes, key); err != nil {
			return err
		}
		if h.Bounds != want {
			return fmt.Errorf("bout %q: got %+v, want %+v", id, h.Bounds, want)
		}
	}
	return nil
}

// checkTrimmed checks that the swept index still tells a reader that it has missed records.
func (g *Games) checkTrimmed(ctx context.Context) error {
	var before uint64
	for r, err := range storesOf(g).bouts.Events(ctx, SetBack, savepoint.EventRange{}) {
		if err != nil {
			return err
		}
		before = r.Pos
	}
	for r, err := range g.DB.Feed(ctx, before) {
		if r.ID != trimmed || !errors.Is(err, savepoint.ErrCompacted) {
			return fmt.Errorf("got record %d of %q and error %v, want ErrCompacted for %q", r.Seq, r.ID, err, trimmed)
		}
		break
	}
	return nil
}
