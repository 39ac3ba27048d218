package compat_test

import (
	"archive/zip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/compat"
)

// TestReleases_OwnTypes opens the files of compat.PlayOwnTypes, and continues their games.
func TestReleases_OwnTypes(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("../../../testdata/compat/*/types/own.zip")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(filepath.Dir(path))), func(t *testing.T) {
			ctx, dir := t.Context(), t.TempDir()
			z, err := zip.OpenReader(path)
			require.NoError(t, err)
			defer z.Close()
			require.NoError(t, compat.Copy(dir, z))
			db, err := savepoint.Open(filepath.Join(dir, compat.File), compat.Options(dir))
			require.NoError(t, err)
			defer db.Close()
			receipts, folders, err := compat.RegisterOwnTypes(db)
			require.NoError(t, err)

			receipt, err := receipts.Load(ctx, "r")
			require.NoError(t, err)
			assert.Equal(t, compat.Receipt{
				Version: savepoint.V(1, 0, 0),
				Doc:     savepoint.Doc{"by": "bob"},
				Meta:    savepoint.Meta{Seq: 2, Actor: "bob"},
				Head:    savepoint.Head{Seq: 2},
				Earlier: savepoint.State[savepoint.Doc]{Value: savepoint.Doc{"by": "ann"}},
				Title:   compat.Caption[savepoint.Version]{Text: "for bob"},
				Footer:  compat.Caption[savepoint.State[savepoint.Doc]]{Text: ".."},
			}, receipt.Value)

			signed := compat.Signed{Title: compat.Caption[savepoint.Head]{Text: "for bob"}}
			head, err := receipts.Append(ctx, "r", signed, savepoint.By("bob"), savepoint.Key("bob"))
			require.NoError(t, err)
			assert.True(t, head.Repeated)
			_, err = receipts.Append(ctx, "r", signed, savepoint.IfSeq(2))
			require.NoError(t, err)
			report, err := receipts.Verify(ctx, "r")
			require.NoError(t, err)
			assert.Empty(t, report.Divergences)

			folder, err := folders.Load(ctx, "f")
			require.NoError(t, err)
			assert.Equal(t, compat.NewFolder(), folder.Value)

			// The earlier release can take the file over only if this one stores the same names.
			_, err = folders.Save(ctx, "new", compat.NewFolder())
			require.NoError(t, err)
			old, err := folders.Machines().Load(ctx, "f")
			require.NoError(t, err)
			written, err := folders.Machines().Load(ctx, "new")
			require.NoError(t, err)
			assert.Equal(t, old.Value, written.Value)
		})
	}
}
