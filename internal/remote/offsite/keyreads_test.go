package offsite_test

import (
	"context"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// withGames returns a stopped server with n erasable games.
func (s *studio) withGames(n int) *server {
	v := s.server()
	v.opt.Backup.URL = ""
	v.opt.Retention.ArchiveAfter = time.Hour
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

// A slowAnswer is a key store whose answers to Get take time to arrive.
type slowAnswer struct {
	keystore.Store
	travel func()
}

func (s slowAnswer) Get(ctx context.Context, name string) ([]byte, error) {
	defer s.travel()
	return s.Store.Get(ctx, name)
}

// count returns the number of games that List returns without an error.
func (s *server) count() (n int) {
	for _, err := range s.games.List(s.t.Context(), savepoint.ListOptions{}) {
		if assert.NoError(s.t, err) {
			n++
		}
	}
	return n
}

// A query receives a key after its game has been purged and started again. The new game must not be
// encrypted with that key, which no longer exists.
func TestKeyStore_AnswerAfterPurge(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.withGames(1)
		var delay atomic.Int64
		store, err := offsite.KeyStore(a.opt.KeyStoreURL)
		require.NoError(t, err)
		a.opt.KeyStoreURL = ""
		a.opt.KeyStore = slowAnswer{store, func() { time.Sleep(time.Duration(delay.Swap(0))) }}
		a.start()
		time.Sleep(time.Minute)
		delay.Store(int64(5 * time.Second))
		var query sync.WaitGroup
		query.Go(func() {
			_, err := a.games.Query(t.Context(), savepoint.Query{})
			assert.NoError(t, err)
		})
		time.Sleep(time.Second)
		require.Zero(t, delay.Load(), "the answer is on its way")
		require.NoError(t, a.games.Purge(t.Context(), "g00000"))
		a.play("g00000", 1)
		query.Wait()
		a.play("g00000", 1).stop()
		assert.Equal(t, 2, a.start().seq("g00000"))
	})
}

// A key store that rejects concurrent requests makes a list slower, but not incomplete.
func TestKeyStore_Throttled(t *testing.T) {
	inStudio(t, func(t *testing.T, s *studio) {
		a := s.withGames(100).start()
		var running atomic.Int64
		a.vault.fail(func(context.Context, string, string) error {
			defer running.Add(-1)
			n := running.Add(1)
			time.Sleep(time.Millisecond)
			if n > 4 {
				return fs.ErrPermission // This error is not retried.
			}
			return nil
		})
		assert.Equal(t, 100, a.count())
	})
}
