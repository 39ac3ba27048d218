//go:build slow

package read_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// renamedLedger is ledger.State with another name for Count.
type renamedLedger struct {
	Sum     uint64
	Entries int
	Last    string
}

type renamedBooked ledger.Booked

func (renamedBooked) Apply(*renamedLedger, savepoint.Meta) error { return nil }

// A base of an older version must also be compared in the fields that today's type lacks.
func TestExport_EditedOldBaseOfDeletedGame(t *testing.T) {
	t.Parallel()
	k := savepoint.Kind[renamedLedger]{
		Name: "ledger", Version: savepoint.V(2, 0, 0), Events: savepoint.Events[renamedLedger]{"booked": renamedBooked{}},
		Migrations: []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0), Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			d["Entries"] = d["Count"]
			delete(d, "Count")
			return d, nil
		}}},
	}
	command := func(in string, args ...string) (int, string, string) {
		var out, errs bytes.Buffer
		code := cli.Run(t.Context(), args, strings.NewReader(in), &out, &errs, cli.Kind(k))
		return code, out.String(), errs.String()
	}
	for _, deleted := range []bool{false, true} {
		path := ledger.File(t, ledger.Kind(-1), nil, 4, "a")
		db, s := ledger.Reopen(t, path, ledger.Kind(-1), nil)
		if deleted {
			_, err := s.Delete(t.Context(), "a")
			require.NoError(t, err)
		}
		_, err := s.Compact(t.Context(), "a", savepoint.Latest())
		require.NoError(t, err)
		require.NoError(t, db.Close())
		code, lines, errs := command("", "export", path)
		require.Zero(t, code, errs)
		require.Contains(t, lines, `"Count":4`)
		for _, path := range []string{path, filepath.Join(t.TempDir(), "new.db")} {
			for range 2 {
				code, _, errs = command(lines, "import", path)
				require.Zero(t, code, errs)
			}
			_, _, errs = command(strings.Replace(lines, `"Count":4`, `"Count":5`, 1), "import", path)
			assert.Contains(t, errs, "has different data", "deleted: %t", deleted)
		}
	}
}
