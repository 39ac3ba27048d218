package read_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

var noPasses = savepoint.Options{NoVerify: true, NoRecoverAll: true}

func TestInPlay_AStartReadsNoFinishedMachine(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		t.Run(strategy.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := boutKind()
				k.Strategy = strategy
				b := agedBouts(t, k)
				b.run(t, noPasses, k, func(s *savepoint.Store[bout]) {
					assert.Equal(t, openBoutIDs, lobbyOf(t, s))
					assert.Equal(t, openBoutIDs[:2], listBouts(t, s, savepoint.ListOptions{Phase: "open", Label: "ann"}))
					assert.Equal(t, openBoutIDs[1:2], listBouts(t, s, savepoint.ListOptions{Phase: "open", After: "abandoned", Limit: 1}))
				})
				assert.Zero(t, b.heads.Load()+b.records.Load())
				assert.Zero(t, b.noteBytes.Load(), "nothing has changed")

				b.run(t, noPasses, k, func(s *savepoint.Store[bout]) {
					dbtest.RunTimersFor(t, s, 25*time.Hour)
					assert.Empty(t, lobbyOf(t, s))
					assert.Zero(t, b.heads.Load())
					assert.Equal(t, openBoutIDs, listBouts(t, s, savepoint.ListOptions{Phase: "late"}))
				})
			})
		})
	}
}

func TestInPlay_ASmallKindStoresNothing(t *testing.T) {
	b := newBoutStore()
	b.runUnaware(t, boutKind(), func(s *savepoint.Store[bout]) {
		playBouts(t, s, "over")
		assert.Equal(t, openBoutIDs, lobbyOf(t, s))
	})
	assert.NotContains(t, b.notes(t), "abandoned")
}

// changeBouts starts, finishes, reopens, deletes and purges a bout, and returns the new lobby.
func changeBouts(t *testing.T, s *savepoint.Store[bout]) []string {
	dbtest.AppendAll(t, s, "new", boutBegun{Player: "cy"})
	dbtest.AppendAll(t, s, "open-1", boutStaged{"over"})
	dbtest.AppendAll(t, s, finishedBout(5), boutStaged{"open"})
	dbtest.Must(t)(s.Delete(t.Context(), "open-2"))
	require.NoError(t, s.Purge(t.Context(), finishedBout(6)))
	return []string{"abandoned", finishedBout(5), "new"}
}

func TestInPlay_WritesThatTheNoteLacks(t *testing.T) {
	for strategy, scans := range map[savepoint.Strategy]bool{savepoint.Hybrid: false, savepoint.SnapshotOnly: true} {
		t.Run(strategy.String(), func(t *testing.T) {
			k := boutKind()
			k.Strategy = strategy
			b := agedBouts(t, k)
			var want []string
			b.runUnaware(t, k, func(s *savepoint.Store[bout]) { want = changeBouts(t, s) })
			for _, scans := range []bool{scans, false} {
				b.run(t, noPasses, k, func(s *savepoint.Store[bout]) { assert.Equal(t, want, lobbyOf(t, s)) })
				assert.Equal(t, scans, b.heads.Load() > 0)
			}
		})
	}
}

func TestInPlay_AUselessNoteCostsOneScan(t *testing.T) {
	name := record.NotePlay + "0/bout"
	for what, corruptValues := range map[string]func(*boutStore, *savepoint.Kind[bout]) error{
		"missing": func(b *boutStore, _ *savepoint.Kind[bout]) error {
			return b.SetNote(t.Context(), record.NotePlay+"1/bout", nil)
		},
		"garbage": func(b *boutStore, _ *savepoint.Kind[bout]) error {
			require.NoError(t, b.SetNote(t.Context(), record.NotePlay+"1/bout", []byte("\xc1garbage")))
			return b.SetNote(t.Context(), name, []byte("\xc1garbage"))
		},
		"Final has changed": func(_ *boutStore, k *savepoint.Kind[bout]) error {
			k.Final = []string{"over"}
			return nil
		},
	} {
		t.Run(what, func(t *testing.T) {
			k := boutKind()
			b := newBoutStore()
			b.runUnaware(t, k, func(s *savepoint.Store[bout]) {
				playBouts(t, s, "over")
				dbtest.AppendAll(t, s, finishedBout(3), boutStaged{"late"})
			})
			b.run(t, noPasses, k, func(s *savepoint.Store[bout]) { lobbyOf(t, s) })
			require.NoError(t, corruptValues(b, &k))
			for _, scans := range []bool{true, false} {
				b.run(t, noPasses, k, func(s *savepoint.Store[bout]) {
					assert.Equal(t, openBoutIDs, lobbyOf(t, s))
					assert.Equal(t, scans, b.heads.Load() > 0)
					assert.Equal(t, []string{finishedBout(3)}, listBouts(t, s, savepoint.ListOptions{Phase: "late"}))
				})
			}
		})
	}
}

func TestInPlay_TheFeedAfterACrashIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		s := b.start(t, noPasses, boutKind())
		for range 1000 {
			dbtest.AppendAll(t, s, "open-1", boutMoved{})
			time.Sleep(100 * time.Millisecond)
		}
		dbtest.AppendAll(t, s, "new", boutBegun{Player: "cy"})
		synctest.Wait()

		// s is still open, so the store is as a crash would leave it.
		after := b.start(t, savepoint.Options{ReadOnly: true}, boutKind())
		assert.Equal(t, []string{"abandoned", "new", "open-1", "open-2"}, lobbyOf(t, after))
		assert.Zero(t, b.heads.Load())
		assert.LessOrEqual(t, b.records.Load(), int64(5*largeBouts))
	})
}

func TestInPlay_SnapshotOnlyStoresANewMachineSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := boutKind()
		k.Strategy = savepoint.SnapshotOnly
		b := agedBouts(t, k)
		s := b.start(t, noPasses, k)
		lobbyOf(t, s)
		dbtest.AppendAll(t, s, "newcomer", boutBegun{Player: "cy"})
		time.Sleep(2 * time.Second)
		assert.Contains(t, b.notes(t), "newcomer")
	})
}

func TestInPlay_ManyMachinesInPlay(t *testing.T) {
	b := &boutStore{Engine: memory.NewLimited(engine.Limits{MaxStep: 4096, AtomicAcross: true})}
	var want []string
	b.run(t, noPasses, boutKind(), func(s *savepoint.Store[bout]) {
		playBouts(t, s, "over")
		for i := range 1000 {
			want = append(want, fmt.Sprintf("z-%08d", i))
			dbtest.AppendAll(t, s, want[i], boutBegun{Player: "cy"})
		}
	})
	want = slices.Concat(openBoutIDs, want, []string{"zz"})
	b.run(t, noPasses, boutKind(), func(s *savepoint.Store[bout]) {
		dbtest.AppendAll(t, s, "zz", boutBegun{Player: "cy"})
		assert.Equal(t, want, lobbyOf(t, s))
	})
	assert.Zero(t, b.heads.Load())
	assert.Less(t, b.noteBytes.Load(), int64(1500), "Close rewrites only the first note")
}

func TestInPlay_AKindWithoutFinalSkipsDeletedMachines(t *testing.T) {
	k := boutKind()
	k.Final = nil
	b := newBoutStore()
	b.run(t, noPasses, k, func(s *savepoint.Store[bout]) {
		playBouts(t, s, "over")
		for i := range finishedBouts {
			dbtest.Must(t)(s.Delete(t.Context(), finishedBout(i)))
		}
	})
	b.run(t, noPasses, k, func(s *savepoint.Store[bout]) { assert.Equal(t, openBoutIDs, lobbyOf(t, s)) })
	assert.Zero(t, b.heads.Load())
}

func TestInPlay_MorePhasesThanAFileCounts(t *testing.T) {
	long.Sweep(t)
	path := dbtest.NewPath(t)
	s := openBouts(t, path, largeBouts, noPasses, boutKind())
	playBouts(t, s, "over")
	for i := range 1100 {
		s.Go(t.Context(), fmt.Sprint("round-", i), boutBegun{Player: "cy"})
		s.Go(t.Context(), fmt.Sprint("round-", i), boutStaged{fmt.Sprint("round ", i)})
	}
	require.NoError(t, s.DB().Close())
	s = openBouts(t, path, largeBouts, noPasses, boutKind())
	assert.Equal(t, []string{"round-1099"}, listBouts(t, s, savepoint.ListOptions{Phase: "round 1099"}))
	assert.Equal(t, openBoutIDs, lobbyOf(t, s))
}

func TestInPlay_HiddenIDs(t *testing.T) {
	path, o := dbtest.NewPath(t), noPasses
	o.Encryption, o.HideIDs = encryption.File(dbtest.KeyFile(t, 1)), true
	s := openBouts(t, path, largeBouts, o, boutKind())
	playBouts(t, s, "over")
	require.NoError(t, s.DB().Close())
	assert.NotContains(t, string(dbfile.Killed(t, path)), "abandoned")
	assert.Equal(t, openBoutIDs, lobbyOf(t, openBouts(t, path, largeBouts, o, boutKind())))
}

func TestInPlay_PurgeRemovesTheIDFromAllNotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		b.run(t, savepoint.Options{}, boutKind(), func(s *savepoint.Store[bout]) {
			dbtest.AppendAll(t, s, "newcomer", boutBegun{Player: "cy"})
			time.Sleep(30 * time.Minute) // The verification's sweep stops at a finished bout.
		})
		s := b.start(t, noPasses, boutKind())
		for _, id := range []string{"abandoned", "newcomer", finishedBout(39)} {
			require.Contains(t, b.notes(t), id)
			require.NoError(t, s.Purge(t.Context(), id))
			assert.NotContains(t, b.notes(t), id)
		}
		assert.Equal(t, openBoutIDs[1:], lobbyOf(t, s))
		require.NoError(t, s.DB().Close())

		// An older release purges a bout, and knows nothing of the notes.
		key := string(dbfile.HeadKey("bout", "open-1"))
		head := dbtest.Succeeds[engine.Head](t)(b.Load(t.Context(), key, engine.LoadRange{}, nil))
		purge := engine.Step{Writes: []engine.Write{{Machine: key, Expect: head.Seq, Purge: true}}}
		require.NoError(t, b.Commit(t.Context(), []engine.Step{purge}, make([]engine.Result, 1)))
		assert.Equal(t, openBoutIDs[2:], lobbyOf(t, b.start(t, noPasses, boutKind())))
		synctest.Wait()
		assert.NotContains(t, b.notes(t), "open-1")
	})
}

func TestInPlay_OtherProcesses(t *testing.T) {
	for name, o := range map[string]savepoint.Options{"shared": {Shared: true}, "follower": {ReadOnly: true}} {
		t.Run(name, func(t *testing.T) {
			b := agedBouts(t, boutKind())
			writer := b.start(t, savepoint.Options{Shared: true}, boutKind())
			reader := b.start(t, o, boutKind())
			assert.Equal(t, openBoutIDs, lobbyOf(t, reader))
			want := changeBouts(t, writer)
			assert.Equal(t, want, lobbyOf(t, reader))
			require.NoError(t, writer.Purge(t.Context(), "abandoned"))
			assert.Equal(t, want[1:], lobbyOf(t, reader))
			assert.Zero(t, b.heads.Load())
			require.NoError(t, reader.DB().Close())
			assert.NotContains(t, b.notes(t), "abandoned")
		})
	}
}

func TestInPlay_ListDoesNotWaitForAPause(t *testing.T) {
	path := dbtest.NewPath(t)
	s := openBouts(t, path, largeBouts, noPasses, boutKind())
	playBouts(t, s, "over")
	require.NoError(t, s.DB().Close())
	s = openBouts(t, path, largeBouts, noPasses, boutKind())
	require.NoError(t, s.DB().Pause(t.Context(), func() error {
		queued := make(chan struct{})
		go func() {
			s.Go(context.Background(), "open-1", boutMoved{})
			close(queued)
		}()
		<-queued
		assert.Equal(t, openBoutIDs, lobbyOf(t, s))
		return nil
	}))
}

// The index is loaded while several goroutines start, finish and purge bouts.
func TestInPlay_LoadedDuringWrites(t *testing.T) {
	for _, shared := range []bool{false, true} {
		b, o := agedBouts(t, boutKind()), noPasses
		o.Shared = shared
		for round := range uint64(10) {
			b.run(t, o, boutKind(), func(s *savepoint.Store[bout]) {
				var writers sync.WaitGroup
				for w := range uint64(4) {
					writers.Go(func() {
						r := rand.New(rand.NewPCG(round, w))
						for range 30 {
							id := fmt.Sprintf("w%d-%d", w, r.IntN(8))
							if n := r.IntN(5); n == 0 {
								_ = s.Purge(t.Context(), id) // It may not exist.
							} else {
								_, err := s.Update(t.Context(), id, func(m *savepoint.Machine[bout]) error {
									return m.Append(boutBegun{Player: "cy"}, boutStaged{[]string{"open", "over"}[n%2]})
								})
								assert.NoError(t, err)
							}
						}
					})
				}
				assert.Subset(t, lobbyOf(t, s), openBoutIDs)
				writers.Wait()
				got := lobbyOf(t, s)
				if !shared {
					assert.Zero(t, b.heads.Load(), "the counts agree despite the writes")
				}
				var want []string
				for h, err := range s.List(t.Context(), savepoint.ListOptions{}) {
					if require.NoError(t, err); h.Phase == "open" {
						want = append(want, h.ID)
					}
				}
				assert.Equal(t, strings.Join(want, " "), strings.Join(got, " "))
			})
		}
	}
}
