package keep_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/keep"
)

// A large kind has a list of its games in play, so the search for copies reads no other heads.
func TestAddedExternal_SkipsFinishedGames(t *testing.T) {
	type clan struct{ Name string }
	type game struct {
		Phase string
		Clan  *clan
	}
	var scanned atomic.Int64
	disk := faulty.New(faulty.KeepOpen(), faulty.BeforeScanned(func() error { scanned.Add(1); return nil }))
	start := func() *savepoint.DB {
		db := open(t, savepoint.Memory, &savepoint.Options{Engine: disk})
		bridge.Of(db).SetLargeKind(10)
		return db
	}
	k := keep.Kind[game]{Name: "game", External: map[string]any{"first": &clan{"red"}},
		Phase: func(g *game) string { return g.Phase }, Final: []string{"over"}}
	db := start()
	s := register(t, db, k)
	save(t, s, "open", &game{"on", &clan{"blue"}})
	const finished = 50
	for i := range finished {
		save(t, s, fmt.Sprint(i), &game{Phase: "over"})
	}
	require.NoError(t, db.Close())

	scanned.Store(0)
	k.External["second"] = &clan{"blue"}
	_, err := keep.Register(start(), k)
	require.ErrorContains(t, err, `own copies of "second"`)
	require.Less(t, scanned.Load(), int64(finished))
}
