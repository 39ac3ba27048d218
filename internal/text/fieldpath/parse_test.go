package fieldpath

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// TestSpellings pins what each spelling means to each command. A result lists the names with | after
// each, and then what follows the path. A meaning must never change, and set must go on rejecting
// what it rejects. redact tries dotted first, and then log; the search tries dotted last.
func TestSpellings(t *testing.T) {
	const bad = "malformed"
	describe := func(p Path, rest string, err error) string {
		if err != nil {
			return bad
		}
		return strings.Join(append(p.Names(), rest), "|")
	}
	for _, c := range []struct{ text, set, log, search, dotted string }{
		{`A.1.b`, `A|1|b|`, `A|1|b|`, `A|1|b|`, `A|1|b|`},
		{`A[1].b`, `A|1|b|`, `A|1|b|`, `A|1|b|`, `A[1]|b|`},
		{`[-1][3–7]`, `-1|3–7|`, `-1|3–7|`, `-1|3–7|`, `[-1][3–7]|`},
		{`A["b.c =\"]"]`, `A|b.c ="]|`, `A|b.c ="]|`, `A|b.c ="]|`, `A["b|c =\"]"]|`},
		{`A[b.c d]`, `A|b.c d|`, `A|b.c d|`, `A|b.c d|`, `A[b|c d]|`},
		{`A[ b ]`, `A| b |`, `A| b |`, `A| b |`, `A[ b ]|`},

		// Spaces and operators
		{`A.b c`, `A|b c|`, `A|b c|`, `A|b| c`, `A|b c|`},
		{`A . b`, `A|b|`, `A|b|`, `A| . b`, `A | b|`},
		{`A[0] .b`, `A|0|b|`, `A|0|b|`, `A|0| .b`, `A[0] |b|`},
		{"A\u00a0.b", `A|b|`, "A\u00a0|b|", "A\u00a0|b|", "A\u00a0|b|"},
		{`A.b,c<d`, `A|b,c<d|`, `A|b,c<d|`, `A|b|,c<d`, `A|b,c<d|`},
		{`A =1`, `A|=1`, bad, `A| =1`, `A =1|`},

		// Quotes
		{`"A.b c"`, `"A|b c"|`, `A|b c|`, `A|b c|`, `"A|b c"|`},
		{`"A`, `"A|`, bad, bad, `"A|`},
		{`A."b"`, `A|"b"|`, `A|"b"|`, `A||"b"`, `A|"b"|`},

		// Empty names
		{``, bad, bad, bad, `|`},
		{`A[""]`, `A||`, `A||`, `A||`, `A[""]|`},
		{`.A`, `A|`, `|A|`, `|A|`, `|A|`},
		{`.[0]`, bad, `||0|`, `||0|`, `|[0]|`},
		{`A..b`, bad, `A||b|`, `A||b|`, `A||b|`},
		{`A.`, bad, `A||`, `A||`, `A||`},

		// The entire state
		{`(state)`, `(state)|`, ``, ``, `(state)|`},
		{`(value).A`, `(value)|A|`, `A|`, `A|`, `(value)|A|`},
		{`["(state)"]`, `(state)|`, `(state)|`, `(state)|`, `["(state)"]|`},

		// Broken brackets
		{`A[`, bad, bad, bad, `A[|`},
		{`A[]`, bad, bad, bad, `A[]|`},
		{`A[0]b`, bad, bad, bad, `A[0]b|`},
		{`A["b]`, bad, bad, bad, `A["b]|`},
		{`A["b"`, bad, bad, bad, `A["b"|`},
		{`A["\q"]`, bad, bad, bad, `A["\q"]|`},
	} {
		p, err := Parse(c.text)
		assert.Equal(t, c.log, describe(p, "", err), "log %s", c.text)
		assert.Equal(t, c.set, describe(CutAssignment(c.text)), "set %s", c.text)
		assert.Equal(t, c.search, describe(CutCondition(c.text)), "search %s", c.text)
		assert.Equal(t, c.dotted, describe(Dotted(c.text), "", nil), "dotted %s", c.text)
	}
}

func TestPath_String(t *testing.T) {
	for typed, want := range map[string]string{
		`A[1].b`:     `A[1].b`,
		`A.1["2"]`:   `A.1["2"]`,
		`.-1`:        `-1`,
		`A.Bot 1 .b`: `A["Bot 1"].b`,
		`A[b.c]`:     `A["b.c"]`,
		`(state)`:    `["(state)"]`,
		`"A"`:        `["\"A\""]`,
	} {
		p, _, err := CutAssignment(typed)
		assert.NoError(t, err)
		assert.Equal(t, want, p.String())
	}
}
