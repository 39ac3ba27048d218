//go:build slow

package bolt

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// numbersIn returns the numbers of the records of machine a in a file, none if there is no file.
func numbersIn(t *testing.T, path string) (all []uint64) {
	e, err := openWith(path, config{readOnly: true})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	require.NoError(t, err)
	defer func() { require.NoError(t, e.Close()) }()
	_, err = e.Load(t.Context(), "a", engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error {
		all = append(all, binary.BigEndian.Uint64(it.Bytes))
		return it.Err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		require.NoError(t, err)
	}
	return all
}

func begins(all, with []uint64) bool {
	return len(with) <= len(all) && assert.ObjectsAreEqual(append([]uint64{}, with...), append([]uint64{}, all[:len(with)]...))
}

// TestBackup_LosesNothing randomly writes to a file, rolls it back to earlier states, and backs it
// up to one path. Every record of a backup must survive the next backup, either in the new one or
// in the one that was kept. A backup with no unique records is simply replaced, as in a nightly
// job.
func TestBackup_LosesNothing(t *testing.T) {
	rng := rand.New(rand.NewPCG(long.Seed(t), 0))
	dir := t.TempDir()
	path := filepath.Join(dir, "game.db")
	target := filepath.Join(dir, "backup.db")
	kept := target + ".kept"
	record := uint64(0)
	play := func(records int) {
		e, err := openWith(path, config{readOnly: records < 0})
		require.NoError(t, err)
		h, err := e.Load(t.Context(), "a", engine.LoadRange{}, nil)
		if !errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, err)
		}
		for i := range uint64(max(records, 0)) {
			record++
			commitBolt(t, e, engine.Write{Machine: "a", Expect: h.Seq + i, Seq: h.Seq + i + 1, Events: []engine.Event{{Bytes: binary.BigEndian.AppendUint64(nil, record)}}})
		}
		before, keptBefore := numbersIn(t, target), numbersIn(t, kept)
		full := rng.IntN(6) == 0
		if full {
			e.opt.seams.rename = func(string, string) error { return syscall.ENOSPC }
		}
		rep, err := e.Backup(t.Context(), target, engine.BackupOptions{})
		require.NoError(t, e.Close())
		mine := numbersIn(t, path)
		now := numbersIn(t, target)
		keptNow := numbersIn(t, kept)
		switch {
		case full && errors.Is(err, syscall.ENOSPC):
			require.Equal(t, before, now)
			require.True(t, begins(keptNow, keptBefore) || begins(before, keptBefore))
		case begins(mine, before):
			require.NoError(t, err)
			require.Empty(t, rep.Kept)
			require.Equal(t, [][]uint64{mine, keptBefore}, [][]uint64{now, keptNow})
		case begins(before, keptBefore):
			require.NoError(t, err)
			require.Equal(t, kept, rep.Kept)
			require.Equal(t, [][]uint64{mine, before}, [][]uint64{now, keptNow})
		default:
			require.ErrorContains(t, err, "is already kept at")
			require.Equal(t, [][]uint64{before, keptBefore}, [][]uint64{now, keptNow})
			require.NoError(t, os.Remove(kept))
		}
	}
	play(0)
	var states [][]byte
	replaced := 0
	for range long.N(t, 25, 500) {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		states = append(states, b)
		if rng.IntN(4) == 0 {
			require.NoError(t, os.WriteFile(path, states[rng.IntN(len(states))], 0o600))
			replaced++
		}
		play(rng.IntN(5) - 1) // -1: it is open for reading only
	}
	assert.Positive(t, replaced)
}

// TestBackup_DestinationTaken starts a server on the destination while the backup is being written,
// as a supervisor may during a restore. The server's file must not be replaced.
func TestBackup_DestinationTaken(t *testing.T) {
	for name, c := range map[string]struct{ exists, stops bool }{
		"new, running": {false, false}, "new, stopped": {false, true},
		"backup, running": {true, false}, "backup, stopped": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			target := filepath.Join(dir, "backup.db")
			e, err := openWith(filepath.Join(dir, "game.db"), config{})
			require.NoError(t, err)
			defer e.Close()
			if c.exists {
				_, err = e.Backup(t.Context(), target, engine.BackupOptions{})
				require.NoError(t, err)
			}
			var server *Engine
			e.opt.seams.writeCopy = func(f *os.File, b []byte, at int64) (_ int, err error) {
				if server == nil {
					server, err = openWith(target, config{})
					require.NoError(t, err)
					commitBolt(t, server, engine.Write{Machine: "a", Seq: 1, Events: []engine.Event{{Bytes: binary.BigEndian.AppendUint64(nil, 7)}}})
					if c.stops {
						require.NoError(t, server.Close())
					}
				}
				return f.WriteAt(b, at)
			}
			_, err = e.Backup(t.Context(), target, engine.BackupOptions{})
			if c.stops {
				assert.ErrorContains(t, err, "is not a backup of this database")
			} else {
				assert.ErrorIs(t, err, engine.ErrLocked)
				assert.NoError(t, server.Close())
			}
			assert.Equal(t, []uint64{7}, numbersIn(t, target))
		})
	}
}
