package cli_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// traded returns a running database in which red has given blue a sword, in its record 2 of 3.
func traded(t *testing.T) (string, *savepoint.DB) {
	path, db := repairable(t)
	s, err := savepoint.Register(db, document.Kind("hero"))
	require.NoError(t, err)
	save := func(id string, swords int) {
		_, err := s.Save(t.Context(), id, savepoint.Doc{"swords": swords})
		require.NoError(t, err)
	}
	save("green", 5)
	save("red", 1)
	require.NoError(t, db.Update(t.Context(), func(tx *savepoint.Tx) error {
		for swords, id := range []string{"red", "blue"} {
			m, err := s.In(tx, id)
			require.NoError(t, err)
			require.NoError(t, m.Save(savepoint.Doc{"swords": swords}))
		}
		return nil
	}))
	save("red", 7)
	return path, db
}

const tradeWithBlue = "1 record of a transaction with other machines, including hero/blue"

func TestRecover_OfOneSideNeedsTakeBack(t *testing.T) {
	for _, running := range []bool{true, false} {
		path, db := traded(t)
		if !running {
			require.NoError(t, db.Close())
		}
		assert.NotContains(t, repaired(t, "recover", path, "red", "-to", "2", "-dry-run"), "transaction")
		assert.Contains(t, repaired(t, "recover", path, "red", "-to", "1", "-dry-run"), tradeWithBlue)
		assert.Regexp(t, `"Joint": ?1,\s*"Others": ?\[\s*"hero/blue"`, repaired(t, "recover", path, "red", "-to", "1", "-dry-run", "-json"))
		notRepaired(t, tradeWithBlue, "recover", path, "red", "-to", "1", "-take-back") // It asks.
		notRepaired(t, "pass -take-back", "recover", path, "red", "-to", "1", "-yes")
		code, out, errs := run(t, "recover", path, "red", "-to", "1", "-take-back", "-yes")
		require.Zero(t, code, errs)
		assert.Contains(t, out, tradeWithBlue)
	}
}

func TestImport_OfOneSideNeedsAFlag(t *testing.T) {
	path, db := traded(t)
	export := func(machines ...string) string {
		code, lines, errs := run(t, append([]string{"export", path}, machines...)...)
		require.Zero(t, code, errs)
		file := filepath.Join(t.TempDir(), "export.jsonl")
		require.NoError(t, os.WriteFile(file, []byte(lines), 0o600))
		return file
	}
	all, red, green, both := export(), export("red"), export("green"), export("red", "blue")
	assert.Contains(t, repaired(t, "purge", path, "red", "-yes"), tradeWithBlue)
	require.NoError(t, db.Close())
	assert.NotContains(t, repaired(t, "purge", path, "green", "-yes"), "transaction")

	const refusal = "of a transaction with other machines"
	assert.NotContains(t, repaired(t, "import", path, green), "transaction")
	notRepaired(t, refusal, "import", path, red)
	repaired(t, "import", path, red, "-one-sided")
	assert.NotContains(t, repaired(t, "import", filepath.Join(t.TempDir(), "all.db"), all), "transaction")

	repaired(t, "purge", path, "red", "-yes")
	repaired(t, "purge", path, "blue", "-yes")
	assert.NotContains(t, repaired(t, "import", path, both), "transaction")
	repaired(t, "purge", path, "red", "-yes")
	notRepaired(t, refusal, "import", path, all) // Only red would be restored.
}

func TestImport_OfACompactedSideNeedsNoFlag(t *testing.T) {
	path, db := traded(t)
	require.NoError(t, db.Close())
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, document.Kind("hero"))
	require.NoError(t, err)
	_, err = s.Compact(t.Context(), "blue", savepoint.Latest())
	require.NoError(t, errors.Join(err, db.Close()))
	code, lines, errs := run(t, "export", path)
	require.Zero(t, code, errs)
	require.Equal(t, 1, strings.Count(lines, `"joint"`))
	file := filepath.Join(t.TempDir(), "export.jsonl")
	require.NoError(t, os.WriteFile(file, []byte(lines), 0o600))
	repaired(t, "purge", path, "red", "-yes")
	repaired(t, "purge", path, "blue", "-yes")
	assert.NotContains(t, repaired(t, "import", path, file), "transaction")
}
