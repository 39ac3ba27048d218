package growth

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/stretchr/testify/require"
)

// An aged file belongs to a server that has run for a long time. It contains one open game that
// its players have forgotten, then many finished games of ten records each, then the games in play.

var agedDir = flag.String("aged", "", "keep the aged files in this `directory`, and reuse them in later runs")

const (
	inPlay    = 100         // games at the end of an aged file that are not finished
	forgotten = "forgotten" // the ID of the open game at its beginning
)

// agedSizes returns the number of finished games in a young file and in an old one.
func agedSizes() []int {
	if testing.Short() {
		return []int{2000, 6000}
	}
	return []int{10_000, 1_000_000}
}

type cardGame struct {
	Players []string
	Table   []int
	Over    bool
}

type (
	joined struct{ Name string }
	played struct{ Card int }
	ended  struct{}
)

func (e joined) Apply(g *cardGame, _ savepoint.Meta) error {
	g.Players = append(g.Players, e.Name)
	return nil
}

func (e played) Apply(g *cardGame, _ savepoint.Meta) error {
	g.Table = append(g.Table, e.Card)
	return nil
}

func (ended) Apply(g *cardGame, _ savepoint.Meta) error {
	g.Over = true
	return nil
}

// cardKind returns version 1.0 of the kind in an aged file. Its timer is never due.
func cardKind() savepoint.Kind[cardGame] {
	return savepoint.Kind[cardGame]{
		Name:       "game",
		Events:     savepoint.Events[cardGame]{"joined": joined{}, "played": played{}, "ended": ended{}},
		Unrecorded: true,
		Phase: func(g *cardGame) string {
			if g.Over {
				return "over"
			}
			return "playing"
		},
		Final:  []string{"over"},
		Labels: func(g *cardGame) []string { return g.Players },
		Timer: func(s *savepoint.State[cardGame]) (time.Time, savepoint.Event[cardGame]) {
			return s.Updated.AddDate(50, 0, 0), ended{}
		},
	}
}

// migratedKind returns version 2.0, whose migration changes nothing.
func migratedKind() savepoint.Kind[cardGame] {
	k := cardKind()
	k.Version = savepoint.V(2, 0, 0)
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: k.Version,
		Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil }}}
	return k
}

// gameID returns the ID of game i. The finished games are numbered from 0, and those in play
// follow.
func gameID(i int) string { return fmt.Sprintf("g-%08d", i) }

// openGames opens a file without a log and registers k.
func openGames(tb testing.TB, path string, o savepoint.Options, k savepoint.Kind[cardGame]) *savepoint.Store[cardGame] {
	tb.Helper()
	o.Logger = slog.New(slog.DiscardHandler)
	db, err := savepoint.Open(path, &o)
	require.NoError(tb, err)
	games, err := savepoint.Register(db, k)
	require.NoError(tb, err)
	return games
}

// agedFile returns the path of a closed aged file that the caller may change. It takes minutes to
// play a million games, so pass -aged to do that only once.
func agedFile(tb testing.TB, finished int) string {
	tb.Helper()
	name := fmt.Sprintf("games-%d.db", finished)
	path := filepath.Join(tb.TempDir(), name)
	if *agedDir == "" {
		playGames(tb, path, finished)
		return path
	}
	kept := filepath.Join(*agedDir, name)
	if _, err := os.Stat(kept); err != nil {
		require.NoError(tb, os.MkdirAll(*agedDir, 0o700))
		require.NoError(tb, os.RemoveAll(kept+".new"))
		playGames(tb, kept+".new", finished)
		require.NoError(tb, os.Rename(kept+".new", kept))
	}
	copyFile(tb, kept, path)
	// The first Open of a copy checks all pages, which a server's own file does not need.
	require.NoError(tb, openGames(tb, path, savepoint.Options{}, cardKind()).DB().Shutdown(context.Background()))
	return path
}

// playGames creates an aged file. Each player takes part in about ten games.
func playGames(tb testing.TB, path string, finished int) {
	tb.Helper()
	ctx := context.Background()
	games := openGames(tb, path, savepoint.Options{NoVerify: true, ScrubEvery: -1}, cardKind())
	last := games.Go(ctx, forgotten, joined{"nemo"})
	for i := range finished + inPlay {
		last = games.GoUpdate(ctx, gameID(i), func(m *savepoint.Machine[cardGame]) error {
			events := []savepoint.Event[cardGame]{joined{fmt.Sprint("p", i/10)}, joined{fmt.Sprint("q", i*7919%(finished/10+1))}}
			for card := range 7 {
				events = append(events, played{(i + card*card) % 52})
			}
			if i < finished {
				events = append(events, ended{})
			}
			return m.Append(events...)
		})
	}
	require.NoError(tb, last.Err())
	require.NoError(tb, games.DB().Shutdown(ctx))
}

// moveInPlay plays one card in each game in play, and waits until the moves are durable.
func moveInPlay(tb testing.TB, games *savepoint.Store[cardGame], finished int) {
	tb.Helper()
	var last *savepoint.Ack
	for i := range inPlay {
		last = games.Go(context.Background(), gameID(finished+i), played{i % 52})
	}
	require.NoError(tb, last.Err())
}

func copyFile(tb testing.TB, from, to string) {
	tb.Helper()
	src, err := os.Open(from)
	require.NoError(tb, err)
	defer src.Close()
	dst, err := os.Create(to)
	require.NoError(tb, err)
	_, err = io.Copy(dst, src)
	require.NoError(tb, err)
	require.NoError(tb, dst.Close())
}
