package leaderboard

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/project/leaderboard/testdata/release060"
)

// patchyKeys is a key store in which Get can fail, or return garbage. It refuses the key of the game
// "secret".
type patchyKeys struct {
	keystore.Store
	down, denied, corrupt atomic.Bool
}

func (k *patchyKeys) Get(ctx context.Context, name string) ([]byte, error) {
	switch {
	case k.down.Load():
		return nil, errors.New("503 Slow Down")
	case k.denied.Load(), strings.Contains(name, "secret"):
		return nil, fs.ErrPermission
	case k.corrupt.Load():
		return []byte("garbage"), nil
	}
	return k.Store.Get(ctx, name)
}

func erasableSetup(t *testing.T) (setup, *patchyKeys) {
	kind, keys := duelKind, &patchyKeys{Store: keystore.Dir(t.TempDir())}
	kind.Erasable = true
	return setup{kind: &kind, options: savepoint.Options{KeyStore: keys}}, keys
}

// withStoredNames returns a file in which the previous release has counted two games: Ann has won
// "g", and Bob "h".
func withStoredNames(t *testing.T, s setup) string {
	path := tempFile(t)
	l := s.openGames(t, path)
	count, _, err := release060.Open(l.duels, func(d *duel) release060.Player { return release060.Player(duelWinner(d)) })
	require.NoError(t, err)
	l.play("g", "ann")
	l.ok(nil, count(l.ctx, "g"))
	l.play("h", "bob")
	l.ok(nil, count(l.ctx, "h"))
	l.close()
	return path
}

func TestKeyStoreOutage_KeepsStoredNames(t *testing.T) {
	s, keys := erasableSetup(t)
	path := withStoredNames(t, s)

	keys.down.Store(true)
	l := s.open(t, path)
	assert.ErrorIs(t, l.sweep(l.ctx), keystore.ErrNoKey)
	_, err := l.Top(l.ctx, 3, "")
	assert.ErrorIs(t, err, keystore.ErrNoKey)

	keys.down.Store(false)
	assert.ElementsMatch(t, []string{"ANN:1", "BOB:1"}, strings.Fields(l.shown()))
	l.play("", "sweep")
	assert.ElementsMatch(t, []string{"ANN:1", "BOB:1"}, strings.Fields(l.shown()))
}

// A key store that is set up wrongly answers at once, so each game seems to have a fault of its own.
func TestWrongKeyStore_CostsNoName(t *testing.T) {
	for name, do := range map[string]func(league){
		"new game": func(l league) { l.ok(l.duels.Append(l.ctx, "new", duelWon{})) },
		"erase":    func(l league) { l.ok(nil, l.Erase(l.ctx, "bob")) },
		"purge":    func(l league) { l.play("h", "purge") },
	} {
		for _, fault := range []string{"denied", "not mounted"} {
			t.Run(name+", "+fault, func(t *testing.T) {
				s, keys := erasableSetup(t)
				path := withStoredNames(t, s)
				wrong := s
				if fault == "denied" {
					keys.denied.Store(true)
				} else {
					wrong.options.KeyStore = keystore.Dir(t.TempDir())
				}
				l := wrong.open(t, path)
				do(l)
				l.play("", "sweep")
				assert.NotRegexp(t, "ANN|BOB", l.stored(), "a missing key may have been erased")
				l.close()

				keys.denied.Store(false)
				shown := s.open(t, path).shown()
				assert.Contains(t, shown, "ANN:1")
				assert.Equal(t, name == "new game", strings.Contains(shown, "BOB:1"), shown)
			})
		}
	}
}

func TestWrongKeyStore_TopBeforeTheFirstSweep(t *testing.T) {
	s, keys := erasableSetup(t)
	path := withStoredNames(t, s)
	keys.denied.Store(true)
	l := s.open(t, path)
	assert.Equal(t, ":1 :1", l.shown())
	keys.denied.Store(false)
	assert.ElementsMatch(t, []string{"ANN:1", "BOB:1"}, strings.Fields(l.shown()))
}

func TestKeyStoreOutage_Top(t *testing.T) {
	path := tempFile(t)
	s, keys := erasableSetup(t)
	l := s.open(t, path)
	l.play("g", "ann count")
	l.close()

	keys.down.Store(true)
	l = s.open(t, path)
	_, err := l.Top(l.ctx, 3, "")
	assert.ErrorIs(t, err, keystore.ErrNoKey)

	keys.down.Store(false)
	keys.corrupt.Store(true) // That is a fault of the game, which costs only its name.
	assert.Equal(t, ":1", l.shown())
}

func TestKeyStoreOutage_RunWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := tempFile(t)
		s, keys := erasableSetup(t)
		l := s.openGames(t, path)
		l.play("g", "ann")
		l.close()

		keys.down.Store(true)
		l = s.open(t, path)
		assert.Empty(t, l.run())
		keys.down.Store(false)
		time.Sleep(2 * time.Minute)
		assert.Equal(t, "ANN:1", l.shown())
		assert.False(t, l.skipped())
	})
}

// A sweep that cannot read the games has to be repeated.
func TestKeyStoreOutage_SweepFails(t *testing.T) {
	path := tempFile(t)
	s, keys := erasableSetup(t)
	l := s.openGames(t, path)
	l.play("g", "ann")
	l.close()

	keys.down.Store(true)
	l = s.open(t, path)
	assert.ErrorIs(t, l.sweep(l.ctx), keystore.ErrNoKey)
}

func TestRefusedKey_HoldsNothingUp(t *testing.T) {
	path := tempFile(t)
	s, _ := erasableSetup(t)
	l := s.openGames(t, path)
	l.play("secret", "bob")
	l.play("g", "ann")
	l.close()

	l = s.open(t, path)
	assert.Equal(t, "ANN:1", l.catchUp())
	l.play("secret", "sweep purge")
}

func TestRefusedKey_OfTheOnlyGame(t *testing.T) {
	s, _ := erasableSetup(t)
	path := tempFile(t)
	l := s.open(t, path)
	l.play("secret", "pass")
	l.play("ann@example.org", "ann count purge")
	l.close()

	l = s.open(t, path)
	l.play("", "sweep")
	assert.NotContains(t, l.stored(), "example.org")
}

func TestRefusedKey_KeepsNoPurgedSource(t *testing.T) {
	s, keys := erasableSetup(t)
	allowed, path := s, tempFile(t)
	allowed.options.KeyStore = keys.Store
	l := allowed.open(t, path)
	l.play("secret", "ann count")
	l.play("ann@example.org", "ann count")
	l.close()

	l = s.open(t, path)
	l.play("ann@example.org", "purge sweep")
	assert.NotContains(t, l.stored(), "example.org")
	l.close()
	assert.Equal(t, "ANN:2", allowed.open(t, path).shown())
}
