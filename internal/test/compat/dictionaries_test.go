package compat_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/salvage"
)

// A chatFile is a closed copy of one of the files with dictionaries.
type chatFile struct {
	path string
	keys encryption.Keys // nil if it is not encrypted
}

// eachChatFile runs test on the plain file and on the encrypted one.
func eachChatFile(t *testing.T, test func(t *testing.T, f chatFile)) {
	t.Parallel()
	for name, keys := range map[string]encryption.Keys{"dictionaries": nil, "dictionaries-encrypted": onlyKeys{1}} {
		t.Run(name, func(t *testing.T) {
			packed, err := os.ReadFile("../../../testdata/compat/" + name + ".db.gz")
			require.NoError(t, err)
			z, err := gzip.NewReader(bytes.NewReader(packed))
			require.NoError(t, err)
			content, err := io.ReadAll(z)
			require.NoError(t, err)
			f := chatFile{filepath.Join(t.TempDir(), "chats.db"), keys}
			require.NoError(t, os.WriteFile(f.path, content, 0o600))
			for _, bucket := range []string{"snapshots", "bases", "dictionaries", "copies"} {
				require.Positive(t, f.dependents(t)[bucket], bucket)
			}
			test(t, f)
		})
	}
}

func (f chatFile) open(t *testing.T) chats {
	return openChats(t, f.path, savepoint.Options{Encryption: f.keys, MustExist: true})
}

// dependents counts the dictionaries, and the snapshots that need one, by bucket.
func (f chatFile) dependents(t *testing.T) map[string]int {
	t.Helper()
	db, err := bbolt.Open(f.path, 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	found := map[string]int{}
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		for _, name := range []string{"snapshots", "bases", "dictionaries", "copies"} {
			require.NoError(t, tx.Bucket([]byte(name)).ForEach(func(_, v []byte) error {
				if h := format.PeekHeader(v); h.Codec == format.Shared || h.Type == format.TypeDictionary {
					found[name]++
				}
				return nil
			}))
		}
		return nil
	}))
	return found
}

// corrupt changes the last byte of each value in a bucket whose header matches.
func (f chatFile) corrupt(t *testing.T, bucket string, matches func(format.Header) bool) {
	t.Helper()
	db, err := bbolt.Open(f.path, 0o600, nil)
	require.NoError(t, err)
	defer db.Close()
	values := map[string][]byte{}
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte(bucket))
		require.NoError(t, b.ForEach(func(k, v []byte) error {
			if matches(format.PeekHeader(v)) {
				values[string(k)] = bytes.Clone(v)
			}
			return nil
		}))
		for k, v := range values {
			v[len(v)-1] ^= 1
			require.NoError(t, b.Put([]byte(k), v))
		}
		return nil
	}))
	require.NotEmpty(t, values)
}

func anyValue(format.Header) bool { return true }

// inspect returns the stored snapshots, or their errors, and the number of corrupt values that a
// scrub finds. It does not write to the file.
func (f chatFile) inspect(t *testing.T) (snapshots map[string]string, corrupt int) {
	t.Helper()
	e, err := bolt.Open(f.path, &bolt.Options{ReadOnly: true, Keys: f.keys})
	require.NoError(t, err)
	defer e.Close()
	snapshots = map[string]string{}
	all := engine.LoadRange{Snapshot: engine.EverySnapshot, SnapshotTo: engine.All}
	require.NoError(t, e.Scan(t.Context(), "", "", 0, func(machine string, _ engine.Head) error {
		_, err := e.Load(t.Context(), machine, all, func(it engine.Item) error {
			text := string(it.Bytes)
			if it.Err != nil {
				text = it.Err.Error()
			}
			snapshots[fmt.Sprintf("%q %d", machine, it.Seq)] = text
			return nil
		})
		return err
	}))
	found, err := e.Scrub(t.Context(), engine.Pass{
		Rest:  func(string, int64) error { return nil },
		Found: func(*engine.Damage, []byte) { corrupt++ },
	})
	require.NoError(t, err)
	require.Empty(t, found.Differs)
	return snapshots, corrupt
}

// intactSnapshots returns the snapshots of a file in which a scrub must find nothing.
func (f chatFile) intactSnapshots(t *testing.T) map[string]string {
	t.Helper()
	snapshots, corrupt := f.inspect(t)
	require.Zero(t, corrupt)
	return snapshots
}

// requireGames checks every state that the games of a closed file have, after last moves.
func (f chatFile) requireGames(t *testing.T, last int) {
	t.Helper()
	c := f.open(t)
	for game := range chatGames {
		id := fmt.Sprint(game)
		state, err := c.latest.Load(t.Context(), id)
		require.NoError(t, err)
		require.Equal(t, chatAt(game, last), state.Value)
		for seq := 3; seq <= last; seq += 3 {
			if game > 0 || seq >= compactedAt {
				state, err := c.logged.At(t.Context(), id, savepoint.AtSnapshot(uint64(seq)))
				require.NoError(t, err)
				require.Equal(t, chatAt(game, seq), state.Value)
			}
		}
		verified, err := c.logged.Verify(t.Context(), id)
		require.NoError(t, err)
		require.True(t, verified.OK())
	}
	require.NoError(t, c.db.Close())
}

// vacuum vacuums a closed file while play runs, and returns the log.
func (f chatFile) vacuum(t *testing.T, play func(chats)) string {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("not on this system: an open file cannot be replaced")
	}
	var log strings.Builder
	c := openChats(t, f.path, savepoint.Options{Encryption: f.keys, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	var running sync.WaitGroup
	running.Go(func() {
		_, err := c.db.Vacuum(t.Context())
		assert.NoError(t, err)
	})
	play(c)
	running.Wait()
	require.NoError(t, c.db.Close())
	return log.String()
}

func noMoves(chats) {}

func (f chatFile) salvage(t *testing.T, keys encryption.Keys) (chatFile, *salvage.Report) {
	t.Helper()
	to := chatFile{filepath.Join(t.TempDir(), "salvaged.db"), f.keys}
	report, err := salvage.File(t.Context(), f.path, to.path, &salvage.Options{Encryption: keys})
	require.NoError(t, err)
	return to, report
}

// The dictionaries may hold text of purged games, so the file loses them without being asked.
func TestDictionaries_ReadAndWrite(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		f.intactSnapshots(t)
		c := f.open(t)
		c.play(t, storedLines, storedLines+3)
		require.NoError(t, c.db.Close())
		if runtime.GOOS != "windows" {
			require.Empty(t, f.dependents(t))
		}
		f.requireGames(t, storedLines+3)
	})
}

func TestDictionaries_Backup(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		want := f.intactSnapshots(t)
		copied := chatFile{filepath.Join(t.TempDir(), "backup.db"), f.keys}
		_, err := f.open(t).db.BackupFile(t.Context(), copied.path)
		require.NoError(t, err)
		require.Equal(t, want, copied.intactSnapshots(t))
	})
}

// A vacuum leaves no dictionary in the file, not even in a free page.
func TestDictionaries_Vacuum(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		content, err := os.ReadFile(f.path)
		require.NoError(t, err)
		header := format.AppendValue(nil, &format.Header{Type: format.TypeDictionary}, nil, nil)[:6]
		require.True(t, bytes.Contains(content, header))
		want := f.intactSnapshots(t)

		f.vacuum(t, noMoves)
		require.Empty(t, f.dependents(t))
		require.Equal(t, want, f.intactSnapshots(t))
		content, err = os.ReadFile(f.path)
		require.NoError(t, err)
		require.False(t, bytes.Contains(content, header))

		f.corrupt(t, "snapshots", func(h format.Header) bool { return h.Number == 1 && h.Seq == compactedAt })
		got, _ := f.inspect(t)
		require.Equal(t, want, got, "the spare copy of the base was converted too")
	})
}

func TestDictionaries_VacuumDuringPlay(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		f.vacuum(t, func(c chats) { c.play(t, storedLines, storedLines+6) })
		require.Empty(t, f.dependents(t))
		f.intactSnapshots(t)
		f.requireGames(t, storedLines+6)
	})
}

func TestDictionaries_Rekey(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		want := f.intactSnapshots(t)
		f.keys = onlyKeys{1, 2}
		e, err := bolt.Open(f.path, &bolt.Options{Keys: f.keys}) // A database would remove them at Close.
		require.NoError(t, err)
		use, err := e.Rekey(t.Context())
		require.NoError(t, err)
		require.Len(t, use, 1)
		require.NoError(t, e.Close())
		f.keys = onlyKeys{2}
		require.Equal(t, want, f.intactSnapshots(t))

		f.corrupt(t, "copies", func(h format.Header) bool {
			require.Zero(t, h.Number, "a checksum of the plaintext")
			return true
		})
	})
}

func TestDictionaries_Salvage(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		want := f.intactSnapshots(t)
		salvaged, report := f.salvage(t, f.keys)
		require.Zero(t, report.DamagedMachines)
		require.Empty(t, salvaged.dependents(t))
		require.Equal(t, want, salvaged.intactSnapshots(t))

		salvaged, _ = f.salvage(t, nil) // Encrypted snapshots then keep their dictionaries.
		require.Equal(t, want, salvaged.intactSnapshots(t))
	})
}

// Each dictionary is stored twice, so one corrupt copy costs nothing.
func TestDictionaries_OneCopyCorrupt(t *testing.T) {
	for _, bucket := range []string{"dictionaries", "copies"} {
		t.Run(bucket, func(t *testing.T) {
			eachChatFile(t, func(t *testing.T, f chatFile) {
				want := f.intactSnapshots(t)
				f.corrupt(t, bucket, anyValue)
				got, corrupt := f.inspect(t)
				require.Equal(t, want, got)
				require.Equal(t, f.dependents(t)[bucket], corrupt)
				salvaged, _ := f.salvage(t, f.keys)
				require.Equal(t, want, salvaged.intactSnapshots(t))

				f.requireGames(t, storedLines) // Opening the file for writing repairs the copy.
				require.Equal(t, want, f.intactSnapshots(t))
			})
		})
	}
}

// Without its dictionary, a game with a log is replayed. A game with only snapshots fails to load,
// and never returns an older state.
func TestDictionaries_BothCopiesCorrupt(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		requireLoads := func(f chatFile) chats {
			c := f.open(t)
			state, err := c.logged.Load(t.Context(), "1")
			require.NoError(t, err)
			require.Equal(t, chatAt(1, storedLines), state.Value)
			_, err = c.latest.Load(t.Context(), "1")
			require.ErrorIs(t, err, savepoint.ErrQuarantined)
			return c
		}
		f.corrupt(t, "dictionaries", anyValue)
		f.corrupt(t, "copies", anyValue)
		want, corrupt := f.inspect(t)
		require.Equal(t, 2*f.dependents(t)["copies"], corrupt)

		require.Contains(t, f.vacuum(t, noMoves), "keeps all compression dictionaries")
		got, _ := f.inspect(t)
		require.Equal(t, want, got)

		salvaged, report := f.salvage(t, f.keys)
		require.Len(t, report.Damaged, chatGames)
		for _, m := range report.Damaged {
			require.Equal(t, "latest", m.Kind)
			require.False(t, m.Newest)
		}
		require.Empty(t, salvaged.dependents(t))
		requireLoads(salvaged)

		_, err := requireLoads(f).logged.Verify(t.Context(), "1")
		require.ErrorIs(t, err, savepoint.ErrCorrupt)
		require.ErrorContains(t, err, "dictionary")
	})
}

// One corrupt snapshot keeps the dictionaries in the file, but not the other snapshots in need of
// them.
func TestDictionaries_CorruptSnapshot(t *testing.T) {
	eachChatFile(t, func(t *testing.T, f chatFile) {
		f.corrupt(t, "snapshots", func(h format.Header) bool { return h.Number == 1 && h.Seq == storedLines })
		want, _ := f.inspect(t)
		left := f.dependents(t)
		left["snapshots"] = 1
		delete(left, "bases")

		require.Contains(t, f.vacuum(t, noMoves), "keeps all compression dictionaries")
		require.Equal(t, left, f.dependents(t))
		got, _ := f.inspect(t)
		require.Equal(t, want, got)
	})
}
