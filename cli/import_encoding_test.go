package cli_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/liap-tui/savepoint/cli"
)

// encoded returns text in the named encoding.
func encoded(t *testing.T, name, text string) string {
	t.Helper()
	e, err := htmlindex.Get(name)
	require.NoError(t, err)
	text, err = e.NewEncoder().String(text)
	require.NoError(t, err)
	return text
}

// An inputFormat is a format that import reads. Its text has two games, with NAME1 on an earlier
// line than NAME2, which is on line 4.
type inputFormat struct {
	text    string
	mapping string
}

const mappedNames = `{"kind":"room","id":"{id}","seq":"{seq}","time":"{time}","actor":"{name}","events":[{"event":"update","data":{"Set":{"n":1}}}]}`

// inputFormats returns each format that import reads.
func inputFormats(t *testing.T) map[string]inputFormat {
	const events = `{"kind":"room","id":"a","seq":1,"time":"2026-01-01T00:00:00Z","actor":"NAME1","event":"update","data":{"Set":{"n":1}}}` + "\n\n\n" +
		`{"kind":"room","id":"b","seq":1,"time":"2026-01-01T00:00:00Z","actor":"NAME2","event":"update","data":{"Set":{"n":1}}}` + "\n"
	path := filepath.Join(t.TempDir(), "from.db")
	code, _, errs := withPurses(t, events, "import", path)
	require.Zero(t, code, errs)
	export := good(t, "export", path)
	second := strings.LastIndex(export[:strings.Index(export, "NAME2")], "\n")
	export = export[:second] + strings.Repeat("\n", 2-strings.Count(export[:second], "\n")) + export[second:]
	chess, err := os.ReadFile(mappings + "pgn.json")
	require.NoError(t, err)
	return map[string]inputFormat{
		"events":     {events, ""},
		"export":     {export, ""},
		"JSON lines": {strings.ReplaceAll(events, "actor", "name"), mappedNames},
		"CSV":        {"id,seq,time,name\r\na,1,2026-01-01,NAME1\r\n\r\nb,1,2026-01-01,NAME2\r\n", mappedNames},
		"PGN":        {"[Date \"2026.01.01\"][White \"NAME1\"]\n1. e4 *\n[Date \"2026.01.02\"]\n[White \"NAME2\"]\n1. d4 *\n", string(chess)},
	}
}

// with returns the format's text with the given names.
func (f inputFormat) with(first, second string) string {
	return strings.NewReplacer("NAME1", first, "NAME2", second).Replace(f.text)
}

// importInto imports input into the database at path, from a file or through a pipe.
func (f inputFormat) importInto(t *testing.T, path, input string, pipe bool, flags ...string) (code int, stderr string) {
	t.Helper()
	dir := t.TempDir()
	args := append([]string{"import", path}, flags...)
	if f.mapping != "" {
		args = append(args, "-map", filepath.Join(dir, "map.json"))
		require.NoError(t, os.WriteFile(args[len(args)-1], []byte(f.mapping), 0o600))
	}
	if !pipe {
		args = append(args, filepath.Join(dir, "input"))
		require.NoError(t, os.WriteFile(args[len(args)-1], []byte(input), 0o600))
	}
	var errs bytes.Buffer
	code = cli.Run(t.Context(), args, iotest.HalfReader(strings.NewReader(input)), io.Discard, &errs)
	return code, errs.String()
}

// stored returns the records that an import of input into a new database stores.
func (f inputFormat) stored(t *testing.T, input string, pipe bool, flags ...string) (records, stderr string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "new.db")
	code, errs := f.importInto(t, path, input, pipe, flags...)
	require.Zero(t, code, "%v: %s", flags, errs)
	return recordsOf(t, path), errs
}

// TestImport_Encoding checks that each format stores the same records in any encoding as in UTF-8.
func TestImport_Encoding(t *testing.T) {
	t.Parallel()
	for name, f := range inputFormats(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for n, c := range []struct{ encoding, player string }{
				{"latin1", "Jörg – Œuf"},
				{"Windows-1251", "Таль"},
				{"shift_jis", "羽生 ソ表"}, // some of these bytes are backslashes in ASCII
				{"utf-16le", "🎲 \uFFFD"},
				{"utf-16be", "\uFFFD 🎲"},
			} {
				text := f.with(c.player, c.player+" II")
				want, _ := f.stored(t, text, false)
				require.Contains(t, want, c.player+" II")
				got, errs := f.stored(t, encoded(t, c.encoding, text), n%2 == 0, "-encoding", c.encoding)
				assert.Equal(t, want, got, c.encoding)
				assert.NotContains(t, errs, "-encoding")
			}
		})
	}
}

// TestImport_InvalidText checks that each format rejects invalid text with its line and the flag,
// and that a file leaves nothing behind.
func TestImport_InvalidText(t *testing.T) {
	t.Parallel()
	for name, f := range inputFormats(t) {
		text := f.with("Ann", "B§b")
		spoiled := func(encoding, mark, invalid string) string {
			return strings.Replace(encoded(t, encoding, mark+text), encoded(t, encoding, "§"), invalid, 1)
		}
		for _, c := range []struct{ input, flag, want string }{
			{encoded(t, "latin1", text), "", `line 4: .*invalid text after ".*B": the input is not valid UTF-8: name its encoding with -encoding`},
			{encoded(t, "utf-16le", text), "", "line 1: .*a NUL character.* name its encoding with -encoding"},
			{encoded(t, "utf-16be", text), "", "line 1: .*a NUL character.* name its encoding with -encoding"},
			{encoded(t, "utf-16le", text), "latin1", "line 1: .*a NUL character.* not valid windows-1252: .* -encoding"},
			{encoded(t, "latin1", text), "utf-8", "line 4: .* not valid utf-8: .* -encoding"},
			{spoiled("latin1", "", "\x81"), "latin1", "line 4: .* not valid windows-1252: .* -encoding"},
			{spoiled("shift_jis", "", "\x85\x40"), "shift_jis", "line 4: .* not valid shift_jis: .* -encoding"},
			{spoiled("utf-16be", "", "\xDE\x00"), "utf-16be", "line 4: .* not valid utf-16be: .* -encoding"},
			{spoiled("utf-16le", "\uFEFF", "\x3D\xD8"), "", "line 4: .* not valid utf-16le, which its byte order mark declares: .* -encoding"},
			{spoiled("utf-8", "\uFEFF", "\xF6"), "latin1", "line 4: .* not valid utf-8, which its byte order mark declares: .* -encoding"},
		} {
			path := filepath.Join(t.TempDir(), "new.db")
			code, errs := f.importInto(t, path, c.input, false, "-encoding", c.flag)
			assert.Equal(t, 3, code, name)
			assert.Regexp(t, c.want, errs, name)
			assert.NoFileExists(t, path, "%s: %s", name, errs)
		}
	}
}

// TestImport_RepeatWithEncoding checks that an import that was rejected for its encoding can be
// finished with the flag.
func TestImport_RepeatWithEncoding(t *testing.T) {
	t.Parallel()
	for name, f := range inputFormats(t) {
		// In Latin-1, the first name of the file is valid UTF-8 by accident.
		for pipe, text := range map[bool]string{false: f.with("Ã¼", "Jörg"), true: f.with("Ann", "Jörg")} {
			want, _ := f.stored(t, text, false)
			path, input := filepath.Join(t.TempDir(), "new.db"), encoded(t, "latin1", text)
			code, errs := f.importInto(t, path, input, pipe)
			assert.Equal(t, 3, code, name)
			assert.Regexp(t, "line 4: .* -encoding", errs, name)
			assert.Equal(t, pipe && name != "export", strings.Contains(errs, "the earlier lines of the pipe were stored as utf-8"), "%s: %s", name, errs)
			code, errs = f.importInto(t, path, input, pipe, "-encoding", "latin1")
			require.Zero(t, code, "%s: %s", name, errs)
			assert.Equal(t, want, recordsOf(t, path), name)
		}
	}
}

// TestImport_MarkAndFlag checks that a byte order mark takes precedence over -encoding, with a note
// if the two differ.
func TestImport_MarkAndFlag(t *testing.T) {
	t.Parallel()
	f := inputFormats(t)["CSV"]
	text := f.with("Jörg", "Zoë")
	want, _ := f.stored(t, text, false)
	for _, c := range []struct{ mark, flag string }{{"utf-8", "latin1"}, {"utf-16be", "utf-16le"}, {"utf-16le", "utf-16le"}} {
		got, errs := f.stored(t, encoded(t, c.mark, "\uFEFF"+text), false, "-encoding", c.flag)
		assert.Equal(t, want, got, c.mark)
		assert.Equal(t, c.mark != c.flag, strings.Contains(errs, "the input is read as "+c.mark+", because its byte order mark"), errs)
	}
}

func TestImport_UnknownEncoding(t *testing.T) {
	for _, name := range []string{"latin-99", "iso-2022-kr"} {
		code, _, errs := run(t, "import", filepath.Join(t.TempDir(), "new.db"), "-encoding", name)
		assert.Equal(t, 2, code)
		assert.Contains(t, errs, `-encoding: unknown encoding "`+name)
	}
}

// TestImport_SurrogateEscapes checks each place in which an import reads JSON.
func TestImport_SurrogateEscapes(t *testing.T) {
	t.Parallel()
	formats := inputFormats(t)
	formats["JSON in a cell"] = inputFormat{"id,seq,time,cell\n\n\na,1,2026-01-01,\"{\"\"name\"\":\"\"NAME2\"\"}\"", strings.Replace(mappedNames, "{name}", "{cell.name}", 1)}
	for _, name := range []string{"events", "export", "JSON lines", "JSON in a cell"} {
		f := formats[name]
		code, errs := f.importInto(t, filepath.Join(t.TempDir(), "new.db"), f.with("Ann", `\ud83c`), false)
		assert.Equal(t, 3, code, name)
		assert.Regexp(t, `line 4: .*\\ud83c is an unpaired UTF-16 surrogate`, errs, name)
		got, _ := f.stored(t, f.with("Ann", `\ud83c\udfb2\ufffd`), false)
		assert.Contains(t, got, "🎲\uFFFD", name)
	}
	f := formats["CSV"]
	f.mapping = strings.Replace(f.mapping, "{name}", `{name}\ud83c`, 1)
	code, errs := f.importInto(t, filepath.Join(t.TempDir(), "new.db"), f.text, false)
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, `map.json: line 1: \ud83c is an unpaired UTF-16 surrogate`)
}

// TestImport_ByteOrderMarks imports the same lines and mapping in each encoding that Windows uses.
func TestImport_ByteOrderMarks(t *testing.T) {
	t.Parallel()
	forms := map[string]func(string) string{
		"a mark": func(s string) string { return "\uFEFF" + s },
		"UTF-16": func(s string) string {
			b := []byte{0xFF, 0xFE}
			for _, u := range utf16.Encode([]rune(s)) {
				b = append(b, byte(u), byte(u>>8))
			}
			return string(b)
		},
	}
	dir := t.TempDir()
	m := filepath.Join(dir, "map.json")
	for name, saved := range forms {
		for _, args := range [][]string{nil, {"-map", m}} {
			require.NoError(t, os.WriteFile(m, []byte(saved(`{"kind":"room","id":"{id}","events":[{"event":"update","data":{"Set":{"n":"{data.Set.n}"}}}]}`)), 0o600))
			path := filepath.Join(t.TempDir(), "new.db")
			code, _, errs := withPurses(t, saved(`{"kind":"room","id":"Müller 🎲","event":"update","data":{"Set":{"n":"é"}}}`+"\r\n"), append([]string{"import", path}, args...)...)
			require.Zero(t, code, "%s: %s", name, errs)
			assert.Contains(t, good(t, "show", path, "Müller 🎲", "-json"), `"state":{"n":"é"}`, name)
		}
	}
	code, out, errs := withPurses(t, "\uFEFF\n\n", "import", filepath.Join(dir, "none.db"))
	assert.Zero(t, code)
	assert.Contains(t, out+errs, "the input contains no records")
	assert.NoFileExists(t, filepath.Join(dir, "none.db"))
}
