//go:build slow

package removal_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	bolt "go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// TestSalvage_Secrets corrupts a page or a value that contains events, in files with each form of
// encryption, and salvages them with all keys and with none. Each record must be in the new file or
// in the report. With the keys, the loss is a gap in the new file. Without them, a partial recovery
// turns it into one.
func TestSalvage_Secrets(t *testing.T) {
	const events = 200
	r := rand.New(rand.NewPCG(long.Seed(t), 0))
	all := &savepoint.Options{Journal: -1, NoCompression: true}
	encrypted, hidden, erasing, both := *all, *all, *all, *all
	encrypted.Encryption = encryption.File(dbtest.KeyFile(t, 1))
	hidden.Encryption, hidden.HideIDs = encrypted.Encryption, true
	erasing.KeyStore = keystore.Dir(t.TempDir())
	both.Encryption, both.HideIDs, both.KeyStore = encrypted.Encryption, true, keystore.Dir(t.TempDir())
	for name, o := range map[string]*savepoint.Options{"plain": all, "encrypted": &encrypted, "hidden ids": &hidden, "erasable": &erasing, "hidden ids, erasable": &both} {
		k := ledger.Kind(70)
		k.Erasable = o.KeyStore != nil
		dir := t.TempDir()
		db, s := ledger.Reopen(t, filepath.Join(dir, "game.db"), k, o)
		for _, id := range []string{"a", "b"} {
			for i := 1; i <= events; i++ {
				s.Go(t.Context(), id, ledger.Entry(i))
			}
			ledger.AssertState(t, s, id, events)
		}
		_, err := db.BackupFile(t.Context(), filepath.Join(dir, "backup.db"))
		require.NoError(t, err)
		require.NoError(t, db.Close())
		sound, err := os.ReadFile(filepath.Join(dir, "backup.db"))
		require.NoError(t, err)
		var values []int // the offsets of the values that contain events
		dbfile.Edit(t, filepath.Join(dir, "backup.db"), func(tx *bolt.Tx) error {
			return tx.Bucket([]byte("events")).ForEach(func(_, v []byte) error {
				values = append(values, bytes.Index(sound, v))
				return nil
			})
		})
		for i, how := range []string{"a page, all keys", "a page, no keys", "a value, all keys", "a value, no keys"} {
			t.Run(name+", "+how, func(t *testing.T) {
				long.OneIn(t, 3)
				b, at := bytes.Clone(sound), pick(r, values)
				if i < 2 {
					page := at / os.Getpagesize() * os.Getpagesize()
					clear(b[page : page+os.Getpagesize()])
				} else {
					b[at+60] ^= 1
				}
				from, to := filepath.Join(dir, fmt.Sprint(i, ".db")), filepath.Join(dir, fmt.Sprint(i, "-new.db"))
				require.NoError(t, os.WriteFile(from, b, 0o600))
				var keys salvage.Options
				if i%2 == 0 {
					keys = salvage.Options{Encryption: o.Encryption, KeyStore: o.KeyStore}
				}
				rep, err := salvage.File(t.Context(), from, to, &keys)
				require.NoError(t, err)
				db, s := ledger.Reopen(t, to, k, o)
				named := map[string]salvage.Machine{}
				for _, m := range rep.Damaged {
					named[m.ID] = m
				}
				lost := int64(0)
				for _, id := range []string{"a", "b"} {
					m, seen := named[id], map[uint64]int{}
					for _, l := range m.Lost {
						for seq := l.From; seq <= l.To; seq++ {
							seen[seq]++
						}
					}
					unmarked := false
					for rec, err := range s.Events(t.Context(), id, savepoint.EventRange{}) {
						if gap := (*savepoint.GapError)(nil); errors.As(err, &gap) {
							lost += int64(gap.To - gap.From + 1)
							unmarked = unmarked || gap.Why != nil
							continue
						}
						require.NoError(t, err)
						seen[rec.Seq]++
					}
					if !o.HideIDs || i%2 == 0 { // otherwise the report contains the IDs in their stored form
						for seq := uint64(1); seq <= events; seq++ {
							require.Equal(t, 1, seen[seq], "%s, record %d: %+v", id, seq, rep.Damaged)
						}
					}
					if i%2 == 0 {
						assert.Zero(t, rep.Encrypted, "all keys are there")
						assert.Equal(t, len(m.Lost) > 0 && !m.Newest, unmarked, "%s: %+v", id, m)
					}
					if unmarked {
						_, err := s.Recover(t.Context(), id, savepoint.RecoverOptions{Partial: true})
						require.NoError(t, err)
					}
					_, err := s.Load(t.Context(), id)
					require.NoError(t, err)
				}
				assert.Positive(t, lost)
				assert.Equal(t, lost, rep.Lost, "%+v", rep.Damaged)
				assert.NotZero(t, rep.DamagedMachines)
				require.NoError(t, db.Close())
			})
		}
	}
}

// pick returns one of the numbers.
func pick(r *rand.Rand, from []int) int { return from[r.IntN(len(from))] }
