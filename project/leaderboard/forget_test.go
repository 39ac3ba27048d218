package leaderboard

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestErase_LeavesNoIDInTheMarkersOfPurgedGames(t *testing.T) {
	for _, steps := range []string{"purge sweep erase", "purge erase sweep", "erase purge sweep"} {
		l := openLeague(t, tempFile(t))
		l.play("other", "bob count purge")
		l.play("g", "ann count "+steps)
		l.ok(nil, l.scores.Purge(l.ctx, "ann"))
		assert.NotContains(t, l.stored(), "ann", steps)
		assert.Contains(t, l.stored(), "Winner:bob", steps)
		l.close()
	}
}

func TestSweep_RetiresNoIDOfAPurgedScore(t *testing.T) {
	l := openLeague(t, tempFile(t))
	l.play("g", "ann count purge erase")
	l.ok(nil, l.scores.Purge(l.ctx, "ann"))
	l.play("g", "sweep")
	assert.NotContains(t, l.stored(), "ann")
}
