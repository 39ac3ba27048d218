package savepointtest_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/savepointtest"
)

type race struct {
	Square    int
	Abandoned bool
}

type (
	advanced  struct{}
	abandoned struct{}
)

func (advanced) Apply(r *race, m savepoint.Meta) error {
	r.Square += 1 + m.Rand().IntN(6)
	return nil
}

func (abandoned) Apply(r *race, _ savepoint.Meta) error {
	r.Abandoned = true
	return nil
}

var raceKind = savepoint.Kind[race]{
	Name:       "race",
	Events:     savepoint.Events[race]{"advanced": advanced{}, "abandoned": abandoned{}},
	Unrecorded: true,
	Timer: func(s *savepoint.State[race]) (time.Time, savepoint.Event[race]) {
		if s.Value.Abandoned {
			return time.Time{}, nil
		}
		return s.Updated.Add(7 * 24 * time.Hour), abandoned{}
	},
}

func TestIdleGame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, err := savepoint.Open(filepath.Join(t.TempDir(), "games.db"), nil)
		require.NoError(t, err)
		defer db.Close()
		savepointtest.FixSeed(t, db, 42)
		games, err := savepoint.Register(db, raceKind)
		require.NoError(t, err)
		go games.RunTimers(t.Context())

		_, err = games.Append(t.Context(), "game-1", advanced{})
		require.NoError(t, err)
		time.Sleep(7*24*time.Hour + time.Second)

		game, err := games.Load(t.Context(), "game-1")
		require.NoError(t, err)
		require.Equal(t, race{Square: 6, Abandoned: true}, game.Value)
	})
}
