//go:build slow

package bolt

import (
	"bytes"
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// openComparing opens a file, and holds the comparison of its heads in the middle until proceed is
// called. It must run in a synctest bubble.
func openComparing(t *testing.T, path string, c config) (e *Engine, proceed func()) {
	t.Helper()
	held := make(chan struct{})
	rounds := 0
	c.readBytes = 8 << 10
	c.seams.compareHeads = func(ctx context.Context) {
		rounds++
		if rounds == 2 {
			select {
			case <-held:
			case <-ctx.Done():
			}
		}
	}
	e = openCorrupt(t, path, c)
	synctest.Wait()
	require.Equal(t, 2, rounds)
	return e, func() { close(held) }
}

// waiting calls fn in a goroutine, and checks that it blocks.
func waiting(t *testing.T, fn func() error) <-chan error {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- fn() }()
	synctest.Wait()
	require.Empty(t, result, "the call did not wait")
	return result
}

// eachDeferredMode runs a test in a synctest bubble, with and without a journal.
func eachDeferredMode(t *testing.T, name string, test func(t *testing.T, c config)) {
	for mode, c := range deferredModes {
		c.changeSlack = math.MaxInt64 // Otherwise the fake clock alone causes a full check after a kill.
		t.Run(name+"/"+mode, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, c) }) })
	}
}

func scanFirst(ctx context.Context, e *Engine) error {
	return e.Scan(ctx, "", "", 10, func(string, engine.Head) error { return nil })
}

// usesOfAbsent are the calls whose result depends on whether machine 7, which has no head, was lost.
var usesOfAbsent = map[string]func(t *testing.T, e *Engine) error{
	"load":   func(t *testing.T, e *Engine) error { _, err := seqOf(t, e, machineName(7)); return err },
	"create": func(_ *testing.T, e *Engine) error { return commitSteps(e, stepOf(writeOf(machineName(7), 0, 1))) },
	"scan":   func(t *testing.T, e *Engine) error { return scanFirst(t.Context(), e) },
	"vacuum": func(t *testing.T, e *Engine) error { _, err := e.Vacuum(t.Context(), 0); return err },

	"automatic vacuum": func(_ *testing.T, e *Engine) error { return new(idleVacuum).vacuumIfDue(e, 0) },
}

// Existing machines are read, written and checkpointed during the comparison, on both sides of the
// point that it has reached, and that causes no false difference.
func TestHeadComparison_Intact(t *testing.T) {
	for name, use := range usesOfAbsent {
		eachDeferredMode(t, name, func(t *testing.T, c config) {
			if strings.HasSuffix(name, "vacuum") {
				needsReplace(t)
			}
			e := openCorrupt(t, crowdedFile(t, 500, c), c)
			require.NoError(t, commitSteps(e, stepOf(engine.Write{Machine: machineName(7), Expect: 3, Purge: true})))
			require.NoError(t, e.Close())

			e, proceed := openComparing(t, e.path, c)
			result := waiting(t, func() error { return use(t, e) })
			for seq := uint64(3); seq < 6; seq++ {
				for _, machine := range []string{machineName(0), machineName(499)} {
					got, err := seqOf(t, e, machine)
					require.NoError(t, err)
					require.Equal(t, seq, got)
					require.NoError(t, commitSteps(e, stepOf(writeOf(machine, seq, 1))))
				}
				require.NoError(t, makeCheckpoint(e, func(*buckets.Tx) error { return nil }))
			}
			require.Empty(t, result)
			proceed()
			require.NoError(t, <-result)
		})
	}
}

// A checkpoint in parts stores a machine's events before its head. That puts no head in doubt.
func TestHeadComparison_DuringCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := deferredModes["journal"]
		path := crowdedFile(t, 500, c)
		between := func() {}
		c.partMachines = 1
		c.seams.commit = func(tx *buckets.Tx) error { defer between(); return tx.Commit() }
		e, _ := openComparing(t, path, c)
		for i := range 3 {
			require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(i), 3, 1))))
		}
		var doubts []bool
		between = func() { doubts = append(doubts, e.checks.heads.inDoubt(machineName(0))) }
		require.NoError(t, e.journal.checkpointInParts())
		between = func() {}
		require.Greater(t, len(doubts), 1)
		require.NotContains(t, doubts, true)
	})
}

func TestHeadComparison_LostHead(t *testing.T) {
	for name, use := range usesOfAbsent {
		eachDeferredMode(t, name, func(t *testing.T, c config) {
			if strings.HasSuffix(name, "vacuum") {
				needsReplace(t)
			}
			path := crowdedFile(t, 500, c)
			changeSummed(t, path, dropHead(machineName(7)))
			e, proceed := openComparing(t, path, c)
			result := waiting(t, func() error { return use(t, e) })
			require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(8), 3, 1))))
			proceed()
			require.ErrorIs(t, <-result, engine.ErrCorrupt)
			requireStopped(t, e)
			require.ErrorIs(t, use(t, e), engine.ErrCorrupt)
			require.NoError(t, e.Close())
			requireRejected(t, path, c)

			c.acceptLostPages = true
			e = openCorrupt(t, path, c)
			for machine, want := range map[int]uint64{7: 0, 8: 4} {
				seq, err := seqOf(t, e, machineName(machine))
				require.NoError(t, err)
				require.Equal(t, want, seq, "machine %d", machine)
			}
		})
	}
}

// The first read or write of a stale head fails, before a write can replace acknowledged data.
func TestHeadComparison_StaleHead(t *testing.T) {
	stale := machineName(7)
	for name, use := range map[string]func(t *testing.T, e *Engine) error{
		"read":  func(t *testing.T, e *Engine) error { _, err := seqOf(t, e, stale); return err },
		"write": func(_ *testing.T, e *Engine) error { return commitSteps(e, stepOf(writeOf(stale, 3, 1))) },
	} {
		for lost, w := range map[string]engine.Write{
			"event":    writeOf(stale, 3, 1),
			"snapshot": {Machine: stale, Kind: 1, Expect: 3, Seq: 4, Snapshots: []engine.Snapshot{{Seq: 4, Bytes: []byte("state")}}},
		} {
			eachDeferredMode(t, name+"/"+lost, func(t *testing.T, c config) {
				path := crowdedFile(t, 500, c)
				e := openCorrupt(t, path, c)
				require.NoError(t, commitSteps(e, stepOf(w)))
				require.NoError(t, e.Close())
				changeSummed(t, path, rollBackHead(stale))
				e, proceed := openComparing(t, path, c)
				result := waiting(t, func() error { return use(t, e) })
				proceed()
				require.ErrorIs(t, <-result, engine.ErrCorrupt)
				requireStopped(t, e)
				_, err := seqOf(t, e, machineName(8))
				require.NoError(t, err, "other machines can be read")
				_, err = seqOf(t, e, "none")
				require.ErrorIs(t, err, engine.ErrCorrupt)
				require.NoError(t, e.Close())
				requireRejected(t, path, c)
			})
		}
	}
}

// After AcceptLostPages a head may have events beyond it. That is not an error.
func TestHeadComparison_AcceptedLoss(t *testing.T) {
	c := deferred(0)
	path := crowdedFile(t, 500, c)
	changeSummed(t, path, rollBackHead(machineName(7)))
	accept := c
	accept.acceptLostPages = true
	require.NoError(t, openAt(t, path, accept).Close())
	require.NoError(t, commitSteps(openAt(t, path, c), stepOf(writeOf(machineName(7), 2, 1))))
}

// A machine whose key has a flipped bit is not created again, and the next Open repairs the key.
func TestHeadComparison_CorruptKey(t *testing.T) {
	eachDeferredMode(t, "create", func(t *testing.T, c config) {
		path := crowdedFile(t, 500, c)
		machine := machineName(499)
		changeSummed(t, path, func(tx *bbolt.Tx) error {
			b := tx.Bucket(buckets.Machines)
			flipped := []byte(machine)
			flipped[len(flipped)-1] |= 0x40
			return errors.Join(b.Put(flipped, bytes.Clone(b.Get([]byte(machine)))), b.Delete([]byte(machine)))
		})
		e := openCorrupt(t, path, c)
		require.ErrorContains(t, commitSteps(e, stepOf(writeOf(machine, 0, 1))), "open the file again")
		requireStopped(t, e)
		require.NoError(t, e.Close())
		for range 2 {
			e = openAt(t, path, c)
			require.NoError(t, scanFirst(t.Context(), e))
			seq, err := seqOf(t, e, machine)
			require.NoError(t, err)
			require.EqualValues(t, 3, seq)
			require.NoError(t, e.Close())
		}
	})
}

// A read-only file is served although it has lost a head, and Open reports the loss at any size.
func TestHeadComparison_ReadOnly(t *testing.T) {
	eachDeferredMode(t, "report", func(t *testing.T, c config) {
		path := crowdedFile(t, 500, c)
		changeSummed(t, path, dropHead(machineName(7)))
		c.readOnly = true
		e, err := openWith(path, c)
		require.NoError(t, err)
		defer e.Close()
		require.False(t, e.report.Check.Whole)
		require.Len(t, e.OpenReport().Content.Differs, 1)
		_, err = seqOf(t, e, machineName(8))
		require.NoError(t, err)
	})
}

// Neither Close nor a canceled call waits for the comparison, and the next Open starts it again.
func TestHeadComparison_Abandoned(t *testing.T) {
	eachDeferredMode(t, "close", func(t *testing.T, c config) {
		path := crowdedFile(t, 500, c)
		changeSummed(t, path, dropHead(machineName(7)))
		e, _ := openComparing(t, path, c)
		ctx, cancel := context.WithCancel(t.Context())
		canceled := waiting(t, func() error {
			return e.Commit(ctx, []engine.Step{stepOf(writeOf("new", 0, 1))}, make([]engine.Result, 1))
		})
		cancel()
		err := <-canceled
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorIs(t, err, engine.ErrNothingStored)
		require.NotErrorIs(t, err, engine.ErrStopped)

		closed := waiting(t, func() error { return scanFirst(t.Context(), e) })
		require.NoError(t, e.Close())
		require.ErrorIs(t, <-closed, engine.ErrClosed)
		e = openCorrupt(t, path, c)
		require.True(t, e.report.Clean)
		require.False(t, e.report.Check.Whole)
		requireStopped(t, e)
	})
}
