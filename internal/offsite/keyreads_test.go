package offsite_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// withGames returns a stopped server with n erasable games.
func (s *studio) withGames(n int) *server {
	v := s.server()
	v.opt.Backup.URL, v.opt.Retention.ArchiveAfter = "", time.Hour
	v.start()
	var players sync.WaitGroup
	for i := range n {
		players.Go(func() { assert.NoError(s.t, v.move(fmt.Sprintf("g%05d", i))) })
	}
	players.Wait()
	v.stop()
	return v
}

// Each request to the key store takes 30 ms of simulated time.
func TestKeyStore_ReadsConcurrently(t *testing.T) {
	games := long.Pick(300, 10_000)
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.withGames(games)
		for name, read := range map[string]func() int{
			"List": func() (n int) {
				for _, err := range a.games.List(t.Context(), savepoint.ListOptions{}) {
					require.NoError(t, err)
					n++
				}
				return n
			},
			"Query": func() int {
				page, err := a.games.Query(t.Context(), savepoint.Query{Limit: games})
				require.NoError(t, err)
				return len(page.Records)
			},
		} {
			spent := took(func() {
				a.start()
				assert.Equal(t, games, read(), name)
			})
			assert.Less(t, spent, time.Duration(games)*time.Millisecond+200*time.Millisecond, name)
			a.stop()
		}
	})
}

func TestKeyStore_ListDuringOutage(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.withGames(200).start()
		a.vault.fail(hanging)
		failures := func() (n int) {
			for _, err := range a.games.List(t.Context(), savepoint.ListOptions{}) {
				if err != nil {
					require.ErrorIs(t, err, keystore.ErrNoKey)
					n++
				}
			}
			return n
		}
		assert.Less(t, took(func() { assert.Equal(t, 200, failures()) }), 2*time.Minute, "the timeouts overlap")
		a.vault.fail(nil)
		assert.Zero(t, failures())
	})
}
