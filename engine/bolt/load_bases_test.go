//go:build slow

package bolt

import (
	"bytes"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// baseOf returns a pinned snapshot, which takes several pieces if size is large enough.
func baseOf(machine string, seq uint64, size int) engine.Snapshot {
	s := record.Snapshot{Kind: "k", ID: machine, Seq: seq, Pinned: true}
	for i := range size {
		s.State = append(s.State, byte(i*i>>3), byte(i%251))
	}
	return engine.Snapshot{Seq: seq, Bytes: s.Append(nil, machine)}
}

// TestBases checks that a base snapshot is read from its copy if any byte or piece of it is
// corrupt, missing or under a changed key, and that the machine's next write repairs it. A changed
// key is repaired as soon as the file is opened for writing.
func TestBases(t *testing.T) {
	for name, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}} {
		for _, size := range []int{10, 3000} {
			t.Run(fmt.Sprint(name, " ", size), func(t *testing.T) {
				path := filepath.Join(t.TempDir(), "test.db")
				e, err := openWith(path, o)
				require.NoError(t, err)
				for _, m := range []string{"a", "b", "c", "d", "e"} {
					w := writeOf(m, 0, 2)
					w.Snapshots = []engine.Snapshot{baseOf(m, 0, size)}
					require.NoError(t, commitSteps(e, stepOf(w)))
				}
				require.NoError(t, e.Close())
				e, err = openWith(path, config{readOnly: true})
				require.NoError(t, err)
				want, err := readAll(e, "c")
				head := writeOf("c", 0, 2).Head
				require.NoError(t, err)
				require.Len(t, want, 4)
				require.NoError(t, e.Close())
				lost := func(tx *bbolt.Tx, change func(b *bbolt.Bucket, k, v []byte)) error {
					b := tx.Bucket(buckets.Snapshots)
					prefix := buckets.AppendNumberKey(nil, 3)
					var keys [][]byte
					for k, _ := b.Cursor().Seek(prefix); k != nil && bytes.HasPrefix(k, prefix); k, _ = b.Cursor().Seek(append(bytes.Clone(k), 0)) {
						keys = append(keys, bytes.Clone(k))
					}
					k := keys[len(keys)/2]
					change(b, k, bytes.Clone(b.Get(k)))
					return nil
				}
				remove := func(b *bbolt.Bucket, k, _ []byte) { require.NoError(t, b.Delete(k)) }
				for _, c := range []struct {
					what, log string // log is logged once, by a read-write Open or the first read
					in        func(testing.TB, string, func(*bbolt.Tx) error)
					change    func(b *bbolt.Bucket, k, v []byte)
				}{
					{"value", "using its copy", changeSummed, func(b *bbolt.Bucket, k, v []byte) { v[len(v)-3] ^= 1; require.NoError(t, b.Put(k, v)) }},
					{"lost", "using its copy", change, remove},
					{"key", "repaired corrupt bucket keys", changeSummed, func(b *bbolt.Bucket, k, v []byte) {
						remove(b, k, v)
						k[0] ^= 0x80
						require.NoError(t, b.Put(k, v))
					}},
				} {
					what := c.what
					c.in(t, path, func(tx *bbolt.Tx) error { return lost(tx, c.change) })
					for _, logged := range []config{{readOnly: true}, o} {
						var log bytes.Buffer
						logged.logger = slog.New(slog.NewTextHandler(&log, nil))
						e, err = openWith(path, logged)
						require.NoError(t, err, what)
						for range 2 {
							have, err := readAll(e, "c")
							require.NoError(t, err, what)
							require.Equal(t, want, have, what)
						}
						says := c.log
						if logged.readOnly {
							says = "using its copy"
							require.NoError(t, e.Close())
						}
						require.Equal(t, 1, bytes.Count(log.Bytes(), []byte(says)), what)
					}
					w := writeOf("c", 2, 0)
					w.Head = head
					require.NoError(t, commitSteps(e, stepOf(w)))
					require.NoError(t, e.Close())
					e, err = openWith(path, config{readOnly: true})
					require.NoError(t, err)
					require.NoError(t, e.view(func(tx *buckets.Tx) error {
						_, _, err := layout.JoinPieces(&tx.Snapshots, new(format.Joiner), 3, 0, layout.MaxStep)
						require.NoError(t, err, "%s: it is stored again", what)
						return nil
					}))
					require.NoError(t, e.Close())
				}
				e = openAt(t, path, o)
				require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: "c", Expect: 2, Purge: true}),
					stepOf(engine.Write{Machine: "d", Expect: 2, Seq: 2, Drop: []uint64{0}})))
				require.NoError(t, e.view(func(tx *buckets.Tx) error {
					for number, there := range map[uint64]bool{2: true, 3: false, 4: false} {
						_, _, err := e.bases.Read(tx, number, 0)
						require.Equal(t, there, err == nil, "number %d", number)
					}
					return nil
				}))
			})
		}
	}
}
