package csvfile_test

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/cli/internal/csvfile"
)

const limit = 1 << 20

// read returns the columns game_id and note of each row.
func read(in io.Reader) (rows [][2]string, err error) {
	r := csvfile.NewReader(in, limit)
	for err = r.ReadHeader([]string{"game_id", "note"}); err == nil; {
		var row map[string]string
		if row, err = r.Read(); err == nil {
			rows = append(rows, [2]string{row["game_id"], row["note"]})
		}
	}
	if errors.Is(err, io.EOF) {
		return rows, nil
	}
	return rows, fmt.Errorf("line %d: %w", r.Line, err)
}

func TestReader_Layouts(t *testing.T) {
	for name, text := range map[string]string{
		"commas":            "game_id,note\n007,a b\n8,\n",
		"semicolons":        "game_id;note;a,b,c,d\n007;a b;1,5\n8;;",
		"tabs":              "game_id\tnote\n007\ta b\n8\t\n",
		"declared":          "sep=:\r\ngame_id:note\r\n007:a b\r\n8:\r\n",
		"CR":                "game_id,note\r007,a b\r8,\r",
		"quotes":            "\"game_id\",\"note\"\n\"007\", \"a b\" \n\"8\",\"\"",
		"titles":            "\"Games, 19\" boards\nnote,\n,\n\ngame_id,note\n007,a b\n8,\n",
		"blank rows":        "game_id,note,,\n\n007,a b,,\n  \n8,\n,,,\n",
		"other spelling":    "Note,Game ID\na b,007\n,8\n",
		"exact name wins":   "NOTE,note,game_id\nx,a b,007\nx,,8\n",
		"unused duplicates": "n,game_id,n,note\n1,007,2,a b\n1,8,2,\n",
		"concatenated":      "game_id,note\n007,a b\n\uFEFF\"game_id\",note\n8,\n",
		"psql unaligned":    "game_id|note|json\n007|a b|{\"a\": \"b\"}\n8||\n(2 rows)\n",
		"psql aligned":      " game_id | note \n---------+------\n 007     | a b\n 8       | \n(2 rows)\n\n",
	} {
		rows, err := read(strings.NewReader(text))
		assert.NoError(t, err, name)
		assert.Equal(t, [][2]string{{"007", "a b"}, {"8", ""}}, rows, name)
	}
}

func TestReader_Errors(t *testing.T) {
	const start = "game_id,note\r\n1,\"two\r\nlines\"\r\n"
	for text, want := range map[string]string{
		start + "2":                             "line 4: the row has only 1 of the header's 2 cells",
		start + "2,1,5":                         "line 4: the row has 3 cells",
		start + "2,1,":                          "line 4: the row has 3 cells",
		start + "2,\"open\n3,x\n":               "line 4: the quote that opens cell 2 is never closed",
		start + "2,\"open\n3,\"x\"\n":           "line 4: text follows the closing quote of cell 2",
		start + "2,\"a\nf\xFCnf\"":              `line 5: character 2: invalid text after "f"`,
		"\nt\xEFtle\ngame_id,note\n1,a\n":       `line 2: character 2: invalid text after "t"`,
		start + strings.Repeat(",", 20000):      "line 4: the row has more than 16384 cells",
		"game_id,note,\n1,a,b\n":                "line 2: the row has 3 cells",
		"\nnote,game_id,note\n":                 `line 2: columns 1 and 3 are both named "note"`,
		"1,a,b\ngame_id,note,other\n2,a,b\n":    "line 1: it looks like data, but the header is on line 2",
		"1,a\n2,b\n":                            "line 1: no CSV header",
		"title\nn\xF6te,game\n":                 "line 2: character 2",
		"game_id,note,gr\xF6\xDFe\n1,plain,2\n": "line 1: character 16",
	} {
		_, err := read(strings.NewReader(text))
		assert.ErrorContains(t, err, want, "%.80q", text)
	}
}

// endless is an infinite stream of one byte.
type endless struct {
	c    byte
	read int
}

func (e *endless) Read(p []byte) (int, error) {
	if e.read += len(p); e.read > 2*limit {
		return 0, errors.New("read far past the limit")
	}
	for i := range p {
		p[i] = e.c
	}
	return len(p), nil
}

func TestReader_StopsAtTheLimit(t *testing.T) {
	for _, c := range []struct {
		start string
		rest  byte
		want  string
	}{
		{"game_id,note\n1,\"", '\n', "line 2: the quote that opens cell 2 is not closed within 1.0 MiB"},
		{"game_id,note\n1,", 'x', "line 2: the row is longer than 1.0 MiB"},
		{"game_id,note\n1,\"a\"", ' ', "line 2: the row is longer than 1.0 MiB"},
		{"", 'x', "line 1: no CSV header"},
	} {
		_, err := read(io.MultiReader(strings.NewReader(c.start), &endless{c: c.rest}))
		assert.ErrorContains(t, err, c.want)
	}
}

// FuzzReader checks that no input panics, and that any text survives being written as a cell.
func FuzzReader(f *testing.F) {
	for i, seed := range []string{"", " a ", "a\n\"b\",;|\t", "\"", "sep=;\ngame_id;note\n1;\"x", "a\rb"} {
		f.Add(seed, uint8(i))
	}
	f.Fuzz(func(t *testing.T, note string, separator uint8) {
		read(strings.NewReader(note))
		read(strings.NewReader("game_id,note\n" + note))
		note = strings.ToValidUTF8(strings.ReplaceAll(note, "\x00", ""), "")
		if len(note) > limit/4 {
			return
		}
		var file strings.Builder
		w := csv.NewWriter(&file)
		w.Comma = rune(",;\t|"[separator%4])
		require.NoError(t, w.WriteAll([][]string{{"game_id", "note"}, {"1", note}}))
		rows, err := read(strings.NewReader(file.String()))
		require.NoError(t, err)
		require.Equal(t, [][2]string{{"1", strings.ReplaceAll(note, "\r\n", "\n")}}, rows)
	})
}
