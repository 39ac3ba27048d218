package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// An importDesk imports texts into one database.
type importDesk struct {
	t       *testing.T
	path    string
	options savepoint.Options
}

func newImportDesk(t *testing.T) *importDesk {
	return &importDesk{t: t, path: filepath.Join(t.TempDir(), "games.db"), options: savepoint.Options{Journal: -1}}
}

// add imports a file with the given text, and returns the outcome, the output and the messages.
func (d *importDesk) add(mapping, text string) string {
	dir := filepath.Dir(d.path)
	m, file := filepath.Join(dir, "map.json"), filepath.Join(dir, "input")
	require.NoError(d.t, os.WriteFile(m, []byte(mapping), 0o600))
	require.NoError(d.t, os.WriteFile(file, []byte(text), 0o600))
	var out, messages strings.Builder
	options := d.options
	code := cli.Run(d.t.Context(), []string{"import", d.path, file, "-map", m}, nil, &out, &messages, cli.Options(&options))
	if code != 0 {
		return "failed: " + messages.String()
	}
	return "ok: " + out.String() + messages.String()
}

func bundledPGN(t *testing.T) string {
	text, err := os.ReadFile(mappings + "pgn.json")
	require.NoError(t, err)
	return string(text)
}

// blitz returns a game of Ann and Bob that has no round, but the given tag.
func blitz(tag, value, moves string) string {
	return fmt.Sprintf("[Date \"2025.06.01\"]\n[Round \"-\"]\n[White \"Ann\"]\n[Black \"Bob\"]\n[%s %q]\n\n%s 1-0\n\n", tag, value, moves)
}

// byRound returns a mapping that names games as earlier releases did if they had no UTCTime or Time.
func byRound(mapping string) string {
	return strings.ReplaceAll(mapping, "{name}", "{tags.Date} {tags.White} - {tags.Black}, round {tags.Round}")
}

const movesOnly = `{"form":"pgn","kind":"chess","id":"{name}","seq":"{ply}",
	"events":[{"if":{"move":"*"},"event":"update","data":{"Set":{"move":"{move}"}}},{}]}`

func TestImport_Rematches(t *testing.T) {
	t.Parallel()
	for _, tag := range []string{"StartTime", "EndTime"} {
		d := newImportDesk(t)
		first, second := blitz(tag, "9:00:00 PDT", "1. e4 e5"), blitz(tag, "9:10:00 PDT", "1. e4 e5")
		assert.Equal(t, "ok: 8 records of 2 machines imported, 8 already present\n", d.add(bundledPGN(t), first+second+first+first))
		assert.Equal(t, "ok: 0 records of 2 machines imported, 8 already present\n", d.add(bundledPGN(t), second+first))
		assert.Contains(t, good(t, "ls", d.path), "2025.06.01 Ann - Bob, 9:10:00 PDT")
	}
}

// A game that is stored under its round is not stored again under its time of day, and a rematch is
// not mistaken for it.
func TestImport_GamesUnderFormerNames(t *testing.T) {
	t.Parallel()
	bundled := bundledPGN(t)
	old, rematch := blitz("EndTime", "9:00:00", "1. e4 e5 2. f4"), blitz("EndTime", "9:10:00", "1. e4 e5 2. d4")
	titled := strings.Replace(movesOnly, `"move":"{move}"`, `"move":"{move}","title":"{name}","tags":"{tags}"`, 1)
	for name, c := range map[string]struct {
		mapping  string
		strategy savepoint.Strategy
		records  int // of each game
	}{
		"bundled":         {mapping: bundled, records: 5},
		"longer ID":       {mapping: strings.Replace(bundled, `"{name}"`, `"{name} {tags.EndTime}"`, 1), records: 5},
		"no records":      {mapping: bundled, strategy: savepoint.SnapshotOnly, records: 5},
		"no tags":         {mapping: movesOnly, records: 3},
		"name in both":    {mapping: titled, records: 3},
		"name in data":    {mapping: strings.Replace(titled, `"id":"{name}"`, `"id":"{tags.EndTime}"`, 1), records: 3},
		"without any seq": {mapping: strings.Replace(bundled, `"seq": "{record}",`, "", 1), records: 5},
	} {
		t.Run(name, func(t *testing.T) {
			d := newImportDesk(t)
			d.options.Strategy = c.strategy
			require.Contains(t, d.add(byRound(c.mapping), old), "ok: ")
			assert.Contains(t, d.add(c.mapping, old), fmt.Sprintf("ok: 0 records of 1 machine imported, %d already", c.records))
			assert.Contains(t, d.add(c.mapping, rematch+old), fmt.Sprintf("ok: %d records of 2 machines imported, %d already", c.records, c.records))
			assert.Contains(t, d.add(c.mapping, old+rematch), "ok: 0 records of 2 machines")
		})
	}

	t.Run("interrupted", func(t *testing.T) {
		withResult := strings.Replace(movesOnly, "{}]", `{"if":{"result":"*"},"event":"update","data":{"Set":{"result":"{result}"}}},{}]`, 1)
		withResult = strings.Replace(withResult, `"seq":"{ply}",`, "", 1)
		for _, c := range []struct{ before, now, want string }{
			{titled, titled, "ok: 1 record of 1 machine imported, 2 already"},
			{movesOnly, withResult, "ok: 2 records of 1 machine imported, 2 already"},
		} {
			d := newImportDesk(t)
			require.Contains(t, d.add(byRound(c.before), strings.Replace(old, "2. f4", "", 1)), "ok: ")
			assert.Contains(t, d.add(c.now, old), c.want)
		}
	})
	t.Run("edited", func(t *testing.T) {
		d := newImportDesk(t)
		require.Contains(t, d.add(byRound(bundled), old), "ok: ")
		assert.Contains(t, d.add(bundled, strings.Replace(old, "f4", "f4 {bold}", 1)), "round - already exists with a different history")
	})
	t.Run("neither records nor tags", func(t *testing.T) {
		d := newImportDesk(t)
		d.options.Strategy = savepoint.SnapshotOnly
		require.Contains(t, d.add(byRound(movesOnly), old), "ok: ")
		longer := blitz("EndTime", "9:20:00", "1. c4 c5 2. g3 g6")
		assert.Contains(t, d.add(movesOnly, longer+old), "ok: 4 records of 2 machines imported, 3 already")
		assert.Contains(t, d.add(movesOnly, old+rematch), "may be this game or an earlier one")
	})
}

func TestImport_RepeatsInOneFile(t *testing.T) {
	t.Parallel()
	const mapping = `{"kind":"doc","id":"{id}","seq":"{n}","events":[{"event":"update","data":{"Set":{"v":"{v}"}}}]}`
	const conflict = "conflict: this line and an earlier line are both record "
	for rows, want := range map[string]string{ // Each row is id,n,v,table.
		"a,1,x,1 a,2,y,1 a,1,x,1 a,2,y,1":                         "ok: 2 records of 1 machine imported, 2 already",
		"a,1,x,1 a,1,x,1 a,2,y,1 a,2,y,1 a,1,x,1 a,1,x,1 a,2,y,1": "ok: 2 records of 1 machine imported, 5 already",
		"a,5,x,1 a,9,y,1 a,5,x,1 b,1,x,1 a,9,y,1 a,10,z,1":        "ok: 4 records of 2 machines imported, 2 already",
		"a,1,x,1 a,1,y,2":                                 "line 3: " + conflict + "1 .*differ in {table}, {v}",
		"a,1,x,1 a,2,y,1 a,2,z,1":                         "line 4: " + conflict + "2",
		"a,1,x,1 a,2,y,1 a,1,x,2 a,2,z,2":                 "line 4: " + conflict + `1 .*differ in {table}\)`,
		"a,1,x,1 a,2,y,1 a,3,z,1 a,1,x,2 a,2,q,2 a,3,z,2": "line 5: " + conflict + "1",
		"a,1,x,1 a,2,y,1 a,3,z,1 a,1,x,1 a,2,q,1":         "line 5: " + conflict + "1 .*only a part",
	} {
		d := newImportDesk(t)
		assert.Regexp(t, want, d.add(mapping, "id,n,v,table\n"+strings.ReplaceAll(rows, " ", "\n")+"\n"), rows)
		if !strings.HasPrefix(want, "ok") {
			assert.NoFileExists(t, d.path, rows)
		}
	}
	assert.Contains(t, newImportDesk(t).add(bundledPGN(t), blitz("Board", "1", "1. e4")+blitz("Board", "2", "1. e4")), "(they differ in {tags.Board})")
}

// Without tags or a result, the records of a short game can equal the first ones of another game.
func TestImport_GamesThatBeginAlike(t *testing.T) {
	t.Parallel()
	long, short := blitz("EndTime", "9:00:00", "1. e4 e5 2. f4"), blitz("EndTime", "9:10:00", "1. e4")
	t.Run("a shorter rematch", func(t *testing.T) {
		d := newImportDesk(t)
		require.Contains(t, d.add(byRound(movesOnly), long), "ok: ")
		assert.Contains(t, d.add(movesOnly, short+long), "ok: 1 record of 2 machines imported, 3 already")
	})
	t.Run("a longer rematch", func(t *testing.T) {
		d := newImportDesk(t)
		require.Contains(t, d.add(byRound(movesOnly), short), "ok: ")
		assert.Regexp(t, "(?s)^ok: 3 records of 1 machine imported, 0 already.*another game", d.add(movesOnly, long))
		assert.Contains(t, d.add(movesOnly, long+short), "ok: 0 records of 2 machines imported, 4 already")
	})
	t.Run("a game that was changed since", func(t *testing.T) {
		dated := strings.Replace(movesOnly, `"seq"`, `"time":"{time}","seq"`, 1)
		for mapping, change := range map[string]string{movesOnly: `"_deleted"`, dated: `"update","data":{"Set":{"seen":true}}`} {
			d := newImportDesk(t)
			require.Contains(t, d.add(byRound(mapping), long), "ok: ")
			line := `{"kind":"chess","id":"2025.06.01 Ann - Bob, round -","seq":4,"event":` + change + "}"
			var out strings.Builder
			require.Zero(t, cli.Run(t.Context(), []string{"import", d.path}, strings.NewReader(line), &out, &out), "%s", &out)
			assert.Contains(t, d.add(mapping, long), "ok: 0 records of 1 machine")
		}
	})
	t.Run("the former name is that of another game in the file", func(t *testing.T) {
		for _, mapping := range []string{movesOnly, bundledPGN(t)} {
			for _, moves := range []string{"1. e4", "1. d4 d5 2. c4 c6"} {
				assert.Regexp(t, `^ok: \d+ records of 2 machines imported, 0 already`, newImportDesk(t).add(mapping, blitz("Site", "club", moves)+long))
			}
		}
	})
	t.Run("one name", func(t *testing.T) {
		for _, moves := range []string{"1. e4", "1. e4 e5"} {
			assert.Contains(t, newImportDesk(t).add(movesOnly, blitz("Board", "1", moves)+blitz("Board", "2", "1. e4 e5")), "(they differ in {tags.Board})")
		}
	})
	t.Run("one ID in a table", func(t *testing.T) {
		const mapping = `{"kind":"doc","id":"{id}","seq":"{n}","events":[{"event":"update","data":{"Set":{"v":"{v}"}}}]}`
		const rows = "row,id,n,v,at\n1,a,1,x,2025-06-01T09:00:00Z\n2,a,1,x,2025-06-01T09:00:00Z\n3,a,2,y,2025-06-01T09:01:00Z\n"
		assert.Contains(t, newImportDesk(t).add(mapping, rows), "(they differ in {row})")
		timed := strings.Replace(mapping, `"seq"`, `"time":"{at}","seq"`, 1)
		assert.Contains(t, newImportDesk(t).add(timed, rows), "ok: 2 records of 1 machine imported, 1 already")
	})
}
