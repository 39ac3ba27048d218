//go:build slow

package bolt

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/storage/heads"
)

// countedSample commits machines of several versions and returns the file as a crash
// leaves it.
func countedSample(t *testing.T, o config) (path string, want map[uint64]int64) {
	t.Helper()
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), o)
	require.NoError(t, err)
	for i := range 30 {
		w := writeOf(fmt.Sprint("m", i%7), uint64(i/7), 1)
		w.Kind = 5
		w.Schema = uint64(1 + i/10)
		require.NoError(t, commitSteps(e, stepOf(w)))
		if i == 12 {
			require.NoError(t, makeCheckpoint(e, func(*buckets.Tx) error { return nil }))
		}
	}
	require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: "m6", Expect: 4, Purge: true})))
	w := writeOf("m0", 5, 1)
	w.Kind = 5
	w.Schema = 2
	require.NoError(t, commitSteps(e, stepOf(w)))
	want = map[uint64]int64{2: 1, 3: 5}
	got, err := heads.Versions(t.Context(), e, 5, math.MaxUint64)
	require.NoError(t, err)
	require.Equal(t, want, got)
	path = copyFile(t, e)
	killBolt(e)
	return path, want
}

// TestCounts_SurviveACrash checks that the counts match the heads in both the buckets and the
// journal.
func TestCounts_SurviveACrash(t *testing.T) {
	for name, o := range map[string]config{"direct": {}, "small journal": journalConfigs["Small"], "journal": {journalBytes: 1 << 20}} {
		t.Run(name, func(t *testing.T) {
			path, want := countedSample(t, o)
			for _, again := range []config{{readOnly: true}, o, {}, o} {
				e, err := openWith(path, again)
				require.NoError(t, err)
				got, err := heads.Versions(t.Context(), e, 5, math.MaxUint64)
				require.NoError(t, err)
				require.Equal(t, want, got)
				require.NoError(t, e.Close())
			}
		})
	}
}

// TestCounts_CountedAgain: counts that are missing, as in a file of an earlier
// version, or that do not match the heads, are counted again from the heads.
func TestCounts_CountedAgain(t *testing.T) {
	sample, want := countedSample(t, config{})
	for name, bad := range map[string]func(tx *bbolt.Tx) error{
		"missing": func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Counters).Delete(buckets.CountsKey) },
		"flipped": func(tx *bbolt.Tx) error {
			v := bytes.Clone(tx.Bucket(buckets.Counters).Get(buckets.CountsKey))
			v[len(v)-1]++
			return tx.Bucket(buckets.Counters).Put(buckets.CountsKey, v)
		},
		"one too many": func(tx *bbolt.Tx) error {
			return layout.PutCounts(buckets.NewTx(tx), layout.Counts{{Kind: 5, Schema: 3}: 7})
		},
		"below zero": func(tx *bbolt.Tx) error {
			return layout.PutCounts(buckets.NewTx(tx), layout.Counts{{Kind: 5, Schema: 3}: 7, {Kind: 5, Schema: 9}: -1})
		},
		"another value": func(tx *bbolt.Tx) error {
			return tx.Bucket(buckets.Counters).Put(buckets.CountsKey, bytes.Clone(tx.Bucket(buckets.Counters).Get(buckets.CountersKey)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			raw, err := os.ReadFile(sample)
			require.NoError(t, err)
			path := filepath.Join(t.TempDir(), "bad.db")
			require.NoError(t, os.WriteFile(path, raw, 0o600))
			change(t, path, bad)
			for _, o := range []config{{readOnly: true}, {}, {}} {
				e, err := openWith(path, o)
				require.NoError(t, err)
				got, err := heads.Versions(t.Context(), e, 5, math.MaxUint64)
				require.NoError(t, err)
				require.Equal(t, want, got)
				require.NoError(t, e.Close())
			}
		})
	}
}

// TestCounts_DamagedHead checks that a corrupt head is counted again once it is rewritten.
func TestCounts_DamagedHead(t *testing.T) {
	for name, o := range map[string]config{"direct": {}, "journal": journalConfigs["Small"]} {
		t.Run(name, func(t *testing.T) {
			path, _ := countedSample(t, config{})
			change(t, path, func(tx *bbolt.Tx) error {
				v := bytes.Clone(tx.Bucket(buckets.Machines).Get([]byte("m1")))
				v[len(v)-1] ^= 1
				return tx.Bucket(buckets.Machines).Put([]byte("m1"), v)
			})
			e := openAt(t, path, o)
			w := writeOf("m1", 5, 1)
			w.Kind = 5
			w.Schema = 4
			require.NoError(t, commitSteps(e, stepOf(w)))
			got, err := heads.Versions(t.Context(), e, 5, math.MaxUint64)
			require.NoError(t, err)
			require.Equal(t, map[uint64]int64{2: 1, 3: 4, 4: 1}, got)
		})
	}
}
