//go:build unix

package drill

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

func TestOutage(t *testing.T) {
	t.Parallel()
	for _, outage := range []fault{refusing, hanging, unavailable} {
		t.Run(string(outage), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, miniotest.Start(t))
			p := s.proxy(0)
			s.env = append(s.env, through(p.endpoint)...)
			first := s.start("first", s.newDisk())
			first.play()
			first.awaitArchived(2)

			p.set(outage)
			stranger := s.launch("stranger", s.newDisk())
			first.playsDegraded()
			assert.ErrorIs(t, first.close(), backup.ErrBehind)
			assert.ErrorIs(t, s.launch("strict", first.path, "BACKUP_STRICT=true").opened(), savepoint.ErrUnavailable)

			second := s.start("after Close", first.path)
			second.play()
			second.playsDegraded()
			second.kill()

			third := s.start("after kill -9", first.path)
			third.play()
			third.playsDegraded()
			assert.ErrorIs(t, stranger.opened(), savepoint.ErrUnavailable)
			stranger.assertNoFile()

			p.set(healthy)
			third.awaitLease("held")
			third.awaitMoves(movesPerGame, kinds...)
			third.rest()
			third.awaitStored()
			third.loseDisk()

			var played ledger
			for _, srv := range []*server{first, second, third} {
				played.reports = append(played.reports, srv.reported().reports...)
			}
			// Erasable games need the key store, which is down too.
			assert.Empty(t, played.moves(func(m move) bool { return m.rejected() && kindOf(m.Game) == ordinary }))
			played.assertRecovered(t, nil, s.start("replacement", s.newDisk()).games(), time.Now())
			s.assertValid()
		})
	}
}

// playsDegraded checks that the server reports an outage, and continues to acknowledge moves.
func (s *server) playsDegraded() {
	s.t.Helper()
	st := s.awaitLease("uncertain")
	assert.Equal(s.t, "degraded", st.Health, st.Reasons)
	assert.Contains(s.t, st.Reasons, "lease")
	s.awaitMoves(2*movesPerGame, ordinary)
}

func TestOutage_Strict(t *testing.T) {
	t.Parallel()
	s := newSite(t, miniotest.Start(t), "BACKUP_STRICT=true")
	p := s.proxy(0)
	srv := s.start("strict", s.newDisk(), through(p.endpoint)...)
	srv.play()
	srv.awaitMoves(movesPerGame, kinds...)

	p.set(refusing)
	srv.awaitLease("uncertain")
	uncertain := time.Now()
	srv.awaitRejection(savepoint.ErrUnavailable)
	st := srv.status()
	assert.Equal(t, "failing", st.Health, st.Reasons)
	assert.Empty(t, srv.reported().acknowledgedSince(uncertain))

	p.set(healthy)
	srv.awaitMoves(movesPerGame, kinds...)
	require.NoError(t, srv.close())
	srv.reported().assertRecovered(t, nil, s.restore(), time.Now())
}
