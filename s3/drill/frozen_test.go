//go:build unix

package drill

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

func TestFrozenServer(t *testing.T) {
	t.Parallel()
	plays := func(successor *server) {
		successor.play()
		successor.awaitMoves(movesPerGame, kinds...)
		successor.rest()
	}
	// A purge adds no record, so the frozen server's late segment makes its history the longer one.
	purges := func(successor *server) { successor.do(request{Do: "purge", Game: ordinary + "-00001"}) }
	for name, c := range map[string]struct {
		strict bool
		change func(successor *server)
	}{
		"default":               {false, plays},
		"strict":                {true, plays},
		"successor only purges": {false, purges},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, miniotest.Start(t), fmt.Sprint("BACKUP_STRICT=", c.strict))
			frozen, p, successor := s.freezeAndReplace()
			c.change(successor)
			successor.awaitStored()
			games := successor.games()

			thawed := frozen.thaw(p)
			if c.strict { // A move that had returned before the freeze may be reported after it.
				assert.Empty(t, frozen.reported().acknowledgedSince(thawed))
			}

			require.Equal(t, games, s.restore())
			successor.awaitLease("held")
			require.NoError(t, successor.close())
			for range 2 { // the first attempt must not make the file acceptable
				require.ErrorIs(t, s.launch("stale", frozen.path).opened(), backup.ErrStale)
			}
			s.assertValid()
			assert.Equal(t, games, s.start("next", s.newDisk()).games())
		})
	}
}

// A successor that has changed nothing does not outrank the moves that only the old file contains.
func TestFrozenServer_IdleSuccessor(t *testing.T) {
	t.Parallel()
	s := newSite(t, miniotest.Start(t))
	frozen, p, successor := s.freezeAndReplace()
	successor.awaitStored()
	frozen.thaw(p)
	successor.awaitLease("held")
	require.NoError(t, successor.close())

	require.NoError(t, s.start("old file", frozen.path).close())
	frozen.reported().assertRecovered(t, nil, s.restore(), time.Now())
	s.assertValid()
}

// freezeAndReplace stops a busy server while its proxy withholds a segment, and starts another.
func (s *site) freezeAndReplace() (frozen *server, p *proxy, successor *server) {
	p = s.proxy(0)
	frozen = s.start("frozen", s.newDisk(), through(p.endpoint)...)
	frozen.play()
	frozen.awaitArchived(4)
	frozen.awaitStored()
	p.withhold(http.MethodPut, "/")
	await(s.t, "a segment is under way", func() bool { return p.withholds("/log/") })
	frozen.awaitMoves(1, ordinary)
	frozen.signal(syscall.SIGSTOP)

	// The successor bypasses the proxy. With another endpoint, it would count as a copy.
	successor = s.start("successor", s.newDisk(), "OUTSIDE_ONLY_USER=true")
	played := frozen.reported()
	played.assertRecovered(s.t, nil, successor.games(), played.stored)
	return frozen, p, successor
}

// thaw delivers the withheld requests and continues the server, which must stop writing. It then
// closes the server, and returns the time of the thaw.
func (s *server) thaw(p *proxy) time.Time {
	t := s.t
	p.set(healthy)
	await(t, "the late requests have arrived", func() bool { return !p.withholds("") })
	p.take()
	thawed := time.Now()
	s.signal(syscall.SIGCONT)
	s.awaitRejection(savepoint.ErrStopped)
	stopped := time.Now()
	last := s.status()
	assert.Equal(t, "failing", last.Health, last.Reasons)
	assert.Equal(t, "lost", last.Backup.Lease)
	s.awaitRejection(savepoint.ErrStopped)
	assert.Error(t, s.close(), "Close must not claim that the backup is complete")
	assert.Empty(t, s.reported().acknowledgedSince(stopped))

	// One segment may have passed the check just before the freeze.
	exchanges, _ := p.take()
	segments := slices.DeleteFunc(exchanges, func(e exchange) bool {
		return e.Method != http.MethodPut || !strings.Contains(e.Path, "/log/")
	})
	assert.LessOrEqual(t, len(segments), 1, "%v", segments)
	return thawed
}
