package bolt

import (
	"os"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// After a handover the heads are still compared with their checksum, without waiting for a scrub.
func TestOpenReleased_ComparesHeadsInTheBackground(t *testing.T) {
	c := config{seams: asLarge.seams}
	path := crowdedFile(t, 500, c)
	e, err := openReleased(path, c)
	require.NoError(t, err)
	require.Zero(t, e.report.Content)
	require.NoError(t, e.checks.heads.await(t.Context()))
	require.NoError(t, e.Close())

	changeSummed(t, path, dropHead(machineName(7)))
	e, err = openReleased(path, c)
	require.NoError(t, err)
	requireStopped(t, e)
	require.NoError(t, e.Close())
}

// Open reads the branch pages only if the previous server did not get to close the file.
func TestOpenReleased_BranchPages(t *testing.T) {
	c := deferred(64 << 10)
	path := crowdedFile(t, 5000, c)
	pagesRead := func() int64 {
		e, err := openReleased(path, c)
		require.NoError(t, err)
		require.False(t, e.report.Check.Whole)
		require.NoError(t, e.Close())
		return e.report.Check.Pages
	}
	closed := pagesRead()
	writeAndKill(t, path, c)
	require.Less(t, 2*closed, pagesRead())
}

type countedJournal struct {
	journalFile
	read *atomic.Int64
}

func (f countedJournal) ReadAt(b []byte, at int64) (int, error) {
	f.read.Add(int64(len(b)))
	return f.journalFile.ReadAt(b, at)
}

func TestOpenReleased_DoesNotReadTheJournal(t *testing.T) {
	c := config{journalBytes: 1 << 20, seams: asLarge.seams}
	path := crowdedFile(t, 10, c)
	var read atomic.Int64
	c.seams.journalFile = func(path string, same os.FileInfo) (journalFile, error) {
		f, err := openJournalFile(path, same)
		return countedJournal{f, &read}, err
	}
	e, err := openReleased(path, c)
	require.NoError(t, err)
	require.Less(t, read.Load(), c.journalBytes/10)
	require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(0), 3, 1))))
	killBolt(e)

	seq, err := seqOf(t, openAt(t, path, c), machineName(0))
	require.NoError(t, err)
	require.EqualValues(t, 4, seq)
}

// The rounds of a shutdown are not mistaken for a load that needs a larger journal.
func TestClosingFile_PrepareKeepsTheJournal(t *testing.T) {
	c := config{journalBytes: 1 << 20, journalMaxBytes: lastJournal}
	e := openAt(t, crowdedFile(t, 10, c), c)
	for seq := uint64(3); seq < 6; seq++ {
		require.NoError(t, commitSteps(e, stepOf(writeOf(machineName(0), seq, 1))))
		require.NoError(t, bridged{e}.Prepare(t.Context(), true))
		_, unstored := e.memtable.Sizes()
		require.Zero(t, unstored.Bytes)
		require.Zero(t, e.journal.targetSize.Load())
	}
}
