package bolt

import (
	"errors"
	"fmt"
	"io"
	"math/bits"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/pagecheck"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// deferredModes open a small file like a large one with many machines, whose checks are deferred.
var deferredModes = map[string]config{"direct": deferred(0), "journal": deferred(64 << 10)}

func deferred(journalBytes int64) config {
	c := asLarge
	c.journalBytes = journalBytes
	c.resumeBytes = 1
	c.changeSlack = time.Hour
	c.seams.bootID = func() uint64 { return 7 }
	return c
}

func machineName(i int) string { return fmt.Sprintf("m%06d", i) }

// crowdedFile returns the path of a closed file with n machines, each with three events.
func crowdedFile(t testing.TB, n int, c config) string {
	t.Helper()
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), withFixedLayout(c))
	require.NoError(t, err)
	for from := 0; from < n; from += 5000 {
		var steps []engine.Step
		for i := from; i < min(n, from+5000); i++ {
			steps = append(steps, stepOf(writeOf(machineName(i), 0, 3, 0)))
		}
		require.NoError(t, commitSteps(e, steps...))
	}
	require.NoError(t, e.Close())
	return e.path
}

// defersAfterKill reports whether this system can tell that only the process died, and so can defer
// the checks of a file that was not closed.
func defersAfterKill() bool { return runtime.GOOS == "linux" }

// writeAndKill appends a fourth event to the first ten machines, and abandons the file.
func writeAndKill(t *testing.T, path string, c config) {
	t.Helper()
	if !defersAfterKill() {
		t.Skip("on this system a file that was not closed always gets a full check")
	}
	e, err := openWith(path, withFixedLayout(c))
	require.NoError(t, err)
	for i := range 10 {
		require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(i), 3, 1))))
	}
	killBolt(e)
}

func seqOf(t *testing.T, e *Engine, machine string) (uint64, error) {
	h, err := e.Load(t.Context(), machine, engine.LoadRange{}, nil)
	return h.Seq, err
}

// scrubAll scrubs from a place to the end.
func scrubAll(t *testing.T, e *Engine, from string) engine.CheckReport {
	t.Helper()
	rep, err := e.Scrub(t.Context(), engine.Pass{From: from, Rest: func(string, int64) error { return nil }, Found: func(*engine.Damage, []byte) {}})
	require.NoError(t, err)
	return rep
}

// pagesProven returns how many pages have been checked on first use.
func pagesProven(e *Engine) (n int) {
	for _, set := range []string{"leaves", "branches"} {
		words := fieldOf(e.handle, "proof", set, "bits")
		for i := range words.Len() {
			n += bits.OnesCount64(words.Index(i).FieldByName("v").Uint())
		}
	}
	return n
}

// rollBackHead makes the head of a machine one event older, as a lost write of its page would.
func rollBackHead(machine string) func(tx *bbolt.Tx) error {
	return func(tx *bbolt.Tx) error {
		b := tx.Bucket(buckets.Machines)
		key := []byte(machine)
		h, err := layout.ParseHead(b.Get(key), key)
		h.Seq--
		return errors.Join(err, b.Put(key, h.Append(nil, key, new([format.HeadPartLen]byte), nil)))
	}
}

func dropHead(machine string) func(tx *bbolt.Tx) error {
	return func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Machines).Delete([]byte(machine)) }
}

// openCorrupt is like openAt, but does not check the file when the test ends.
func openCorrupt(t *testing.T, path string, c config) *Engine {
	t.Helper()
	e, err := openWith(path, c)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	return e
}

// requireStopped waits for the comparison of the heads, and checks that it has stopped all writing.
func requireStopped(t *testing.T, e *Engine) {
	t.Helper()
	<-e.checks.heads.ended
	require.ErrorIs(t, commitSteps(e, stepOf(writeOf("other", 0, 1))), engine.ErrStopped)
	require.ErrorIs(t, commitSteps(e, stepOf(writeOf(machineName(0), 3, 1))), engine.ErrStopped)
}

// requireRejected checks that Open finds that the heads differ from their checksum.
func requireRejected(t *testing.T, path string, c config) {
	t.Helper()
	_, err := openWith(path, c)
	require.ErrorIs(t, err, engine.ErrCorrupt)
	require.ErrorContains(t, err, "bucket machines")
}

// Open reads the branch pages, and otherwise as many pages for an old file as for a young one.
func TestDeferred_PagesRead(t *testing.T) {
	c := deferred(64 << 10)
	for _, killed := range long.Pick([]bool{true}, []bool{false, true}) {
		var proven []int
		for _, machines := range []int{1000, 20_000} {
			path := crowdedFile(t, machines, c)
			if killed {
				writeAndKill(t, path, c)
			}
			e := openAt(t, path, c)
			rep := e.OpenReport()
			require.Equal(t, !killed, rep.Clean)
			require.Equal(t, killed, rep.Replay.Resumed)
			require.False(t, rep.Check.Whole)
			require.Zero(t, rep.Content)
			require.Less(t, rep.Check.Bytes, (25+int64(fieldOf(e.handle, "proof", "leaves", "end").Uint())/30)*e.handle.PageSize())
			seq, err := seqOf(t, e, "new")
			require.NoError(t, err)
			require.Zero(t, seq)
			require.NoError(t, commitSteps(e, stepOf(writeOf("new", 0, 1), writeOf(machineName(500), 3, 1))))
			require.NoError(t, makeCheckpoint(e, nil))
			proven = append(proven, pagesProven(e))
		}
		require.Less(t, proven[1], proven[0]*3, "killed: %v", killed)
	}
}

// Only a file that a killed process left on this boot of the host skips the full check.
func TestDeferred_AfterCrash(t *testing.T) {
	for name, test := range map[string]struct {
		change func(t *testing.T, path string, c *config)
		full   bool
	}{
		"killed":   {func(*testing.T, string, *config) {}, false},
		"rebooted": {func(_ *testing.T, _ string, c *config) { c.seams.bootID = func() uint64 { return 8 } }, true},
		"copied": {func(_ *testing.T, _ string, c *config) {
			c.seams.isOriginal = func([]byte, *os.File) (bool, bool) { return false, false }
		}, true},
		"overwritten":  {func(_ *testing.T, _ string, c *config) { c.changeSlack = -1 }, true},
		"read-only":    {func(_ *testing.T, _ string, c *config) { c.readOnly = true }, true},
		"accept lost":  {func(_ *testing.T, _ string, c *config) { c.acceptLostPages = true }, true},
		"older writer": {func(t *testing.T, path string, _ *config) { change(t, path, func(*bbolt.Tx) error { return nil }) }, true},
	} {
		for mode, c := range deferredModes {
			t.Run(name+"/"+mode, func(t *testing.T) {
				path := crowdedFile(t, 20, c)
				writeAndKill(t, path, c)
				test.change(t, path, &c)
				e := openAt(t, path, c)
				require.False(t, e.report.Clean)
				require.Equal(t, test.full, e.report.Check.Whole)
				seq, err := seqOf(t, e, machineName(9))
				require.NoError(t, err)
				require.EqualValues(t, 4, seq)
			})
		}
	}
	t.Run("boot unknown", func(t *testing.T) {
		c := deferred(0)
		c.seams.bootID = func() uint64 { return 0 }
		path := crowdedFile(t, 20, c)
		writeAndKill(t, path, c)
		require.True(t, openAt(t, path, c).report.Check.Whole)
	})
}

// A server can go for hours without a transaction. The time of its latest event then accounts for
// the file's change time.
func TestSession_ChangedLast(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), deferred(64<<10))
	changed := time.Now()
	old := layout.Session{Time: changed.Add(-5 * time.Hour).UnixMicro()}
	for seq, age := range []time.Duration{3 * time.Hour, 0} {
		w := writeOf("a", uint64(seq), 1)
		w.Events[0].Terms.Time = changed.Add(-age).UnixMicro()
		require.NoError(t, commitSteps(e, stepOf(w)))
		require.NoError(t, commitSteps(e, stepOf(writeOf("a", w.Seq, 0, w.Seq))))
		require.Equal(t, age == 0, changedLast(&old, changed, e.memtable.Entries(), time.Hour))
	}
}

// A head that is corrupt after a kill is repaired from the journal, as with a full check.
func TestDeferred_CorruptionAfterKill(t *testing.T) {
	c := deferred(64 << 10)
	path := crowdedFile(t, 500, c)
	writeAndKill(t, path, c)
	require.Positive(t, damageAt(t, path, []byte("head of "+machineName(3)+machineName(4)), func(at int64) int64 { return at }))
	e := openAt(t, path, c)
	require.True(t, e.report.Check.Whole)
	require.Equal(t, 1, e.report.DamagedHeads)
	seq, err := seqOf(t, e, machineName(3))
	require.NoError(t, err)
	require.EqualValues(t, 4, seq)
}

// What a scrub finds outside of single events makes the next Open check, and repair or reject, the
// entire file.
func TestDeferred_ScrubRequestsFullCheck(t *testing.T) {
	c := deferred(0)
	dropFirst := func(bucket []byte) func(t *testing.T, path string) {
		return func(t *testing.T, path string) {
			changeSummed(t, path, func(tx *bbolt.Tx) error {
				k, _ := tx.Bucket(bucket).Cursor().First()
				return tx.Bucket(bucket).Delete(k)
			})
		}
	}
	inKey := func(offset int64) func(t *testing.T, path string) {
		return func(t *testing.T, path string) {
			require.Positive(t, damageAt(t, path, append(buckets.AppendValueKey(nil, 2000, 1), "SvPt"...), func(at int64) int64 { return at + offset }))
		}
	}
	for name, test := range map[string]struct {
		damage func(t *testing.T, path string)
		next   string
	}{
		"lost events":      {dropFirst(buckets.Events), "rejected"},
		"lost index page":  {dropFirst(buckets.Positions), "repaired"},
		"key out of order": {inKey(0), "rejected"},
		"corrupt event":    {inKey(buckets.ValueKeyLen + 60), "deferred"},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "lost index page")
			path := crowdedFile(t, 5000, c)
			test.damage(t, path)
			e := openCorrupt(t, path, c)
			require.False(t, scrubAll(t, e, "").OK())
			require.NoError(t, commitSteps(e, stepOf(writeOf("new", 0, 1))))
			require.NoError(t, e.Close())
			e, err := openWith(path, c)
			if test.next == "rejected" {
				require.ErrorIs(t, err, engine.ErrCorrupt)
				return
			}
			require.NoError(t, err)
			require.Equal(t, test.next == "repaired", e.report.Check.Whole)
			require.Equal(t, test.next == "repaired", scrubAll(t, e, "").OK())
			require.NoError(t, e.Close())
			require.False(t, reportOf(t, path, c).Check.Whole)
		})
	}
}

// A scrub that is interrupted by restarts, with writes in between, compares every bucket with its
// checksum and reads nothing twice.
func TestScrub_ComparesAcrossRestarts(t *testing.T) {
	const machines = 1500
	for mode, c := range deferredModes {
		for _, lost := range long.Pick([]int{1}, []int{0, 1}) {
			t.Run(fmt.Sprint(mode, "/", lost, " lost"), func(t *testing.T) {
				path := crowdedFile(t, machines, c)
				if lost > 0 {
					changeSummed(t, path, func(tx *bbolt.Tx) error {
						return tx.Bucket(buckets.Snapshots).Delete(buckets.AppendValueKey(nil, 9, 0))
					})
				}
				enough := errors.New("enough")
				var total engine.CheckReport
				from := ""
				for run := 0; len(total.Differs) == 0; run++ {
					if finished := run > 0 && from == ""; finished {
						break
					}
					require.Less(t, run, 100, "the scrub makes no progress")
					e := openCorrupt(t, path, c)
					write := func(i int) { require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(i), 3, 1, 4)))) }
					write(20 + run)
					rounds := 0
					rep, err := e.Scrub(t.Context(), engine.Pass{From: from, Found: func(d *engine.Damage, _ []byte) { t.Error(d) }, Rest: func(place string, _ int64) error {
						from = place
						rounds++
						if rounds == 5 {
							return enough
						}
						return nil
					}})
					require.True(t, err == nil || errors.Is(err, enough), err)
					total.Entries += rep.Entries
					total.Differs = append(total.Differs, rep.Differs...)
					require.NoError(t, e.SetNote(t.Context(), "place", []byte(from)))
					write(machines - 1 - run)
					if run%2 == 0 || !defersAfterKill() {
						require.NoError(t, e.Close())
					} else {
						killBolt(e)
					}
				}
				require.Len(t, total.Differs, lost)
				if lost == 0 {
					require.InDelta(t, 4*machines, total.Entries, 100, "a head, a block, a snapshot and a number for each machine")
				}
			})
		}
	}
}

// A corrupt leaf affects only the machines in and next to it, and is found when they are used.
func TestDeferred_CorruptLeaf(t *testing.T) {
	for mode, c := range deferredModes {
		t.Run(mode, func(t *testing.T) {
			path := crowdedFile(t, 1500, c)
			page := pageSizeAt(t, path)
			keyLength := func(at int64) int64 { return at/page*page + 16 + 8 }
			require.Positive(t, damageAt(t, path, append(buckets.AppendValueKey(nil, 701, 1), "SvPt"...), keyLength))
			e := openCorrupt(t, path, c)
			_, err := readAll(e, machineName(700))
			require.ErrorIs(t, err, pagecheck.ErrDamaged)
			require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(100), 3, 1))))
			err = commitSteps(e, stepOf(writeOf(machineName(700), 3, 1)))
			require.ErrorIs(t, err, pagecheck.ErrDamaged)
			require.ErrorIs(t, err, engine.ErrNothingStored)
		})
	}
}

// An older release does not update the partial checksum. The scrub then reports no false
// difference.
func TestScrub_ProgressAfterOlderWriter(t *testing.T) {
	c := deferred(0)
	path := crowdedFile(t, 1500, c)
	e := openAt(t, path, c)
	from := ""
	enough := errors.New("enough")
	_, err := e.Scrub(t.Context(), engine.Pass{Rest: func(place string, _ int64) error {
		from = place
		if len(place) > len("machines/") {
			return enough
		}
		return nil
	}})
	require.ErrorIs(t, err, enough)
	require.NoError(t, e.Close())
	change(t, path, rollBackHead(machineName(0)))
	e = openAt(t, path, c)
	require.True(t, scrubAll(t, e, from).OK())
}

func TestScrub_ReadsEachPageOnce(t *testing.T) {
	const block = 4096 // the unit of reading; the unused end of a larger page is skipped
	c := deferred(0)
	path := crowdedFile(t, long.Pick(5000, 20_000), c)
	size := pageSizeAt(t, path)
	read := 0
	blocks := map[int64]bool{}
	pages := map[int64]bool{}
	c.seams.readPage = func(r io.ReaderAt, b []byte, at int64) (int, error) {
		read += len(b)
		for i := at / block * block; i < at+int64(len(b)); i += block {
			blocks[i] = true
			pages[i/size] = true
		}
		return r.ReadAt(b, at)
	}
	e := openAt(t, path, c)
	require.True(t, scrubAll(t, e, "").OK())
	used := e.reserve.Content() / size
	const outsideTrees = 3 // the meta pages and the free list
	require.InDelta(t, used, len(pages), outsideTrees+0.02*float64(used), "pages that were read")
	require.InEpsilon(t, len(blocks)*block, read, 0.02, "bytes that were read")
}

// Transactions between two rounds reuse the numbers of pages that the scrub has just read.
func TestScrub_PagesReusedBetweenRounds(t *testing.T) {
	const machines = 400
	c := config{firstFit: true}
	e := openAt(t, crowdedFile(t, machines, c), c)
	seq := uint64(3)
	rep, err := e.Scrub(t.Context(), engine.Pass{Found: func(d *engine.Damage, _ []byte) { t.Error(d) }, Rest: func(string, int64) error {
		for range 2 + seq%3 {
			var steps []engine.Step
			for i := 0; i < machines; i += 20 {
				steps = append(steps, stepOf(writeOf(machineName(i), seq, 1)))
			}
			require.NoError(t, commitSteps(e, steps...))
			seq++
		}
		return nil
	}})
	require.NoError(t, err)
	require.True(t, rep.OK(), "%+v", rep)
}
