package leaderboard

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

func TestNew_RefusesGamesThatItCannotCount(t *testing.T) {
	eventless := duelKind
	eventless.Strategy = savepoint.SnapshotOnly
	_, err := New(setup{kind: &eventless}.openGames(t, savepoint.Memory).duels, duelWinner, nil)
	assert.ErrorIs(t, err, savepoint.ErrUnsupported)
	assert.ErrorContains(t, err, `kind "duel" stores no events`)

	endless := duelKind
	endless.Final = nil
	duels := setup{kind: &endless}.openGames(t, savepoint.Memory).duels
	_, err = New(duels, duelWinner, nil)
	assert.ErrorContains(t, err, "Kind.Final")

	_, err = New(duels, nil, nil)
	assert.ErrorContains(t, err, "nil")

	kept, err := keep.Register(duels.DB(), keep.Kind[duel]{Name: "kept", Phase: duelKind.Phase, Final: duelKind.Final})
	require.NoError(t, err)
	_, err = New(kept.Machines(), func(*keep.Document) Player { return Player{} }, nil)
	assert.ErrorIs(t, err, savepoint.ErrUnsupported)
	assert.ErrorContains(t, err, "package keep")
}

func TestNew_TwoLeaderboards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wins := openLeague(t, savepoint.Memory)
		loser := func(d *duel) Player {
			return duelWinner(&duel{map[string]string{"ann": "bob", "bob": "ann"}[d.Winner]})
		}
		for names, problem := range map[Names]string{
			{}:                                  `the name "score": set Names.Scores`,
			{Scores: "loss", Markers: "marker"}: `the name "marker": set Names.Markers`,
			{Scores: "loss", Projection: "leaderboard"}: `the name "leaderboard": set Names.Projection`,
			{"loss", "loss", "losers"}:                  `are both "loss"`,
			{"marker", "lost", "losers"}:                "already registered",
			{"loss", "duel", "losers"}:                  "already registered",
			{"loss", "line\nbreak", "losers"}:           "Names.Markers",
		} {
			_, err := New(wins.duels, loser, &names)
			assert.ErrorContains(t, err, problem, "%+v", names)
		}

		losses := wins
		var err error
		losses.Board, err = New(wins.duels, loser, &Names{Scores: "loss"})
		require.NoError(t, err)
		go wins.Run(t.Context())
		go losses.Run(t.Context())
		for i, winner := range []string{"ann", "ann", "bob"} {
			wins.play(fmt.Sprint(i), winner)
		}
		synctest.Wait()
		assert.Equal(t, "ANN:2 BOB:1", wins.best())
		assert.Equal(t, "BOB:2 ANN:1", losses.best())
		assert.ErrorIs(t, wins.Run(t.Context()), savepoint.ErrBusy)
	})
}

func TestNew_OtherScoresCountAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		l := openLeague(t, path)
		l.play("erased", "ann erase")
		l.play("reused", "bob delete pass")
		l.play("redacted", "eve")
		l.play("redacted and deleted", "eve delete")
		require.Equal(t, "EVE:2 BOB:1", l.run())
		for _, id := range []string{"redacted", "redacted and deleted"} {
			l.ok(nil, l.duels.Redact(l.ctx, id, []uint64{1}, func(r *savepoint.Record[duel]) error {
				r.Event = duelWon{"nobody"}
				return nil
			}))
		}
		l.close()

		l = setup{}.openGames(t, path)
		var err error
		l.Board, err = New(l.duels, duelWinner, &Names{Scores: "score2"})
		require.NoError(t, err)
		assert.Equal(t, "NOBODY:2 ANN:1 BOB:1", l.run())
	})
}

func TestErase_LeavesNoHistory(t *testing.T) {
	path := tempFile(t)
	l := openLeague(t, path)
	for i := range 12 {
		l.play(fmt.Sprint(i), []string{"ann", "bob", "eve"}[i%3]+" count")
	}
	require.NoError(t, l.Erase(l.ctx, "ann"))
	assert.ErrorIs(t, l.Erase(l.ctx, ""), savepoint.ErrBadID)
	l.close()
	l.command("set", path, "score/bob", "Erased=true", "Wins=0", `Name=""`, "-yes")

	l = openLeague(t, path)
	l.play("later", "bob")
	assert.Equal(t, "EVE:4", l.catchUp())
	for player, want := range map[string]Score{"ann": {Erased: true}, "bob": {Erased: true}, "eve": {Wins: 4}} {
		var stored []Score
		for seq := range uint64(10) {
			if s, err := l.scores.At(l.ctx, player, savepoint.AtSeq(seq+1)); err == nil {
				stored = append(stored, s.Value)
			}
		}
		assert.Equal(t, []Score{want}, stored, player)
	}
}

func TestRun_UndoDoesNotBringBackAPurgedScore(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	l.play("g", "ann count")
	require.NoError(t, l.scores.Purge(l.ctx, "ann"))
	l.play("g", "undo count")
	_, err := l.scores.Load(l.ctx, "ann")
	assert.ErrorIs(t, err, savepoint.ErrNotFound)
}
