//go:build slow

package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
)

// TestNames checks that every machine can be named, even if kinds and IDs contain slashes. An
// ambiguous name is rejected with a list of unambiguous ones.
func TestNames(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rooms.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	parts := []string{"a", "b", "a/b", "b/a"}
	for _, kind := range parts {
		s, err := savepoint.Register(db, document.Kind(kind))
		require.NoError(t, err)
		for _, id := range parts {
			_, err = s.Save(t.Context(), id, savepoint.Doc{"is": kind + " and " + id})
			require.NoError(t, err)
		}
	}
	require.NoError(t, db.Close())
	several := 0
	for _, kind := range parts {
		for _, id := range parts {
			code, out, errs := run(t, "show", path, kind+"//"+id)
			require.Zero(t, code, errs)
			require.Contains(t, out, kind+" and "+id)
			code, _, errs = run(t, "show", path, kind+"/"+id)
			if code == 0 {
				continue
			}
			several++
			_, names, ok := strings.Cut(errs, "ambiguous machine name: use ")
			require.True(t, ok, errs)
			names, _, _ = strings.Cut(names, "\n")
			assert.Contains(t, strings.Split(names, " or "), kind+"//"+id)
		}
	}
	assert.Positive(t, several)
}

// An ID that two kinds use is answered with the documented form, kind/id.
func TestNames_SameIDInTwoKinds(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rooms.db")
	db := must(savepoint.Open(path, nil))
	for _, kind := range []string{"lobby", "match"} {
		must(must(savepoint.Register(db, document.Kind(kind))).Save(t.Context(), "x", savepoint.Doc{"is": "a " + kind}))
	}
	require.NoError(t, db.Close())
	_, _, errs := run(t, "show", path, "x")
	assert.Contains(t, errs, "use lobby/x or match/x\n")
	assert.NotContains(t, errs, "slashes")
	assert.Contains(t, good(t, "show", path, "match/x"), "a match")
}
