//go:build slow

package bolt

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// dictionariesOf returns the stored dictionaries of an open engine by key.
func dictionariesOf(t *testing.T, e *Engine) map[string][]byte {
	t.Helper()
	if e.journal != nil {
		require.NoError(t, e.journal.checkpoint(nil))
	}
	all := map[string][]byte{}
	require.NoError(t, e.view(func(tx *txn) error {
		cur := tx.dictionaries.cursor()
		for k, v := cur.first(); k != nil; k, v = cur.next() {
			all[fmt.Sprintf("%x", k)] = bytes.Clone(v)
		}
		return nil
	}))
	return all
}

func purgeGames(t *testing.T, e *Engine, kind uint32, from, to int, seq uint64) {
	t.Helper()
	for m := from; m < to; m++ {
		require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: fmt.Sprintf("%d-%d", kind, m), Kind: kind, Expect: seq, Purge: true})))
	}
}

func mustVacuum(t *testing.T, e *Engine) {
	t.Helper()
	_, err := e.Vacuum(t.Context(), 0)
	require.NoError(t, err)
	found, err := e.Check(t.Context())
	require.NoError(t, err)
	require.Empty(t, found.Differs)
}

// playBoth gives the kinds 1 and 2 a dictionary each, which their second snapshots use.
func playBoth(t *testing.T, e *Engine) map[string][]byte {
	t.Helper()
	for seq := uint64(1); seq <= 2; seq++ {
		playGames(t, e, 1, 6, seq, seq)
		playGames(t, e, 2, 6, seq, seq)
		dictionariesOf(t, e)
	}
	all := dictionariesOf(t, e)
	require.Len(t, all, 2)
	return all
}

const firstOfKind1, firstOfKind2 = "0000000100000001", "0000000200000001"

// TestVacuum_DropsUnusedDictionaries checks that
//
//  1. one snapshot keeps its dictionary;
//  2. a dictionary without snapshots is nowhere in the file, even if the purge was only journaled;
//  3. the kind gets another under the same number, and all snapshots can be read after reopening.
func TestVacuum_DropsUnusedDictionaries(t *testing.T) {
	needsReplace(t)
	for name, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}, "encrypted": {keys: testKeys(t, 1)}} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "test.db")
			o.dictionaryDue = 4
			e, err := openWith(path, o)
			require.NoError(t, err)
			before := playBoth(t, e)
			purgeGames(t, e, 1, 1, 6, 2)
			mustVacuum(t, e)
			require.Equal(t, before, dictionariesOf(t, e))
			require.Zero(t, readGames(t, e, 1, 1, 2))

			purgeGames(t, e, 1, 0, 1, 2)
			mustVacuum(t, e)
			require.Equal(t, map[string][]byte{firstOfKind2: before[firstOfKind2]}, dictionariesOf(t, e))
			file, err := os.ReadFile(path)
			require.NoError(t, err)
			require.False(t, bytes.Contains(file, before[firstOfKind1]), "a free page has the dictionary")

			playGames(t, e, 1, 5, 1, 1)
			require.Contains(t, dictionariesOf(t, e), firstOfKind1)
			playGames(t, e, 1, 5, 2, 3)
			require.NoError(t, e.Close())
			e, err = openWith(path, o)
			require.NoError(t, err)
			require.Zero(t, readGames(t, e, 1, 5, 3)+readGames(t, e, 2, 6, 2))
			require.NoError(t, e.Close())
		})
	}
}

// A dictionary is unused when the vacuum copies the snapshots. Then a snapshot is written that is
// stored in the old file, or is still in its journal at the swap.
func TestVacuum_DictionaryComesIntoUse(t *testing.T) {
	needsReplace(t)
	for name, o := range map[string]config{"direct": {}, "journal": {journalBytes: 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "test.db")
			ctx := t.Context()
			o.dictionaryDue = 4
			e, err := openWith(path, o)
			require.NoError(t, err)
			playBoth(t, e)
			purgeGames(t, e, 1, 0, 6, 2)
			dictionariesOf(t, e)

			v := vacuum{e: e}
			info, err := v.checkPreconditions()
			require.NoError(t, err)
			require.NoError(t, errors.Join(v.create(info), v.trackChanges(newChangedKeys()), v.copyAll(ctx)))
			require.Len(t, v.used.omitted, 2)
			playGames(t, e, 1, 1, 1, 1)
			require.NoError(t, errors.Join(v.swap(ctx), v.trackChanges(nil), v.next.releaseResources(), e.Close()))

			e = openAt(t, path, o)
			require.Zero(t, readGames(t, e, 1, 1, 1))
		})
	}
}

func TestVacuum_KeepsTheDictionaryOfASpareBase(t *testing.T) {
	needsReplace(t)
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{dictionaryDue: 4})
	playBoth(t, e)
	w := gameWrite(1, "based", 1)
	w.Snapshots[0].Bytes = (&record.Snapshot{Seq: 1, Pinned: true, State: w.Snapshots[0].Bytes}).Append(nil, "based")
	require.NoError(t, commitSteps(e, stepOf(w)))
	purgeGames(t, e, 1, 0, 6, 2)
	mustVacuum(t, e)
	require.Contains(t, dictionariesOf(t, e), firstOfKind1)
}

func TestVacuum_CorruptSnapshotKeepsDictionaries(t *testing.T) {
	needsReplace(t)
	path := filepath.Join(t.TempDir(), "test.db")
	o := config{dictionaryDue: 4}
	e, err := openWith(path, o)
	require.NoError(t, err)
	playBoth(t, e)
	purgeGames(t, e, 1, 0, 6, 2)
	require.NoError(t, e.Close())
	change(t, path, func(tx *bbolt.Tx) error {
		k, v := tx.Bucket(bucketSnapshots).Cursor().Last()
		v = bytes.Clone(v)
		v[6] = byte(format.Raw)
		return tx.Bucket(bucketSnapshots).Put(k, v)
	})
	e, err = openWith(path, o)
	require.NoError(t, err)
	defer e.Close()
	_, err = e.Vacuum(t.Context(), 0)
	require.NoError(t, err)
	require.Len(t, dictionariesOf(t, e), 2)
}

// Two machines have a text in common. It is erased before the kind gets its dictionary.
func TestDictionary_OmitsErasedText(t *testing.T) {
	text := noise(rand.New(rand.NewPCG(1, 1)), 40)
	for name, erase := range map[string]engine.Write{
		"purged":    {Expect: 1, Purge: true},
		"removed":   {Expect: 1, Seq: 1, Drop: []uint64{1}},
		"rewritten": {Expect: 1, Seq: 1, Snapshots: []engine.Snapshot{{Seq: 1, Bytes: gameState(1, "", 1)}}},
	} {
		for _, journal := range []int64{0, 1 << 20} {
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{dictionaryDue: 8, journalBytes: journal})
			for _, machine := range []string{"a", "b"} {
				w := gameWrite(1, machine, 1)
				w.Snapshots[0].Bytes = append(w.Snapshots[0].Bytes, text...)
				require.NoError(t, commitSteps(e, stepOf(w)))
				erase.Machine = machine
				erase.Kind = 1
				erase.Head = w.Head
				require.NoError(t, commitSteps(e, stepOf(erase)), name)
			}
			playGames(t, e, 1, 8, 1, 1)
			require.NotEmpty(t, dictionariesOf(t, e), name)
			e.dictionaries.known.Range(func(_, d any) bool {
				require.False(t, bytes.Contains(d.(*format.Dictionary).Bytes(), text), "%s, journal of %d", name, journal)
				return true
			})
		}
	}
}

func TestVacuum_DropsTheDictionaryOfRemovedSnapshots(t *testing.T) {
	needsReplace(t)
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{dictionaryDue: 4, journalBytes: 1 << 20})
	playBoth(t, e)
	for m := range 6 { // These writes stay in the journal.
		w := writeOf(fmt.Sprint("1-", m), 2, 1)
		w.Kind = 1
		w.Drop = []uint64{1, 2}
		require.NoError(t, commitSteps(e, stepOf(w)))
	}
	mustVacuum(t, e)
	require.NotContains(t, dictionariesOf(t, e), firstOfKind1)
}
