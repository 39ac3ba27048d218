//go:build slow

package bolt

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint/internal/test/long"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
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
			require.NoError(t, makeCheckpoint(e, func(*txn) error { return nil }))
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
		"missing": func(tx *bbolt.Tx) error { return tx.Bucket(bucketCounters).Delete(countersHeads) },
		"flipped": func(tx *bbolt.Tx) error {
			v := bytes.Clone(tx.Bucket(bucketCounters).Get(countersHeads))
			v[len(v)-1]++
			return tx.Bucket(bucketCounters).Put(countersHeads, v)
		},
		"one too many": func(tx *bbolt.Tx) error {
			return putCounts(newTxn(tx), headCounts{{Kind: 5, Schema: 3}: 7})
		},
		"below zero": func(tx *bbolt.Tx) error {
			return putCounts(newTxn(tx), headCounts{{Kind: 5, Schema: 3}: 7, {Kind: 5, Schema: 9}: -1})
		},
		"another value": func(tx *bbolt.Tx) error {
			return tx.Bucket(bucketCounters).Put(countersHeads, bytes.Clone(tx.Bucket(bucketCounters).Get(countersLast)))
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
				v := bytes.Clone(tx.Bucket(bucketMachines).Get([]byte("m1")))
				v[len(v)-1] ^= 1
				return tx.Bucket(bucketMachines).Put([]byte("m1"), v)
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

// TestCounts_Phases checks that, however many phases an application uses, the number of counts per
// version is bounded, their total is correct, and each phase that has its own count has the correct
// one.
func TestCounts_Phases(t *testing.T) {
	seed := long.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	counts := headCounts{}
	truth := map[engine.Count]int64{}
	heads := []engine.Count{}
	for i := range 60_000 {
		change := headCounts{}
		shrinking := i/15_000%2 == 1 // grows and shrinks in turn
		if n := len(heads); n > 0 && (shrinking || rng.IntN(4) == 0) {
			at := rng.IntN(n)
			change[heads[at]]--
			truth[heads[at]]--
			heads[at] = heads[n-1]
			heads = heads[:n-1]
		} else {
			g := engine.Count{Kind: 1, Schema: uint64(rng.IntN(2)), Phase: fmt.Sprint("p", rng.IntN(3000))}
			if rng.IntN(100) == 0 {
				g.Phase = strings.Repeat("x", longestPhase+rng.IntN(3))
			}
			change[g]++
			truth[g]++
			heads = append(heads, g)
		}
		counts.add(change)
		if i%500 != 0 {
			continue
		}
		n, ok := counts.total()
		require.True(t, ok)
		require.Len(t, heads, int(n))
		require.LessOrEqual(t, len(counts), 2*(maxPhases+1))
		for g, n := range counts {
			if g.Phase != engine.OtherPhases {
				require.Equal(t, truth[g], n, "%+v", g)
			}
		}
	}
	for _, g := range heads {
		counts.add(headCounts{g: -1})
	}
	require.Empty(t, counts)
}
