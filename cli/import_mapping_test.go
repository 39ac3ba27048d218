package cli_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const mappings = "../examples/import/"

// good runs a command that must succeed, and returns what it printed.
func good(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errs := run(t, args...)
	require.Zero(t, code, "%v: %s%s", args, out, errs)
	return out
}

// TestImport_Recorded imports the format in which the original Liap Tui server recorded its games,
// with the lines of different rooms interleaved.
func TestImport_Recorded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rooms.db")
	args := []string{"import", path, mappings + "rooms.jsonl", "-map", mappings + "liaptui.json"}
	assert.Equal(t, "5 records of 2 machines imported, 0 already present\n", good(t, args...))
	assert.Equal(t, "0 records of 2 machines imported, 5 already present\n", good(t, args...))
	shown := good(t, "show", path, "A1", "-json")
	assert.Contains(t, shown, `"seq":4,`)
	assert.Contains(t, shown, `"updated":"2025-12-21T08:00:09.125Z"`)
	assert.Contains(t, shown, `"state":{"game_context":{"player_count":4,"round_number":1},"last_action":{"action_type":"declare","payload":{"value":2},"player_name":"Ann"},`+
		`"phase":"declaration","phase_data":{"current_declarer":"Ann","redeal_multiplier":1,"weak_players":["Bot 3"]},`)
	good(t, "verify", path)

	// Exported lines may be interleaved too; here they are in write order.
	tail := good(t, "tail", path, "-json", "-n", "9")
	mixed, again := filepath.Join(t.TempDir(), "mixed.jsonl"), filepath.Join(t.TempDir(), "again.db")
	require.NoError(t, os.WriteFile(mixed, []byte(tail), 0o600))
	assert.Equal(t, "5 records of 2 machines imported, 0 already present\n", good(t, "import", again, mixed))
	assert.Equal(t, good(t, "show", path, "A1"), good(t, "show", again, "A1"))
	other := strings.ReplaceAll(tail, "08:00:00.25", "08:00:00.26")
	require.NoError(t, os.WriteFile(mixed, []byte(other), 0o600))
	code, _, errs := run(t, "import", again, mixed)
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, "room/A1 already exists with a different history: its record 1 has the time 2025-12-21 08:00:00.250000 UTC")
}

// TestImport_PGN imports chess games.
func TestImport_PGN(t *testing.T) {
	dir := t.TempDir()
	path, game := filepath.Join(dir, "chess.db"), "1858.??.?? Morphy, Paul - Duke Karl / Count Isouard, round ?"
	args := []string{"import", path, mappings + "games.pgn", "-map", mappings + "pgn.json"}
	assert.Equal(t, "58 records of 2 machines imported, 0 already present\n", good(t, args...))
	assert.Equal(t, "0 records of 2 machines imported, 58 already present\n", good(t, args...))
	assert.Contains(t, good(t, "show", path, game, "-json"), `"move":"17 white Rd8#","phase":"over","ply":33,"result":"1-0",`)
	log := good(t, "export", path, game)
	assert.Contains(t, log, `"actor":"Duke Karl / Count Isouard"`)
	assert.Contains(t, log, `"Payload":{"comment":"a weak move, but everybody played it then"}`)
	assert.Contains(t, log, `"Payload":{"variations":["8. Qxb7 Qb4+"]}`)

	for name, c := range map[string]struct{ text, want string }{
		"a comment without end":   {"[White \"a\"]\n1. e4 {x", "the file ends inside a comment: missing '}'"},
		"a tag without end":       {"[White \"a", "the tag White does not end"},
		"a variation without end": {"1. e4 (1. d4 (1. c4)", "a variation is not closed"},
		"one id for two games":    {"1. e4 *\n1. d4 *", "two histories may have the same id"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "games.pgn")
			require.NoError(t, os.WriteFile(file, []byte(c.text), 0o600))
			m := filepath.Join(t.TempDir(), "map.json")
			require.NoError(t, os.WriteFile(m, []byte(`{"form":"pgn","kind":"chess","id":"x","seq":"{record}","events":[{"event":"update","data":{"Set":{"move":"{move}"}}}]}`), 0o600))
			code, _, errs := run(t, "import", filepath.Join(t.TempDir(), "new.db"), file, "-map", m)
			assert.Equal(t, 3, code)
			assert.Contains(t, errs, c.want)
		})
	}
}

// TestImport_MappingErrors checks that a line that does not fit the mapping is reported with its
// line number, not silently skipped.
func TestImport_MappingErrors(t *testing.T) {
	const rest = `"events":[{"if":{"type":"move","to.0":"*"},"event":"update","data":{"Set":{"to":"{to.0}"}}},{"if":{"type":"noise"}}]}`
	const mapped = `{"kind":"k","id":"{room}","time":"{at}",` + rest
	for name, c := range map[string]struct{ mapping, lines, want string }{
		"good":             {mapped, `{"room":7,"type":"move","to":["a"],"at":"2026-12-21T08:00:00Z"}` + "\n" + `{"type":"noise"}`, "1 record of 1 machine imported, 0 already present\n1 line skipped"},
		"no event":         {mapped, "\n" + `{"room":"a","type":"other"}`, "line 2: no entry in the mapping file matches this line"},
		"no value":         {mapped, `{"room":"a","type":"move","to":[]}`, "line 1: no entry in the mapping file"},
		"no id":            {mapped, `{"type":"move","to":["a"]}`, "line 1: no value for the id {room}"},
		"no time":          {mapped, `{"room":"a","type":"move","to":["a"],"at":"soon"}`, "line 1: soon is not a time"},
		"no JSON":          {mapped, `room a`, "line 1: not a JSON object"},
		"an unknown field": {`{"kinds":"k"}`, ``, `unknown field "kinds"`},
		"no kind":          {`{"id":"a",` + rest, ``, "kind, id and events are required"},
		"another form":     {`{"form":"xml","kind":"k","id":"a",` + rest, ``, `form is "xml": use one of "json", "csv", "pgn"`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file, m := filepath.Join(dir, "lines"), filepath.Join(dir, "map.json")
			require.NoError(t, os.WriteFile(file, []byte(c.lines), 0o600))
			require.NoError(t, os.WriteFile(m, []byte(c.mapping), 0o600))
			_, out, errs := run(t, "import", filepath.Join(dir, "new.db"), file, "-map", m)
			assert.Contains(t, out+errs, c.want)
		})
	}
}

// TestImport_Values checks that a time can be a string or a number of seconds, milliseconds or
// microseconds, and that fields missing from a line are omitted.
func TestImport_Values(t *testing.T) {
	dir := t.TempDir()
	path, file, m := filepath.Join(dir, "new.db"), filepath.Join(dir, "lines"), filepath.Join(dir, "map.json")
	require.NoError(t, os.WriteFile(m, []byte(`{"kind":"k","id":"{id}","time":"{at}","events":[{"event":"update","data":{"Set":{
		"by":"{name} of {team}","against":"{other} of {team}","score":{"points":"{points}"},"round":"{round}"}}}]}`), 0o600))
	var lines strings.Builder
	times := map[string]string{"text": `"2025-12-21T08:00:00Z"`, "seconds": "1766304000", "milliseconds": "1766304000000", "microseconds": "1766304000000000"}
	for id, at := range times {
		lines.WriteString(`{"id":"` + id + `","at":` + at + `,"name":"Ann","team":"red","round":1}` + "\n")
	}
	require.NoError(t, os.WriteFile(file, []byte(lines.String()), 0o600))
	good(t, "import", path, file, "-map", m)
	for id := range times {
		shown := good(t, "show", path, id, "-json")
		assert.Contains(t, shown, `"updated":"2025-12-21T08:00:00Z"`)
		assert.Contains(t, shown, `"state":{"by":"Ann of red","round":1}`)
	}
}

// TestMapping_Mistyped checks that import warns about a field that no line has, wherever the
// mapping uses it, but not about a field that some line has.
func TestMapping_Mistyped(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("json", []byte(`{"game":1}`+"\n"+`{"game":1,"move":"e4"}`), 0o600))
	require.NoError(t, os.WriteFile("pgn", []byte("[White \"Ann\"]\n\n1. e4 *\n"), 0o600))
	for _, form := range []string{"json", "pgn"} {
		for _, place := range []string{`"actor":"{NAME}"`, `"if":{"NAME":"*"}`, `"data":{"Reason":"it is {NAME}"}`, `"data":{"Set":{"a":[{"b":"{NAME}"}]}}`} {
			for name, want := range map[string]string{"move": `^$|^savepoint: {move} was missing on 1 line[^\n]*\n$`, "mvoe": "no line had: {mvoe}"} {
				mapping := `{"form":"` + form + `","kind":"k","id":"{game}","events":[{"event":"update",` + strings.ReplaceAll(place, "NAME", name) + `},{"event":"update"}]}`
				require.NoError(t, os.WriteFile("map", []byte(mapping), 0o600))
				code, _, errs := run(t, "import", "new.db", form, "-map", "map")
				require.Zero(t, code, errs)
				assert.Regexp(t, want, errs, mapping)
				require.NoError(t, os.Remove("new.db"))
			}
		}
	}
}
