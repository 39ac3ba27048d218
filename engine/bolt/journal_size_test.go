//go:build slow

package bolt

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// TestJournal_Sizes: any size in the options becomes one that bbolt accepts as a value.
func TestJournal_Sizes(t *testing.T) {
	o := config{}
	for _, size := range []int64{1, 4096, 1 << 20, 1 << 30, 1 << 31, 1 << 40, 1<<63 - 1} {
		segment, segments := o.segmentSize(size)
		require.Zero(t, segment%4096)
		require.GreaterOrEqual(t, segments, int64(2))
		require.LessOrEqual(t, segment*segments, int64(1<<30), size)
	}
}

// TestJournal_CheckpointsAreLarge: groups that come during a checkpoint wake the
// checkpointer, which waits all the same until the journal is nearly full again.
func TestJournal_CheckpointsAreLarge(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 256 << 10})
	busy(t, e, 0, 1)
	for range 3 { // the third is received when the first has been handled
		e.journal.checkpointer.woken <- struct{}{}
	}
	require.NotEmpty(t, e.memtable.Keys("", ""))
	seq := uint64(1)
	for e.journal.journal.Load().State().Checkpointed == 0 {
		require.Less(t, seq, uint64(1000), "there is no checkpoint")
		seq = busy(t, e, seq, 1)
	}
	require.NoError(t, e.Close())
}

// TestJournal_Grows checks that a journal that fills repeatedly grows, up to its maximum size.
//   - Growing loses nothing, even if the process is killed.
//   - The journal keeps its size after a kill. Close shrinks the journal of a small file, and any
//     size within the options is kept.
//   - A journal that fills slowly keeps its size.
func TestJournal_Grows(t *testing.T) {
	o := journalConfigs["Growing"]
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	require.Equal(t, o.journalBytes, journalSize(e))
	seq := uint64(0)
	for journalSize(e) < o.journalMaxBytes {
		require.Less(t, seq, uint64(100_000), "it does not grow")
		seq = busy(t, e, seq, 1)
	}
	e.journal.checkpointer.stop() // A checkpoint that is still due would empty the memtable.
	busy(t, e, seq, 5)
	require.NotEmpty(t, e.memtable.Keys("", ""), "the larger journal is used")
	path := copyFile(t, e)
	want := holds(t, e)
	killBolt(e)

	size := o.journalMaxBytes
	for _, next := range []config{o, {journalBytes: 4 << 10, journalMaxBytes: 1 << 20}} {
		e = openAt(t, path, next)
		require.Equal(t, want, holds(t, e), "rule 1")
		require.Equal(t, size, journalSize(e), "rule 2")
		require.NoError(t, e.Close())
		size = o.journalBytes
	}
	e = openAt(t, path, config{journalBytes: 16 << 10})
	require.EqualValues(t, 16<<10, journalSize(e), "a size of its own")
	require.Equal(t, want, holds(t, e))
	require.NoError(t, e.Close())

	e = openAt(t, filepath.Join(t.TempDir(), "idle.db"), o)
	for seq := range uint64(40) {
		e.writing.Lock()
		e.journal.fill.since = e.journal.fill.since.Add(-2 * checkpointsApart)
		e.writing.Unlock()
		busy(t, e, seq, 1)
		e.journal.checkpointing.Lock()
		e.journal.lastCheckpoint = e.journal.lastCheckpoint.Add(-2 * checkpointsApart)
		e.journal.checkpointing.Unlock()
		require.NoError(t, makeCheckpoint(e, nil))
	}
	require.Equal(t, o.journalBytes, journalSize(e), "rule 3")
}

// TestJournal_GrowsSlowly checks that a journal also grows if its checkpoints are only slightly too
// frequent. Replacing it with one of the same size would cost as much and gain nothing.
func TestJournal_GrowsSlowly(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Growing"])
	busy(t, e, 0, 1)
	e.journal.checkpointing.Lock()
	e.journal.lastCheckpoint = time.Now().Add(-checkpointsApart * 7 / 10)
	e.journal.checkpointing.Unlock()
	require.NoError(t, makeCheckpoint(e, nil))
	require.Greater(t, e.journal.targetSize.Load(), journalSize(e))
}

// TestJournal_GrowsForGroups: a group that is too large for a segment makes the
// journal larger.
func TestJournal_GrowsForGroups(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Growing"])
	w := writeOf("a", 0, 1)
	w.Events[0].Bytes = make([]byte, 10<<10)
	require.NoError(t, commitSteps(e, stepOf(w)))
	require.EqualValues(t, 32<<10, journalSize(e))
	items, err := readAll(e, "a")
	require.NoError(t, err)
	require.Len(t, items, 2)
}

// growth finds the transactions that make a journal larger.
type growth struct{ root uint64 }

// step reports whether a transaction puts a spare journal into the file, or makes it the one that
// is used.
func (g *growth) step(tx *buckets.Tx) (puts, uses bool) {
	if spare := tx.Bolt.Bucket(buckets.Spare); spare != nil {
		puts = spare.Bucket(buckets.Journal).Root() == 0 // it is made but not committed yet
	}
	root, _ := tx.JournalRoot()
	if root != 0 {
		uses = g.root != 0 && root != g.root
		g.root = root
	}
	return puts, uses
}

// TestJournal_NoSpaceToGrow checks that, if the disk has no space for a larger journal, the current
// one stays in use and no write is rejected.
func TestJournal_NoSpaceToGrow(t *testing.T) {
	var tries atomic.Int64
	var g growth
	o := journalConfigs["Growing"]
	o.seams.commit = func(tx *buckets.Tx) error {
		if puts, _ := g.step(tx); puts {
			tries.Add(1)
			return diskFull(tx)
		}
		return tx.Commit()
	}
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	seq := uint64(0)
	for ; tries.Load() == 0; seq++ {
		require.Less(t, seq, uint64(100_000), "it does not grow")
		busy(t, e, seq, 1)
	}
	busy(t, e, seq, 100)
	require.EqualValues(t, 1, tries.Load(), "it was tried once")
	require.Equal(t, o.journalBytes, journalSize(e))
	items, err := readAll(e, "a")
	require.NoError(t, err)
	require.Len(t, items, int(seq)+101)

	// Nor does it make Open reject the file.
	full := config{journalBytes: 64 << 10}
	full.seams.commit = func(tx *buckets.Tx) error {
		if root, _ := tx.JournalRoot(); root == 0 {
			return diskFull(tx)
		}
		return tx.Commit()
	}
	require.NoError(t, e.Close())
	e = openAt(t, e.path, full)
	require.Equal(t, o.journalBytes, journalSize(e), "the old one is kept")
	require.NoError(t, e.Close())
	path := filepath.Join(t.TempDir(), "direct.db")
	require.NoError(t, openAt(t, path, config{}).Close())
	full.seams.commit = func(tx *buckets.Tx) error {
		if root, there := tx.JournalRoot(); there && root == 0 {
			return diskFull(tx)
		}
		return tx.Commit()
	}
	e = openAt(t, path, full)
	require.Nil(t, e.journal)
	busy(t, e, 0, 3)
}

// TestJournal_GrowthFails checks that a failed commit while the journal grows stops all writing
// (R6), whether it adds the spare journal or swaps the two. Everything that was acknowledged
// survives.
func TestJournal_GrowthFails(t *testing.T) {
	for _, at := range []string{"put", "use"} {
		for _, after := range []bool{false, true} {
			var g growth
			o := journalConfigs["Growing"]
			o.seams.commit = func(tx *buckets.Tx) error {
				puts, uses := g.step(tx)
				failsPut := at == "put" && puts
				failsUse := at == "use" && uses
				if failsPut || failsUse {
					return failing(errJournalDisk, after)(tx)
				}
				return tx.Commit()
			}
			e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
			var err error
			acked := uint64(0)
			for ; err == nil; acked++ {
				require.Less(t, acked, uint64(100_000), "it does not grow")
				err = commitSteps(e, stepOf(writeOf("a", acked, 1)))
			}
			acked--
			doubt := errors.Is(err, engine.ErrInDoubt) // it was being written when the other transaction failed
			require.True(t, doubt || errors.Is(err, engine.ErrNothingStored), err)
			require.ErrorIs(t, commitSteps(e, stepOf(writeOf("b", 0, 1))), engine.ErrStopped)
			path := copyFile(t, e)
			killBolt(e)
			e = openAt(t, path, journalConfigs["Growing"])
			items, err := readAll(e, "a")
			require.NoError(t, err)
			onlyAcked := len(items) == int(acked)+1
			alsoInDoubt := doubt && len(items) == int(acked)+2
			require.True(t, onlyAcked || alsoInDoubt, "%s after=%t: %d of %d", at, after, len(items), acked)
			busy(t, e, uint64(len(items))-1, 30)
		}
	}
}

// TestJournal_SpareIsRemoved: a spare journal that was not used before the end of the process takes
// no space later.
func TestJournal_SpareIsRemoved(t *testing.T) {
	for _, kill := range []bool{false, true} {
		e := openAt(t, filepath.Join(t.TempDir(), "test.db"), journalConfigs["Growing"])
		busy(t, e, 0, 3)
		e.journal.targetSize.Store(1)
		require.NoError(t, e.journal.spare.put(e.journal))
		waitFor(t, func() (there bool) { // the checkpointer may be putting it there as well
			_ = withoutWrites(e, func() error { there = e.journal.spare.next != nil; return nil })
			return there
		})
		path := copyFile(t, e)
		if kill {
			killBolt(e)
		} else {
			require.NoError(t, e.Close())
			path = e.path
		}
		e = openAt(t, path, journalConfigs["Growing"])
		require.NoError(t, e.view(func(tx *buckets.Tx) error {
			require.Nil(t, tx.Bolt.Bucket(buckets.Spare))
			return nil
		}))
		busy(t, e, 3, 3)
	}
}

// TestJournal_TakesOver checks that a larger journal contains the groups that are not checkpointed,
// including those committed while it is prepared. A kill after the swap loses nothing.
func TestJournal_TakesOver(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 64 << 10, journalMaxBytes: 1 << 20})
	busy(t, e, 0, 2)
	require.NoError(t, makeCheckpoint(e, nil))
	checkpointed := e.journal.journal.Load().State().Checkpointed
	seq := busy(t, e, 2, 3)
	commitBolt(t, e, writeOf("b", 0, 2))

	old := e.journal.journal.Load()
	e.journal.targetSize.Store(256 << 10)
	require.NoError(t, e.journal.spare.put(e.journal))
	blank := make([]byte, 8)
	_, err := e.file.ReadAt(blank, e.journal.spare.next.Records()[0][0])
	require.NoError(t, err)
	require.EqualValues(t, checkpointed+4, binary.BigEndian.Uint64(blank), "a copy of the present journal does not take its blocks for those that were never used")
	n, err := e.journal.spare.catchUp(e.journal)
	require.NoError(t, err)
	require.Equal(t, 4, n)
	e.journal.spare.ready.Store(false)
	seq = busy(t, e, seq, 2) // they are copied by the exchange
	e.journal.spare.ready.Store(true)
	seq = busy(t, e, seq, 1)

	now := e.journal.journal.Load().State()
	require.NotSame(t, old, e.journal.journal.Load())
	require.Equal(t, checkpointed, now.Checkpointed, "a checkpoint was made")
	require.EqualValues(t, checkpointed+7, now.Last)
	require.Equal(t, checkpointed+6, e.journal.place.Salt.Until, "what it has taken over")
	want := holds(t, e)
	path := copyFile(t, e)
	killBolt(e)
	e = openAt(t, path, config{journalBytes: 64 << 10, journalMaxBytes: 1 << 20})
	require.Equal(t, want, holds(t, e))
	busy(t, e, seq, 2)
}

// TestJournal_TakesOverAfterCheckpoint checks that groups checkpointed in the meantime are not in
// the larger journal, which continues after them.
func TestJournal_TakesOverAfterCheckpoint(t *testing.T) {
	for _, copied := range []bool{false, true} {
		e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 64 << 10, journalMaxBytes: 1 << 20})
		seq := busy(t, e, 0, 2)
		e.journal.targetSize.Store(256 << 10)
		require.NoError(t, e.journal.spare.put(e.journal))
		if copied {
			_, err := e.journal.spare.catchUp(e.journal)
			require.NoError(t, err)
		}
		seq = busy(t, e, seq, 2)
		require.NoError(t, makeCheckpoint(e, nil))
		seq = busy(t, e, seq, 1)
		e.journal.spare.ready.Store(true)
		seq = busy(t, e, seq, 1)
		require.EqualValues(t, 256<<10, journalSize(e))
		want := holds(t, e)
		path := copyFile(t, e)
		killBolt(e)
		e = openAt(t, path, config{journalBytes: 64 << 10, journalMaxBytes: 1 << 20})
		require.Equal(t, want, holds(t, e))
		busy(t, e, seq, 2)
	}
}

// chased is a journal file that commits more groups while it is written: five groups for every five
// records.
type chased struct {
	journalFile
	writes int
	commit func()
}

func (c *chased) WriteAt(b []byte, at int64) (int, error) {
	c.writes++
	if c.writes%5 == 1 && c.commit != nil {
		c.commit()
	}
	return c.journalFile.WriteAt(b, at)
}

// TestJournal_TakesOverUnderLoad: a larger journal is used also if groups are committed as fast as
// they are copied to it.
func TestJournal_TakesOverUnderLoad(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 1 << 20, journalMaxBytes: 4 << 20})
	seq := busy(t, e, 0, 5)
	file := &chased{journalFile: e.journal.file, commit: func() { seq = busy(t, e, seq, 5) }}
	e.journal.file = file
	e.journal.targetSize.Store(4 << 20)
	require.NoError(t, e.journal.spare.prepare(e.journal))
	file.commit = nil
	busy(t, e, seq, 1)
	require.EqualValues(t, 4<<20, journalSize(e))
}

// TestJournal_GrowsEarly: a journal that fills fast becomes larger before it is full, and before
// any checkpoint: no group waits for one.
func TestJournal_GrowsEarly(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 4 << 20, journalMaxBytes: 8 << 20})
	seq := uint64(0)
	for journalSize(e) == 4<<20 {
		require.Less(t, seq, uint64(2000), "it does not grow")
		seq = busy(t, e, seq, 1)
	}
	require.Zero(t, e.journal.journal.Load().State().Checkpointed)
	want := holds(t, e)
	path := copyFile(t, e)
	killBolt(e)
	require.Equal(t, want, holds(t, openAt(t, path, config{})))
}

// TestJournal_SmallerThanFilled writes more than its size to a journal of the maximum size. A
// vacuum then replaces it with a smaller one, which may grow again.
func TestJournal_SmallerThanFilled(t *testing.T) {
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 64 << 10, journalMaxBytes: 1 << 20})
	e.writing.Lock()
	e.journal.fill.bytes = 1 << 30
	e.writing.Unlock()
	busy(t, e, 0, 1)
}
