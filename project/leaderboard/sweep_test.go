//go:build slow

package leaderboard

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestRun_ArchiveAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s setup
		s.options.Retention = savepoint.RetentionPolicy{ArchiveAfter: time.Hour, PurgeAfter: 10 * time.Hour}
		l := s.open(t, tempFile(t))
		l.play("old", "bob undo ann")
		l.play("deleted", "bob delete")
		time.Sleep(5 * time.Hour)
		for _, id := range []string{"old", "deleted"} {
			_, err := l.duels.At(l.ctx, id, savepoint.AtSeq(1))
			require.ErrorIs(t, err, savepoint.ErrCompacted)
		}
		go l.Run(l.ctx)
		synctest.Wait()
		assert.Equal(t, "ANN:1 BOB:1", l.best(), "the games from before the leaderboard count")
		assert.Equal(t, []string{"deleted", "old"}, l.markedGames())

		time.Sleep(23 * time.Hour)
		l.play("new", "ann")
		time.Sleep(2 * time.Hour)
		assert.Equal(t, []string{"new"}, l.markedGames())
		assert.Equal(t, "ANN:2 BOB:1", l.best())
	})
}

func TestRun_CountsGamesWithoutRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		eventless := duelKind
		eventless.Strategy = savepoint.SnapshotOnly
		path := tempFile(t)
		l := setup{kind: &eventless}.openGames(t, path)
		l.play("b", "annie")
		time.Sleep(time.Second)
		l.play("a", "ann")
		l.close()

		onePlayer := func(d *duel) Player { return Player{ID: "1", Name: d.Winner} }
		l = setup{winner: onePlayer}.open(t, path)
		go l.Run(l.ctx)
		synctest.Wait()
		assert.Equal(t, "ann:2", l.best())
	})
}

func TestSweep_SeveralBatches(t *testing.T) {
	defer func(n int) { purgeBatch = n }(purgeBatch)
	purgeBatch = 2
	l := openLeague(t, savepoint.Memory)
	for i := range 5 {
		l.play(fmt.Sprint(i), "ann count purge")
	}
	l.play("kept", "ann count sweep")
	assert.Equal(t, []string{"kept"}, l.markedGames())
	assert.Equal(t, "ANN:6", l.best())
}

// corruptHead lists one game as if its head were corrupt.
type corruptHead struct {
	gameStore
	id string
}

func (c corruptHead) List(ctx context.Context, o savepoint.ListOptions) iter.Seq2[savepoint.Head, error] {
	return func(yield func(savepoint.Head, error) bool) {
		for h, err := range c.gameStore.List(ctx, o) {
			if h.ID == c.id {
				h, err = savepoint.Head{Kind: h.Kind, ID: h.ID}, savepoint.ErrCorrupt
			}
			if !yield(h, err) {
				return
			}
		}
	}
}

func TestSweep_KeepsTheMarkerOfACorruptGame(t *testing.T) {
	l := openLeague(t, savepoint.Memory)
	l.play("corrupt", "ann count")
	l.play("purged", "ann count purge")
	l.games = corruptHead{l.games, "corrupt"}
	l.play("", "sweep")
	assert.Equal(t, []string{"corrupt"}, l.markedGames())
}

func TestKinds_OutliveAReleaseWithoutThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s setup
		s.options.Retention = savepoint.RetentionPolicy{ArchiveAfter: time.Hour, PurgeAfter: 2 * time.Hour}
		path := tempFile(t)
		l := s.open(t, path)
		l.play("g", "ann")
		l.catchUp()
		l.close()

		l = s.openGames(t, path)
		time.Sleep(30 * time.Hour)
		l.close()

		l = s.open(t, path)
		time.Sleep(5 * time.Hour)
		_, err := l.duels.Load(l.ctx, "g")
		assert.ErrorIs(t, err, savepoint.ErrNotFound)
		assert.Equal(t, "ANN:1", l.best())
		assert.Equal(t, []string{"g"}, l.markedGames())
	})
}
