package bolt

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// TestLedger_RefusesNewerHead: a machine whose head has the format of a later build
// cannot be written, neither with a journal nor without one: the write would drop
// what that build knows. Other steps of the group are accepted.
func TestLedger_RefusesNewerHead(t *testing.T) {
	for name, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			path := sampleFile(t)
			change(t, path, func(tx *bbolt.Tx) error {
				v := bytes.Clone(tx.Bucket(buckets.Machines).Get([]byte("a")))
				v[4]++ // the format
				binary.BigEndian.PutUint32(v[44:], format.Checksum(v))
				return tx.Bucket(buckets.Machines).Put([]byte("a"), v)
			})
			e := openAt(t, path, o)
			purge := engine.Write{Machine: "a", Purge: true}
			steps := []engine.Step{stepOf(writeOf("a", 0, 1)), stepOf(writeOf("c", 0, 1)), stepOf(purge)}
			out := make([]engine.Result, len(steps))
			require.NoError(t, e.Commit(t.Context(), steps, out))
			for _, i := range []int{0, 2} {
				require.ErrorIs(t, out[i].Err, engine.ErrDamaged)
				require.ErrorIs(t, out[i].Err, engine.ErrNewer)
			}
			require.NoError(t, out[1].Err)
		})
	}
}
