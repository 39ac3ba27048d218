package bolt

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine/bolt/internal/pagecheck"
)

// pageSizeIn returns the page size of a file with the given content. At least one of its meta pages
// must be intact.
func pageSizeIn(file []byte) int {
	metas := pagecheck.ReadMetas(bytes.NewReader(file))
	return int(metas.Newest().PageSize)
}

// pageSizeAt is like pageSizeIn for the file at path.
func pageSizeAt(t testing.TB, path string) int64 {
	t.Helper()
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	return int64(pageSizeIn(file))
}

// openRaw opens a file with bbolt alone. It skips syncs whenever the engine does.
func openRaw(path string, o bbolt.Options) (*bbolt.DB, error) {
	o.OpenFile = os.OpenFile
	return openBbolt(path, 0o600, &o)
}
