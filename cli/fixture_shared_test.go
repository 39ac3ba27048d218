package cli_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint/cli"
)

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
