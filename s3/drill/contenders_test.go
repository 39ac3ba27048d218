//go:build unix

package drill

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

func TestSixServersAtOnce(t *testing.T) {
	t.Parallel()
	// A winner that gets no processor time for an entire lease is rightly replaced.
	s := newSite(t, miniotest.Start(t), "BACKUP_LEASE_SECONDS=9")

	first := s.race("on an empty prefix")
	first.play()
	first.awaitMoves(movesPerGame, kinds...)
	first.rest()
	games := first.games()
	require.NoError(t, first.close())

	second := s.race("after Close")
	require.Equal(t, games, second.games())
	second.play()
	second.awaitMoves(movesPerGame, kinds...)
	second.awaitStored()
	second.loseDisk()

	third := s.race("after kill -9")
	played := second.reported()
	played.assertRecovered(t, games, third.games(), played.stored)
	require.NoError(t, third.close())
	s.assertValid()
}

// race starts six servers on empty disks, and returns the only one that runs.
func (s *site) race(when string) *server {
	var contenders, running []*server
	for i := range 6 {
		contenders = append(contenders, s.launch(fmt.Sprint("server ", i, " ", when), s.newDisk()))
	}
	for _, c := range contenders {
		if err := c.opened(); err == nil {
			running = append(running, c)
		} else {
			assert.ErrorIs(s.t, err, savepoint.ErrLocked, c.name)
			c.assertNoFile()
		}
	}
	require.Equal(s.t, 1, len(running), "servers that run %s", when)
	running[0].awaitLease("held")
	return running[0]
}
