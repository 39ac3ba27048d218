package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

// scores is unrecorded, so that a command needs its types or a server to compute a state.
var scores = savepoint.Kind[score]{Name: "score", Events: scoreKind.Events, Unrecorded: true}

func runWith(t *testing.T, options []cli.Option, args ...string) (code int, output string) {
	t.Helper()
	var out bytes.Buffer
	code = cli.Run(t.Context(), args, strings.NewReader(""), &out, &out, options...)
	return code, strings.ReplaceAll(out.String(), `": `, `":`)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
