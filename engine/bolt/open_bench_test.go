package bolt

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/bolt/buckets"
)

// BenchmarkBoltCrash opens a file as a killed process leaves it, with a journal of 32 MiB that 64
// writers have filled: "full" when a checkpoint is due, "checkpointing" when the journal is full
// while the checkpoint still runs. In turns the journal is continued, and its groups are stored
// before the file can be used. The times are medians, without the page check; the events are as
// compressible as those of a game.
func BenchmarkBoltCrash(b *testing.B) {
	states := []string{"full", "checkpointing"}
	if testing.Short() {
		states = states[:1]
	}
	for _, state := range states {
		path, raw := crashedFile(b, state == "checkpointing")
		b.Run(state, func(b *testing.B) {
			times := map[string][]float64{}
			for range b.N {
				for way, least := range map[string]int64{"ms/continued": 0, "ms/stored": 1 << 40} {
					b.StopTimer()
					require.NoError(b, os.WriteFile(path, raw, 0o600)) // the same inode: it is no copy
					f, err := os.Open(path)
					require.NoError(b, err)
					require.NoError(b, f.Sync()) // otherwise opening would sync it
					require.NoError(b, f.Close())
					b.StartTimer()
					e, err := openWith(path, config{journalBytes: lastJournal, resumeBytes: least})
					b.StopTimer()
					require.NoError(b, err)
					require.Equal(b, least == 0, e.report.Replay.Resumed)
					b.ReportMetric(float64(e.report.Replay.Bytes)/(1<<20), "MiB")
					times[way] = append(times[way], (e.report.Time-e.report.Check.Time).Seconds()*1e3)
					require.NoError(b, e.Close())
					b.StartTimer()
				}
			}
			for way, all := range times {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2], way)
				b.ReportMetric(all[0], way+"-best")
			}
		})
	}
}

// crashedFile returns the path of a closed file, and its bytes as a killed process would have left
// them.
func crashedFile(b *testing.B, checkpointing bool) (path string, raw []byte) {
	b.Helper()
	path = filepath.Join(b.TempDir(), "crashed.db")
	var held, due atomic.Bool // due: the checkpointer waits for release
	release := make(chan struct{})
	o := config{journalBytes: lastJournal}
	o.seams.commit = func(tx *buckets.Tx) error {
		if held.Load() {
			due.Store(true)
			<-release
		}
		return tx.Commit()
	}
	e, err := openWith(path, o)
	require.NoError(b, err)
	bb := &benchBolt{b: b, e: e, r: rand.New(rand.NewPCG(1, 2)), seqs: make([]uint64, benchMachines), head: make([]byte, 24)}
	for m := range benchMachines {
		bb.names = append(bb.names, fmt.Sprintf("game/%06d", m))
	}
	for range 12 * benchMachines / 512 {
		bb.gameEvent()
		bb.commit(512)
	}
	require.NoError(b, makeCheckpoint(e, nil))
	held.Store(true)
	for {
		if due.Load() {
			if !checkpointing {
				break
			}
			nextGroupMayWait := e.journal.journal.Load().State().Free == 0 || e.journal.overBudget()
			if nextGroupMayWait {
				break
			}
		}
		bb.gameEvent()
		bb.commit(64)
	}
	raw, err = os.ReadFile(path)
	require.NoError(b, err)
	held.Store(false)
	close(release)
	require.NoError(b, e.Close())
	return path, raw
}

// gameEvent makes the next event one of 52 bytes that is about as compressible as that of a game.
func (bb *benchBolt) gameEvent() {
	bb.event = append(bb.event[:0], "\x95\xabplay_pieces\xa6player\x93"...)
	for len(bb.event) < 52 {
		bb.event = append(bb.event, byte(bb.r.IntN(256)), "\xa4card"[bb.r.IntN(5)], 0, 1)
	}
	bb.event = bb.event[:52]
}
