package cli_test

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
)

type sparseBoard struct{ Squares [64]*struct{ Name string } }

type sparseMove struct{ Square int }

func (m sparseMove) Apply(b *sparseBoard, _ savepoint.Meta) error {
	b.Squares[m.Square] = &struct{ Name string }{"rook"}
	return nil
}

// TestImport_RecordedStateLacksAField imports states that the kind would encode with one more field.
// They stay as they were recorded, wherever the difference is.
func TestImport_RecordedStateLacksAField(t *testing.T) {
	t.Parallel()
	kind := savepoint.Kind[sparseBoard]{Name: "board", Events: savepoint.Events[sparseBoard]{"put": sparseMove{}}}
	for square, state := range map[string]string{
		"0":  `{"Squares":[{}` + strings.Repeat(",null", 63) + `]}`,
		"63": `{"Squares":[` + strings.Repeat("null,", 63) + `{}]}`,
	} {
		path := filepath.Join(t.TempDir(), "boards.db")
		line := `{"kind":"board","id":"g","seq":1,"pos":1,"version":"1.0.0","event":"put","recorded_state":` + state + `,"data":{"Square":` + square + `}}`
		var out, errs strings.Builder
		require.Zero(t, cli.Run(t.Context(), []string{"import", path}, strings.NewReader(line), io.Discard, &errs, cli.Kind(kind)), &errs)
		require.Zero(t, cli.Run(t.Context(), []string{"export", path}, nil, &out, &errs), &errs)
		assert.Contains(t, out.String(), state, "square %s", square)
	}
}
