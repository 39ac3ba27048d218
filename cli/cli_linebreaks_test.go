package cli_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

type guestbook struct{ Entries map[string]string }

// signed fails with its own text, in the way that Fail names.
type signed struct{ Text, Fail string }

func (e signed) Apply(g *guestbook, m savepoint.Meta) error {
	switch e.Fail {
	case "error":
		return errors.New(e.Text)
	case "panic":
		panic(e.Text)
	}
	g.Entries = map[string]string{e.Text: m.Actor}
	return nil
}

func TestLineBreaksOfPlayersStartNoLine(t *testing.T) {
	const text = `one\nforged`
	k := savepoint.Kind[guestbook]{Name: "book", Events: savepoint.Events[guestbook]{"signed": signed{}}}
	k.Validate = func(g *guestbook) error {
		if g.Entries["invalid"] != "" {
			return errors.New(g.Entries["invalid"])
		}
		return nil
	}
	path := filepath.Join(t.TempDir(), "book.db")
	run := func(input string, args ...string) (status int, printed string) {
		var out strings.Builder
		status = cli.Run(t.Context(), args, strings.NewReader(input), &out, &out, cli.Kind(k))
		return status, out.String()
	}
	staysText := func(_ int, printed string) {
		t.Helper()
		assert.Contains(t, printed, "one?forged")
		assert.Equal(t, strings.Count(printed, "forged"), strings.Count(printed, "one?forged")+strings.Count(printed, text), printed)
	}
	line := func(fields string) string { return `{"kind":"book","id":"g",` + fields + "}\n" }

	staysText(run(line(`"event":"signed","data":{"Text":"`+text+`","Fail":"error"}`), "import", path))
	staysText(run(line(`"event":"signed","data":{"Text":"`+text+`","Fail":"panic"}`), "import", path))
	staysText(run(line(`"event":"_replaced","data":{"Entries":{"invalid":"`+text+`"}}`), "import", path))
	staysText(run(line(`"event":"_replaced","reason":"base","seq":5,"snapshot":{},"data":{"Entries":{"invalid":"`+text+`"}}`), "import", path))

	status, printed := run(line(`"event":"signed","actor":"`+text+`","data":{"Text":"`+text+`"}`), "import", path)
	require.Zero(t, status, printed)
	staysText(run("", "redact", path, "g", "1", "-actor"))
}
