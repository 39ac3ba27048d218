package bolt

import (
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// compatFile returns a copy of a file of testdata/compat.
func compatFile(t *testing.T, name string) string {
	t.Helper()
	b, there := compatFiles.Load(name)
	if !there {
		f, err := os.Open(filepath.Join("../../testdata/compat", name+".db.gz"))
		require.NoError(t, err)
		defer f.Close()
		z, err := gzip.NewReader(f)
		require.NoError(t, err)
		b, err = io.ReadAll(z)
		require.NoError(t, err)
		compatFiles.Store(name, b)
	}
	path := filepath.Join(t.TempDir(), name+".db")
	require.NoError(t, os.WriteFile(path, b.([]byte), 0o600))
	return path
}

var compatFiles sync.Map // what compatFile has unpacked, by name

// storedFormat returns the format number stored in a closed file.
func storedFormat(t *testing.T, path string) (number uint32) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		_, payload, err := format.ParseValue(tx.Bucket(buckets.Meta).Get(buckets.IdentityKey), layout.LongestMeta)
		number = binary.BigEndian.Uint32(payload[1+payload[0]:])
		return err
	}))
	return number
}

// TestMoveUp checks that a file of format 1, closed or killed, has the same content before the
// upgrade to the current format, after it, and when reopened. A read-only Open leaves it unchanged.
// A commit that fails, before or after it takes effect, leaves a valid file in one of the two
// formats.
func TestMoveUp(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"format-1", "format-1-killed"} {
		for journal, o := range map[string]config{"none": {}, "fixed": {journalBytes: 1 << 20}, "growing": {journalBytes: firstJournal, journalMaxBytes: lastJournal}} {
			t.Run(name+", journal: "+journal, func(t *testing.T) {
				long.Sample(t, journal == "growing" && name == "format-1-killed")
				moveUp(t, name, o)
			})
		}
	}
}

func moveUp(t *testing.T, name string, o config) {
	path := compatFile(t, name)
	wants := []engine.LoadRange{everything}
	e, err := openWith(path, config{readOnly: true})
	require.NoError(t, err)
	require.Zero(t, e.report.Content, "it has no sums")
	_, err = e.Check(t.Context())
	require.ErrorIs(t, err, engine.ErrUnsupported)
	want := dump(t, e, wants, true)
	counts, err := e.Counts(t.Context())
	require.NoError(t, err)
	require.NotEmpty(t, counts)
	require.NotEmpty(t, counts[0].Phase)
	require.NoError(t, e.Close())
	require.EqualValues(t, 1, storedFormat(t, path))

	for _, after := range []bool{false, true} {
		for nth := 1; ; nth++ {
			bad, commits := compatFile(t, name), 0
			faulty := o
			faulty.seams.commit = func(tx *buckets.Tx) error {
				if commits++; commits == nth {
					return failing(errors.New("the disk does not respond"), after)(tx)
				}
				return tx.Commit()
			}
			e, err := openWith(bad, faulty)
			if err == nil {
				err = e.Close()
			}
			if commits < nth {
				require.NoError(t, err)
				require.Greater(t, nth, 2)
				break
			}
			require.Error(t, err)
			require.Contains(t, []uint32{1, layout.Format}, storedFormat(t, bad))
			e = openAt(t, bad, o)
			require.Equal(t, want, dump(t, e, wants, true), "commit %d failed", nth)
		}
	}

	for range 2 {
		e = openAt(t, path, o)
		require.Equal(t, want, dump(t, e, wants, true))
		have, err := e.Counts(t.Context())
		require.NoError(t, err)
		require.Equal(t, counts, have)
		require.NoError(t, e.Close())
		require.EqualValues(t, layout.Format, storedFormat(t, path))
		checkBolt(t, path)
	}
	e = openAt(t, path, o)
	require.True(t, e.report.Content.OK())
	require.NoError(t, commitSteps(e, stepOf(writeOf("new", 0, 3, 3))))
	killed := openAt(t, copyFile(t, e), o)
	items, err := readAll(killed, "new")
	require.NoError(t, err)
	require.Len(t, items, 5)
}
