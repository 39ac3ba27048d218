//go:build slow

package bolt

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/journal"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// killedFile creates the file of a killed process, with groups for machines m0 to m4 in its
// journal, some of them checkpointed. It also returns the file's content.
func killedFile(t testing.TB, o config, groups int) (path, holds string) {
	t.Helper()
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), o)
	require.NoError(t, err)
	for i := range groups {
		m := fmt.Sprint("m", i%5)
		require.NoError(t, commitSteps(e, stepOf(writeOf(m, uint64(i/5*2), 2, uint64(i/5)))))
		if i == groups/3 {
			require.NoError(t, makeCheckpoint(e, nil))
		}
	}
	holds = dump(t, e, []engine.LoadRange{everything}, true)
	path = copyFile(t, e)
	killBolt(e)
	return path, holds
}

// TestJournal_Open: what a killed process left in the journal is stored in the
// buckets before anything is read, under a new salt (R1), in every mode. A reader
// serves it and changes nothing.
func TestJournal_Open(t *testing.T) {
	for name, o := range map[string]config{"journal": {journalBytes: 256 << 10}, "direct": {}, "smaller": {journalBytes: 16 << 10}, "larger": {journalBytes: 4 << 20}} {
		t.Run(name, func(t *testing.T) {
			path, want := killedFile(t, journalConfigs["Small"], 20)
			before := journalIn(t, path)
			require.Positive(t, before.Checkpointed)
			raw, err := os.ReadFile(path)
			require.NoError(t, err)
			r, err := openWith(path, config{readOnly: true})
			require.NoError(t, err)
			require.Equal(t, want, holds(t, r))
			require.NoError(t, r.Close())
			have, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, raw, have)

			e := openAt(t, path, o)
			require.False(t, e.report.Clean)
			require.Equal(t, want, holds(t, e))
			copied := copyFile(t, e)
			after := journalIn(t, copied)
			require.Equal(t, uint64(20), after.Checkpointed, "R1: checkpointed = the largest LSN found")
			require.NotEqual(t, before.Salt, after.Salt, "R1: a new salt")
			var all fileState
			require.NoError(t, e.view(func(tx *buckets.Tx) error { return all.read(tx) }))
			require.Equal(t, e.counters, all.counters, "R1: the buckets hold everything")
			require.NoError(t, commitSteps(e, stepOf(writeOf("m0", 8, 1))))
			want = holds(t, e)
			require.NoError(t, e.Close())
			e = openAt(t, path, config{journalBytes: 256 << 10})
			require.True(t, e.report.Clean)
			require.Equal(t, want, holds(t, e))
		})
	}
}

// TestJournal_OpenAgainAndAgain: after a process that dies right after the replay
// nothing is missing, and nothing is stored twice (R1).
func TestJournal_OpenAgainAndAgain(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 17)
	for range 4 {
		e, err := openWith(path, journalConfigs["Small"])
		require.NoError(t, err)
		require.Equal(t, want, holds(t, e))
		path = copyFile(t, e)
		killBolt(e)
	}
}

// TestJournal_Compacted checks that the journal survives bbolt's own compaction to other page
// sizes. It is read at the offset that its head specifies (R2) and then recreated.
func TestJournal_Compacted(t *testing.T) {
	t.Parallel()
	for _, page := range []int{1024, 2048, 4096, 8192, 16384, 65536} {
		t.Run(fmt.Sprint(page), func(t *testing.T) {
			path, want := killedFile(t, journalConfigs["Small"], 20)
			to := filepath.Join(t.TempDir(), "compacted.db")
			src, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
			require.NoError(t, err)
			dst, err := openRaw(to, bbolt.Options{PageSize: page})
			require.NoError(t, err)
			require.NoError(t, bbolt.Compact(dst, src, 0))
			require.NoError(t, src.Close())
			require.NoError(t, dst.Close())
			e := openAt(t, to, journalConfigs["Small"])
			require.Equal(t, want, holds(t, e))
			require.Equal(t, page >= journal.Align, e.journal != nil)
			for i := range uint64(60) {
				require.NoError(t, commitSteps(e, stepOf(writeOf("new", i, 1))))
			}
			want = holds(t, e)
			again := copyFile(t, e)
			killed := openAt(t, again, journalConfigs["Small"])
			require.Equal(t, want, holds(t, killed))
		})
	}
}

// TestJournal_Moved: a put into the journal's bucket makes bbolt move the journal.
// The next transaction notices it, nothing is written, and all writing ends (R5).
func TestJournal_Moved(t *testing.T) {
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), journalConfigs["Small"])
	require.NoError(t, err)
	require.NoError(t, commitSteps(e, stepOf(writeOf("a", 0, 2))))
	require.NoError(t, e.handle.DB.Update(func(tx *bbolt.Tx) error {
		_, err := tx.Bucket(buckets.Journal).NextSequence()
		return err
	}))
	txid := func() (id int) {
		require.NoError(t, e.handle.DB.View(func(tx *bbolt.Tx) error { id = tx.ID(); return nil }))
		return id
	}
	before := txid()
	require.ErrorIs(t, makeCheckpoint(e, nil), engine.ErrCorrupt, "R5")
	require.Equal(t, before, txid(), "nothing was written")
	require.ErrorIs(t, commitSteps(e, stepOf(writeOf("a", 2, 1))), engine.ErrStopped)
	require.Error(t, e.SetNote(context.Background(), "n", []byte("x")))
	items, err := readAll(e, "a")
	require.NoError(t, err)
	require.Len(t, items, 3)
	require.NoError(t, e.Close())
}

// TestJournal_StrangersInBucket: another key in the journal's bucket is noticed (R3).
func TestJournal_StrangersInBucket(t *testing.T) {
	path, _ := killedFile(t, journalConfigs["Small"], 6)
	change(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Journal).Put([]byte("s"), make([]byte, 100)) })
	_, err := openWith(path, journalConfigs["Small"])
	require.ErrorIs(t, err, engine.ErrCorrupt)
	path, _ = killedFile(t, journalConfigs["Small"], 6)
	change(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Counters).Delete(buckets.JournalStateKey) })
	_, err = openWith(path, config{})
	require.ErrorIs(t, err, engine.ErrCorrupt, "without its salt a journal cannot be read")
}

// TestJournal_Forged: events that contain copies of the journal's own records, at
// offsets where records start, are not taken for records (R8).
func TestJournal_Forged(t *testing.T) {
	t.Parallel()
	e, err := openWith(filepath.Join(t.TempDir(), "test.db"), config{journalBytes: 1 << 20, noCompression: true})
	require.NoError(t, err)
	for i := range uint64(3) {
		require.NoError(t, commitSteps(e, stepOf(writeOf("a", i, 1))))
	}
	found := journalIn(t, copyFile(t, e))
	raw, err := os.ReadFile(e.path)
	require.NoError(t, err)
	records := raw[found.Place.Offset+found.Head.Start:]
	var forged []byte
	for i := range 3 { // each record, at every offset in a block where a record could start
		forged = append(forged, records[i*journal.Align:(i+1)*journal.Align]...)
	}
	seq := uint64(3)
	for shift := range long.N(t, 60, 200) {
		w := writeOf("a", seq, 1)
		w.Events[0].Bytes = append(make([]byte, shift), bytes.Repeat(forged, 2)...)
		require.NoError(t, commitSteps(e, stepOf(w)))
		seq++
		if shift%40 == 0 {
			want := holds(t, e)
			killed := openAt(t, copyFile(t, e), config{journalBytes: 1 << 20})
			require.Equal(t, want, holds(t, killed), "R8")
		}
	}
	require.NoError(t, e.Close())
}

// TestJournal_Stale: records of an earlier process with higher LSNs that are written
// into the journal again are ignored: they have another salt (R1, R8).
func TestJournal_Stale(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 12)
	old, err := os.ReadFile(path)
	require.NoError(t, err)
	e, err := openWith(path, journalConfigs["Small"])
	require.NoError(t, err)
	require.NoError(t, e.Close())
	found := journalIn(t, path)
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	area := found.Place.Offset + found.Head.Start
	copy(raw[area:area+found.Head.Segment*found.Head.Segments], old[area:])
	require.NoError(t, os.WriteFile(path, raw, 0o600))
	e = openAt(t, path, journalConfigs["Small"])
	require.Equal(t, want, holds(t, e))
}

// TestJournal_Damaged checks that a corrupt record followed by intact ones is not taken as the end
// of the journal: the file is rejected and nothing is written (R9). A corrupt last record is taken
// as the end.
func TestJournal_Damaged(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 12)
	found := journalIn(t, path)
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	s, err := journal.Scan(bytes.NewReader(raw), found.Place, found.ID, found.Salt, found.Checkpointed)
	require.NoError(t, err)
	var places []journal.Place
	for _, r := range s.Records() {
		places = append(places, r.Place)
	}
	require.Greater(t, len(places), 3)
	for i, p := range places {
		bad := bytes.Clone(raw)
		bad[p.Offset+30]++
		at := filepath.Join(t.TempDir(), "bad.db")
		require.NoError(t, os.WriteFile(at, bad, 0o600))
		for _, o := range []config{journalConfigs["Small"], {}, {readOnly: true}} {
			if i == len(places)-1 {
				break
			}
			_, err := openWith(at, o)
			require.ErrorIs(t, err, engine.ErrCorrupt, "R9")
			have, err := os.ReadFile(at)
			require.NoError(t, err)
			require.True(t, bytes.Equal(bad, have), "R9: nothing is written")
		}
		if i == len(places)-1 {
			e := openAt(t, at, journalConfigs["Small"])
			require.NotEqual(t, want, holds(t, e))
		}
	}
}

// TestJournal_DamagedHead checks that a file opens despite a corrupt head if the machine's latest
// writes, and therefore its head, are in the journal.
func TestJournal_DamagedHead(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 20)
	change(t, path, func(tx *bbolt.Tx) error {
		v := bytes.Clone(tx.Bucket(buckets.Machines).Get([]byte("m1")))
		v[len(v)-1] ^= 1
		return tx.Bucket(buckets.Machines).Put([]byte("m1"), v)
	})
	e := openAt(t, path, journalConfigs["Small"])
	require.Equal(t, want, holds(t, e))
}

// TestJournal_DamagedLeafNumbers changes each number in the header and the element of the journal's
// leaf page. The file must either open with all its data or be rejected as corrupt. No other error
// is allowed, such as one about a value too short for the journal's head.
func TestJournal_DamagedLeafNumbers(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 6)
	page := int(journalIn(t, path).Root) * int(pageSizeAt(t, path))
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	const pageHeader, element, number = 16, 16, 4
	for at := 0; at < pageHeader+element; at += number {
		was := binary.LittleEndian.Uint32(raw[page+at:])
		for _, value := range []uint32{0, 1, 7, 9, 63, 64, 4095, was - 1, was + 1, was ^ 1<<15, was | 1<<31, math.MaxUint32} {
			bad := bytes.Clone(raw)
			binary.LittleEndian.PutUint32(bad[page+at:], value)
			changed := filepath.Join(t.TempDir(), "changed.db")
			require.NoError(t, os.WriteFile(changed, bad, 0o600))
			e, err := openWith(changed, journalConfigs["Small"])
			if err != nil {
				require.ErrorIs(t, err, engine.ErrCorrupt, "number at %d = %d", at, value)
				continue
			}
			require.Equal(t, want, holds(t, e), "number at %d = %d", at, value)
			require.NoError(t, e.Close())
		}
	}
}

// TestJournal_LostMachine checks that a file is rejected if the journal has writes for a machine
// that the file has lost. They are neither stored as a new machine nor omitted.
func TestJournal_LostMachine(t *testing.T) {
	path, _ := killedFile(t, journalConfigs["Small"], 20)
	change(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Machines).Delete([]byte("m1")) })
	for _, least := range []int64{0, 1} {
		o := journalConfigs["Small"]
		o.resumeBytes = least
		_, err := openWith(path, o)
		require.ErrorIs(t, err, engine.ErrCorrupt)
		require.ErrorContains(t, err, path)
		require.ErrorContains(t, err, "does not continue from")
	}
}

// TestJournal_LostCounters: lost counters are taken from the journal, which has them in each group.
func TestJournal_LostCounters(t *testing.T) {
	path, want := killedFile(t, journalConfigs["Small"], 20)
	change(t, path, func(tx *bbolt.Tx) error { return tx.Bucket(buckets.Counters).Delete(buckets.CountersKey) })
	e := openAt(t, path, journalConfigs["Small"])
	require.Equal(t, want, holds(t, e))
}

// TestLoad_CheckpointBetween runs a checkpoint after a reader copies its refs and before its
// transaction begins. The reader must read nothing twice and miss nothing (R10).
func TestLoad_CheckpointBetween(t *testing.T) {
	o := journalConfigs["Small"]
	e := openAt(t, filepath.Join(t.TempDir(), "test.db"), o)
	seq := uint64(0)
	for range 10 {
		require.NoError(t, commitSteps(e, stepOf(writeOf("a", seq, 3, seq))))
		seq += 3
		want, err := readAll(e, "a")
		require.NoError(t, err)
		beforeNextRead(e, func() { require.NoError(t, makeCheckpoint(e, nil)) })
		have, err := readAll(e, "a")
		require.NoError(t, err)
		require.Equal(t, want, have)
		require.Empty(t, e.memtable.Entries(), "the checkpoint has run")
	}
}

// TestJournal_DamagedLeaf: each number of the leaf page that holds the journal is
// checked before it is used (R3).
func TestJournal_DamagedLeaf(t *testing.T) {
	path, _ := killedFile(t, journalConfigs["Small"], 6)
	found := journalIn(t, path)
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	size := pageSizeAt(t, path)
	page := int64(found.Root) * size
	for name, change := range map[string]struct {
		at   int64
		with byte
	}{
		"page id": {0, 0xff}, "flags": {8, 1}, "count 0": {10, 0}, "count 2": {10, 2}, "overflow": {12, 0}, "far overflow": {15, 0x7f},
		"a bucket": {16, 1}, "where the key is": {20, 17}, "key length": {24, 3}, "value length": {31, 0x7f}, "the key": {32, 'x'}, "the head": {40, 'x'},
	} {
		bad := bytes.Clone(raw)
		bad[page+change.at] = change.with
		_, _, err := ring.FindValues(bytes.NewReader(bad), int64(len(bad)), found.Root, size)
		if name == "the head" {
			require.NoError(t, err)
			_, err = journal.ReadHead(bytes.NewReader(bad), found.Place)
			require.ErrorIs(t, err, journal.ErrCorrupt)
			continue
		}
		require.ErrorIs(t, err, engine.ErrCorrupt, name)
	}
	for _, root := range []uint64{0, 1, 1 << 40, ^uint64(0)} {
		_, _, err := ring.FindValues(bytes.NewReader(raw), int64(len(raw)), root, size)
		require.ErrorIs(t, err, engine.ErrCorrupt)
	}
}

// TestJournal_Default checks that every system adds a journal to a file that has none, and that
// the file can go back and forth.
func TestJournal_Default(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	for seq, option := range []int64{-1, 0, -1, 0} {
		e, err := Open(path, &Options{Journal: option})
		require.NoError(t, err)
		assert.Equal(t, option == 0, e.journal != nil)
		commitBolt(t, e, writeOf("a", uint64(seq), 1))
		require.NoError(t, e.Close())
	}
}

type cachedJournal struct {
	journalFile
	cached *bool
}

func (f cachedJournal) UseCache() { *f.cached = true }

// TestJournal_LargeKernelPages checks that the journal gives up direct writes exactly if the
// kernel's pages are larger than the file's.
func TestJournal_LargeKernelPages(t *testing.T) {
	for _, factor := range []int{1, 4} {
		cached := false
		o := config{journalBytes: 64 << 10}
		o.seams.kernelPage = func() int { return factor * os.Getpagesize() }
		o.seams.journalFile = func(path string, same os.FileInfo) (journalFile, error) {
			f, err := openJournalFile(path, same)
			assert.Implements(t, (*interface{ UseCache() })(nil), f)
			return cachedJournal{f, &cached}, err
		}
		commitBolt(t, openAt(t, filepath.Join(t.TempDir(), "game.db"), o), writeOf("a", 0, 1))
		assert.Equal(t, factor > 1, cached)
	}
}
