//go:build slow

package keep_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/require"
)

// runRelease runs play on a kind named "game", closes the file, and returns the logged warnings.
func runRelease[T any](t *testing.T, path string, k keep.Kind[T], play func(*keep.Store[T])) string {
	t.Helper()
	var log bytes.Buffer
	db := open(t, path, &savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	k.Name = "game"
	play(register(t, db, k))
	require.NoError(t, db.Close())
	return log.String()
}

// fileWithGame returns a closed file with one game, whose ID is id.
func fileWithGame[T any](t *testing.T, id string, game *T) string {
	path := tempFile(t)
	runRelease(t, path, keep.Kind[T]{}, func(s *keep.Store[T]) { save(t, s, id, game) })
	return path
}

// commandOn runs a command on a file, and returns all its output and whether it succeeded.
func commandOn(t *testing.T, name, path, input string, options ...cli.Option) (string, bool) {
	var out bytes.Buffer
	status := cli.Run(t.Context(), []string{name, path}, strings.NewReader(input), &out, &out, options...)
	return out.String(), status == 0
}

func patchLine(seq int, data string) string {
	return fmt.Sprintf(`{"kind":"game","id":"g","seq":%d,"event":"changed","data":%s}`, seq, data)
}

func TestImportChecksSchema(t *testing.T) {
	type Seat struct{ Gold int8 }
	type Game struct {
		Score int
		Seat  *Seat
		Dice  [2]uint
		Names map[string]bool
		Ends  time.Time
		Extra any
	}
	for _, options := range [][]cli.Option{nil, {cli.KeepKind(keep.Kind[Game]{Name: "game"})}} {
		path := fileWithGame(t, "g", &Game{Seat: &Seat{}, Names: map[string]bool{"a": true}})
		for data, want := range map[string]string{
			`{"score":14}`:          "did you mean Score?",
			`{"Points":14}`:         `no field "Points"`,
			`{"Score":"14"}`:        "game.Score is a string",
			`{"Score":1.5}`:         "game.Score is 1.5",
			`{"Seat":{"Gold":128}}`: "game.Seat.Gold is 128",
			`{"Dice":[1,-2]}`:       "game.Dice[1] is -2",
			`{"Dice":[1,2,3]}`:      "too long",
			`{"Names":{"a":1}}`:     `game.Names["a"] is 1`,
			`{"Ends":"soon"}`:       "does not fit time",
			`{"Extra":[1]}`:         "game.Extra is a list",
		} {
			out, ok := commandOn(t, "import", path, patchLine(2, data), options...)
			require.False(t, ok, data)
			require.Contains(t, out, want)
		}
		out, ok := commandOn(t, "import", path, patchLine(2, `{"Score":14,"Seat":null,"Dice":[6],"Ends":"2030-01-02T03:04:05Z","Extra":"x"}`), options...)
		require.True(t, ok, out)
		command(t, "verify", path)
		runRelease(t, path, keep.Kind[Game]{}, func(s *keep.Store[Game]) { require.Equal(t, 14, load(t, s, "g").Score) })
	}
}

func TestImportOfAnotherRelease(t *testing.T) {
	path := fileWithGame(t, "a", &struct{ Score int }{})
	out, ok := commandOn(t, "import", path, command(t, "export", fileWithGame(t, "g", &struct{ Score string }{"14"})))
	require.False(t, ok)
	require.Contains(t, out, "game.Score is a string")

	type Next struct{ Score, Bonus int }
	out, ok = commandOn(t, "import", path, command(t, "export", fileWithGame(t, "g", &Next{1, 2})))
	require.True(t, ok, out)
	require.Contains(t, out, "1 game may not load")
	runRelease(t, path, keep.Kind[Next]{}, func(s *keep.Store[Next]) { require.Equal(t, &Next{1, 2}, load(t, s, "g")) })
}

func TestStoredMisfitIsReportedAndRepaired(t *testing.T) {
	type Game struct{ A, B int }
	path := reimport(t, fileWithGame(t, "g", &Game{})) // It has no schema, so it accepts anything.
	out, ok := commandOn(t, "import", path, patchLine(2, `{"A":"1","B":"2"}`))
	require.True(t, ok, out)
	runRelease(t, path, keep.Kind[Game]{}, func(s *keep.Store[Game]) {
		save(t, s, "other", &Game{})
		report, err := s.Machines().Verify(t.Context(), "g")
		require.NoError(t, err)
		require.Len(t, report.Divergences, 1)
	})
	var errs bytes.Buffer
	require.NotZero(t, cli.Run(t.Context(), []string{"fork", path, "g", "copy"}, nil, &errs, &errs))
	require.Contains(t, errs.String(), "game.A is a string")
	for i, field := range []string{"A", "B"} {
		out, ok = commandOn(t, "verify", path, "")
		require.False(t, ok)
		require.Contains(t, out, "game."+field+" is a string")
		out, ok = commandOn(t, "import", path, patchLine(3+i, `{"`+field+`":1}`))
		require.True(t, ok, out)
	}
	command(t, "verify", path)
	out, ok = commandOn(t, "import", fileWithGame(t, "a", &Game{}), command(t, "export", path))
	require.True(t, ok, "a repaired fault in the history: %s", out)
}

func TestSchemaWithoutGames(t *testing.T) {
	type Old struct{ Gold int }
	type New struct{ Gold string }
	path := fileWithGame(t, "g", &Old{})
	runRelease(t, path, keep.Kind[Old]{}, func(s *keep.Store[Old]) {
		_, err := s.Machines().Delete(t.Context(), "g")
		require.NoError(t, err)
	})
	db := open(t, path, nil)
	_, err := keep.Register(db, keep.Kind[New]{Name: "game"})
	require.ErrorContains(t, err, "Gold", "a deleted game can be recovered")
	require.NoError(t, register(t, db, keep.Kind[Old]{Name: "game"}).Machines().Purge(t.Context(), "g"))
	require.NoError(t, db.Close())

	require.Empty(t, runRelease(t, path, keep.Kind[New]{}, func(s *keep.Store[New]) { save(t, s, "g", &New{"much"}) }))
	runRelease(t, path, keep.Kind[New]{}, func(s *keep.Store[New]) { require.Equal(t, "much", load(t, s, "g").Gold) })
	_, err = keep.Register(open(t, path, nil), keep.Kind[Old]{Name: "game"})
	require.ErrorContains(t, err, "Gold")
}

type purseOf[T any] struct{ Gold T }
type filledWith[T any] struct{ Gold T }

func (e filledWith[T]) Apply(p *purseOf[T], _ savepoint.Meta) error { p.Gold = e.Gold; return nil }

// fillPurse starts a release of a kind with events, stores a machine, and possibly purges it.
func fillPurse[T any](t *testing.T, path string, o *savepoint.Options, purge bool) error {
	db := open(t, path, o)
	defer db.Close()
	s, err := savepoint.Register(db, savepoint.Kind[purseOf[T]]{Name: "game", Events: savepoint.Events[purseOf[T]]{"filled": filledWith[T]{}}, Unrecorded: true})
	if err == nil {
		_, err = s.Append(t.Context(), "g", filledWith[T]{})
	}
	if err == nil && purge {
		err = s.Purge(t.Context(), "g")
	}
	return err
}

func TestEventSchemaWithoutMachines(t *testing.T) {
	path := tempFile(t)
	require.NoError(t, fillPurse[int](t, path, nil, true))
	out, ok := commandOn(t, "import", path, `{"kind":"game","id":"g","event":"update","data":{"Set":{"a":1}}}`)
	require.False(t, ok, "the command must not turn it into a kind of documents: %s", out)
	require.NoError(t, fillPurse[string](t, path, nil, false))
	require.ErrorContains(t, fillPurse[int](t, path, nil, false), "Gold")
	require.NoError(t, fillPurse[string](t, path, nil, true))
	require.NoError(t, fillPurse[int](t, path, nil, false), "a dropped schema comes back")
	require.ErrorContains(t, fillPurse[string](t, path, nil, false), "Gold")
}

// unclosedEngine lets several databases use one engine.
type unclosedEngine struct{ engine.Engine }

func (unclosedEngine) Close() error { return nil }

func TestSharedSchemaWithoutMachines(t *testing.T) {
	e := unclosedEngine{memory.New()}
	require.NoError(t, fillPurse[int](t, "", &savepoint.Options{Engine: e, Shared: true}, true))
	require.ErrorContains(t, fillPurse[string](t, "", &savepoint.Options{Engine: e, Shared: true}, false), "because of Options.Shared")
	require.NoError(t, fillPurse[string](t, "", &savepoint.Options{Engine: e}, false))
	require.NoError(t, fillPurse[string](t, "", &savepoint.Options{Engine: e, Shared: true}, false))
}
