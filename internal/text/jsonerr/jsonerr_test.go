package jsonerr

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

const valid = `{"a": [1, -2.5e+3, true, null, {}], "b": "é😀\n\u00e9\ud83d\ude00\ud800x"}`

func TestSyntax_EveryPrefix(t *testing.T) {
	for n := range len(valid) + 1 {
		assert.NoError(t, Syntax([]byte(valid[:n])), valid[:n])
	}
}

// A control character is invalid everywhere in JSON.
func TestIndex_EveryPosition(t *testing.T) {
	for n := range len(valid) + 1 {
		text := valid[:n] + "\x01" + valid[n:]
		assert.Equal(t, n, Index([]byte(text)), "%q", text)
	}
}

// In each text, ^ marks the expected index.
func TestIndex_Typos(t *testing.T) {
	for _, marked := range []string{
		"^", "^ \n", "{}^\n", "[1,^\n", "[tr^", "{}\n^}", "{} ^{}",
		"[1,\n^]", "[1 ^2]", "{^1:2}", "[^“a”]", `["C:\u^sers"]`, `{"a":^}`,
	} {
		before, after, _ := strings.Cut(marked, "^")
		assert.Equal(t, len(before), Index([]byte(before+after)), "%q", marked)
	}
}
