//go:build unix

package main

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/handover"
)

// These events have the rules of the example in savepoint 0.6.0, which also has version 1.1.0, but
// leaves Began zero in the moves of version 1.0.
type (
	releasedStarted Started
	releasedRaised  Raised
	releasedCalled  Called
)

func (e releasedStarted) Apply(g *Game, m savepoint.Meta) error {
	return applyReleased(Started(e), g, m)
}
func (e releasedRaised) Apply(g *Game, m savepoint.Meta) error { return applyReleased(Raised(e), g, m) }
func (e releasedCalled) Apply(g *Game, m savepoint.Meta) error { return applyReleased(Called(e), g, m) }

func applyReleased(e savepoint.Event[Game], g *Game, m savepoint.Meta) error {
	err := e.Apply(g, m)
	if m.Version == savepoint.V(1, 0, 0) {
		g.Began = time.Time{}
	}
	return err
}

func registerReleased(db *savepoint.DB) (*savepoint.Store[Game], error) {
	for _, register := range featureKinds {
		if err := register(db); err != nil {
			return nil, err
		}
	}
	k := kind(db)
	k.Recorded, k.Unrecorded = false, true
	k.Events["started"] = releasedStarted{}
	k.Events["raised"] = releasedRaised{}
	k.Events["called"] = releasedCalled{}
	return savepoint.Register(db, k)
}

// TestReleased_Handover continues a game of version 1.0 through handovers in both directions.
// Those also turn Recorded on and off.
func TestReleased_Handover(t *testing.T) {
	path := fileOfVersion10(t)
	ctx, stop := context.WithTimeout(t.Context(), patience)
	defer stop()
	var last Game
	var exited chan error
	deploy := func(register func(*savepoint.DB) (*savepoint.Store[Game], error)) *savepoint.Store[Game] {
		started, done := make(chan *savepoint.Store[Game], 1), make(chan error, 1)
		go func() {
			done <- handover.Serve(ctx, handover.Options{Path: path, Addr: "127.0.0.1:0"}, register,
				func(_ context.Context, games *savepoint.Store[Game]) http.Handler {
					started <- games
					return http.NotFoundHandler()
				})
		}()
		var games *savepoint.Store[Game]
		select {
		case err := <-done:
			require.FailNow(t, "the release has not started", "%v", err)
		case games = <-started:
		}
		s, err := games.Load(ctx, inPlayIn10)
		require.NoError(t, err)
		if exited != nil {
			require.NoError(t, <-exited)
			assert.Equal(t, last, s.Value)
		}
		last, exited = s.Value, done
		due, _ := kind(nil).Timer(&s)
		assert.WithinDuration(t, s.Updated.Add(time.Hour), due, time.Second)
		return games
	}
	play := func(games *savepoint.Store[Game], e savepoint.Event[Game]) {
		_, err := games.Append(ctx, inPlayIn10, e, savepoint.By(last.Seats[last.Next].Player))
		require.NoError(t, err)
		s, err := games.Load(ctx, inPlayIn10)
		require.NoError(t, err)
		last = s.Value
	}

	deploy(registerReleased)
	deploy(register)
	deploy(registerReleased)
	games := deploy(register)
	play(games, Raised{last.Turn, 2, 2})
	games = deploy(registerReleased)
	play(games, releasedRaised{last.Turn, 3, 2})
	timeOutGame(t, deploy(register), inPlayIn10)
	stop()
	require.NoError(t, <-exited)
}
