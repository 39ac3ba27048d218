package read_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestStrategy_DurableOnReturn checks that acknowledged appends and saves survive reopening under
// each strategy.
func TestStrategy_DurableOnReturn(t *testing.T) {
	for _, st := range dbtest.Strategies {
		t.Run(st.String(), func(t *testing.T) {
			path := dbtest.Engines["file"](t)
			db, err := savepoint.Open(path, nil)
			require.NoError(t, err)
			s, err := savepoint.Register(db, table.KindOf(st))
			require.NoError(t, err)
			table.Begin(t, s, "g", 4)
			v := dbtest.Load(t, s, "g").Value
			v.Note = "saved"
			h, err := s.Save(t.Context(), "g", v)
			require.NoError(t, err)
			assert.EqualValues(t, 6, h.Seq)
			_, err = s.Append(t.Context(), "g", table.Plays[4])
			require.NoError(t, err)
			want := dbtest.Load(t, s, "g")
			require.NoError(t, db.Close())

			db = dbtest.Open(t, path, nil)
			s, err = savepoint.Register(db, table.KindOf(st))
			require.NoError(t, err)
			assert.Equal(t, want, dbtest.Load(t, s, "g"))
			h, err = s.Append(t.Context(), "g", table.Plays[5], savepoint.IfSeq(7))
			require.NoError(t, err)
			assert.EqualValues(t, 8, h.Seq)
		})
	}
}

// TestStrategy_Events counts what each strategy stores: events, or a state with each write.
func TestStrategy_Events(t *testing.T) {
	for _, st := range dbtest.Strategies {
		table.OnEachKind(t, savepoint.Options{}, table.KindOf(st), func(t *testing.T, s *savepoint.Store[table.State]) {
			ctx := t.Context()
			table.Begin(t, s, "g", 4)
			n := 0
			for _, err := range s.Events(ctx, "g", savepoint.EventRange{}) {
				if st == savepoint.SnapshotOnly {
					require.ErrorIs(t, err, savepoint.ErrUnsupported, "there are none, and that is told")
					continue
				}
				require.NoError(t, err)
				n++
			}
			snaps := table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{}))
			switch st {
			case savepoint.SnapshotOnly:
				assert.Zero(t, n)
				assert.Equal(t, []uint64{1, 2, 3, 4, 5}, snaps, "each write stores the state")
			default:
				assert.Equal(t, 5, n)
				assert.Equal(t, []uint64{0}, snaps)
			}
		})
	}
}

// TestStrategy_SnapshotOnly_GoByEvents calls Go as many times as the policy's Events setting. The
// last call stores all the writes together, long before the interval ends.
func TestStrategy_SnapshotOnly_GoByEvents(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		k := tally.Kind("tally", savepoint.SnapshotOnly, savepoint.SnapshotPolicy{Events: 5, Every: time.Hour, OnClose: savepoint.Off})
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, k)
		defer db.Close()
		tally.Add(t, s, "g", 1)
		began := time.Now()
		var acks []*savepoint.Ack
		for i := range 5 {
			acks = append(acks, s.Go(ctx, "g", tally.Added{N: int64(i)}))
		}
		for _, a := range acks {
			require.NoError(t, a.Err())
		}
		assert.Zero(t, time.Since(began))
	})
}

// TestStrategy_SnapshotOnly_ReadersOfRecords checks that each method that reads records reports
// that none are kept.
func TestStrategy_SnapshotOnly_ReadersOfRecords(t *testing.T) {
	table.OnEachKind(t, savepoint.Options{}, table.KindOf(savepoint.SnapshotOnly), func(t *testing.T, s *savepoint.Store[table.State]) {
		ctx := t.Context()
		table.Begin(t, s, "g", 4)
		_, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(3)})
		require.NoError(t, err)
		for what, read := range map[string]func() error{
			"Events":     func() error { return dbtest.FirstError(s.Events(ctx, "g", savepoint.EventRange{})) },
			"Recoveries": func() error { return dbtest.FirstError(s.Recoveries(ctx, "g")) },
			"Revisions":  func() error { return dbtest.FirstError(s.Revisions(ctx, "g")) },
			"Watch":      func() error { return dbtest.FirstError(s.Watch(ctx, "g", 0)) },
		} {
			assert.ErrorIs(t, read(), savepoint.ErrUnsupported, what)
		}
	})
}

// TestStrategy_SnapshotOnly_PointsAreKeptSnapshots checks that only the points with a kept snapshot
// can be read from a snapshot-only machine. All others return ErrNoPoint, never an older state.
func TestStrategy_SnapshotOnly_PointsAreKeptSnapshots(t *testing.T) {
	k := table.KindOf(savepoint.SnapshotOnly)
	k.Snapshot.Keep = 2
	c := dbtest.NewClock()
	table.OnEachKind(t, savepoint.Options{Now: c.Now}, k, func(t *testing.T, s *savepoint.Store[table.State]) {
		ctx := t.Context()
		var times []time.Time
		for i := range 6 {
			c.Turn(time.Second)
			times = append(times, c.Now())
			table.Note(t, s, "g", 1)
			assert.EqualValues(t, i+1, dbtest.Load(t, s, "g").Seq)
		}
		snaps := table.Seqs(table.Infos(t, s, "g", savepoint.SnapshotRange{}))
		assert.Equal(t, []uint64{5, 6}, snaps)
		for seq := range uint64(8) {
			_, err := s.At(ctx, "g", savepoint.AtSeq(seq))
			if seq >= 5 && seq <= 6 {
				require.NoError(t, err, "seq %d", seq)
			} else {
				require.ErrorIs(t, err, savepoint.ErrNoPoint, "an older state is never returned instead: seq %d", seq)
			}
		}
		_, err := s.At(ctx, "g", savepoint.AtTime(times[5].Add(time.Millisecond)))
		require.NoError(t, err)
		_, err = s.At(ctx, "g", savepoint.AtTime(times[1]))
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
	})
}

// TestStrategy_SnapshotOnly_GoCoalesces checks that under SnapshotOnly, the writes of Go are stored
// together: at the interval, at Flush, with the next synchronous write, before Load returns them,
// and at Close.
func TestStrategy_SnapshotOnly_GoCoalesces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := table.KindOf(savepoint.SnapshotOnly)
		k.Snapshot = savepoint.SnapshotPolicy{Events: 100, Every: time.Minute}
		db, err := savepoint.Open(savepoint.Memory, nil)
		require.NoError(t, err)
		s, err := savepoint.Register(db, k)
		require.NoError(t, err)
		ctx := t.Context()
		table.Note(t, s, "g", 1)
		waiting := func(acks ...*savepoint.Ack) {
			t.Helper()
			synctest.Wait()
			for _, a := range acks {
				select {
				case <-a.Done():
					t.Fatal("acknowledged before anything was stored")
				default:
				}
			}
		}
		a := s.Go(ctx, "g", &table.Noted{Text: "a"})
		b := s.Go(ctx, "g", &table.Noted{Text: "b"})
		waiting(a, b)
		time.Sleep(time.Minute) // the interval passes
		synctest.Wait()
		h, err := a.Wait(ctx)
		require.NoError(t, err)
		assert.EqualValues(t, 2, h.Seq)
		_, err = b.Wait(ctx)
		require.NoError(t, err)
		assert.EqualValues(t, 2, db.Stats().Groups, "one group for the first write, one for both others")

		a = s.Go(ctx, "g", &table.Noted{Text: "c"})
		waiting(a)
		require.NoError(t, db.Flush(ctx))
		require.NoError(t, a.Err(), "Flush")

		a = s.Go(ctx, "g", &table.Noted{Text: "d"})
		waiting(a)
		_, err = s.Append(ctx, "g", &table.Noted{Text: "e"})
		require.NoError(t, err)
		require.NoError(t, a.Err(), "the next Append stores it, too")

		a = s.Go(ctx, "g", &table.Noted{Text: "f"})
		waiting(a)
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.Equal(t, "f by ", st.Value.Note)
		require.NoError(t, a.Err(), "what Load shows is durable")

		a = s.Go(ctx, "g", &table.Noted{Text: "g"})
		waiting(a)
		require.NoError(t, db.Close())
		require.NoError(t, a.Err(), "Close")
	})
}

// TestStrategy_Versioned_Revisions saves more revisions than snapshots are kept: each one is still
// found.
func TestStrategy_Versioned_Revisions(t *testing.T) {
	table.OnEachKind(t, savepoint.Options{}, table.KindOf(savepoint.Versioned), func(t *testing.T, s *savepoint.Store[table.State]) {
		ctx := t.Context()
		for i := range 15 {
			v := table.State{Phase: "turn", Note: fmt.Sprint("rev ", i+1)}
			h, err := s.Save(ctx, "g", v)
			require.NoError(t, err)
			assert.EqualValues(t, i+1, h.Revision)
			table.Note(t, s, "g", 1)
		}
		for i := range uint64(15) { // more than the ten snapshots that are kept
			st, err := s.At(ctx, "g", savepoint.AtRevision(i+1))
			require.NoError(t, err)
			assert.Equal(t, fmt.Sprint("rev ", i+1), st.Value.Note)
			assert.Equal(t, i+1, st.Revision)
		}
		_, err := s.At(ctx, "g", savepoint.AtRevision(16))
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
	})
}

// TestStrategy_Versioned_RevisionsOfACutLog compacts the log to each revision and to the record
// after it, and forks there. A revision can be listed and read if its record remains or the log
// starts at it. The others are reported as compacted.
func TestStrategy_Versioned_RevisionsOfACutLog(t *testing.T) {
	table.OnEachKind(t, savepoint.Options{}, table.KindOf(savepoint.Versioned), func(t *testing.T, s *savepoint.Store[table.State]) {
		ctx := t.Context()
		const revisions = 5
		saveAll := func(id string) {
			for i := range revisions { // revision n is record 2n-1
				_, err := s.Save(ctx, id, table.State{Phase: "turn", Note: fmt.Sprint("rev ", i+1)})
				require.NoError(t, err)
				table.Note(t, s, id, 1)
			}
		}
		saveAll("whole")
		for to := uint64(1); to <= 2*revisions; to++ {
			cut, fork := fmt.Sprint("cut ", to), fmt.Sprint("fork ", to)
			saveAll(cut)
			_, err := s.Compact(ctx, cut, savepoint.AtSeq(to))
			require.NoError(t, err)
			_, err = s.Fork(ctx, "whole", savepoint.AtSeq(to), fork)
			require.NoError(t, err)
			for _, id := range []string{cut, fork} {
				oldest, newest := (to+2)/2, uint64(revisions)
				if id == fork {
					newest = (to + 1) / 2
				}
				var listed, want []uint64
				for h, err := range s.Revisions(ctx, id) {
					require.NoError(t, err)
					assert.Equal(t, 2*h.Revision-1, h.Seq)
					assert.Equal(t, "turn", h.Phase)
					listed = append(listed, h.Revision)
				}
				for n := uint64(1); n <= revisions; n++ {
					st, err := s.At(ctx, id, savepoint.AtRevision(n))
					switch {
					case n > newest:
						require.ErrorIs(t, err, savepoint.ErrNoPoint, "revision %d of %s", n, id)
					case n < oldest:
						require.ErrorIs(t, err, savepoint.ErrCompacted, "revision %d of %s", n, id)
					default:
						require.NoError(t, err, "revision %d of %s", n, id)
						assert.Equal(t, fmt.Sprint("rev ", n), st.Value.Note)
						want = append(want, n)
					}
				}
				assert.Equal(t, want, listed, id)
			}
		}
	})
}

// TestStrategy_MayChange checks that no data is lost when a kind changes from any strategy to any
// other.
func TestStrategy_MayChange(t *testing.T) {
	t.Parallel()
	for _, from := range dbtest.Strategies {
		for _, to := range dbtest.Strategies {
			t.Run(from.String()+" to "+to.String(), func(t *testing.T) {
				long.OneIn(t, 3)
				path := dbtest.Engines["file"](t)
				db, err := savepoint.Open(path, nil)
				require.NoError(t, err)
				s, err := savepoint.Register(db, table.KindOf(from))
				require.NoError(t, err)
				table.Begin(t, s, "g", 3)
				want := dbtest.Load(t, s, "g")
				require.NoError(t, db.Close())
				db = dbtest.Open(t, path, nil)
				s, err = savepoint.Register(db, table.KindOf(to))
				require.NoError(t, err)
				assert.Equal(t, want, dbtest.Load(t, s, "g"))
				for _, p := range table.Plays[3:6] {
					_, err = s.Append(t.Context(), "g", p)
					require.NoError(t, err)
				}
				at, err := s.At(t.Context(), "g", savepoint.AtSeq(4))
				require.NoError(t, err)
				assert.Equal(t, want.Value, at.Value)
				rep, err := s.Verify(t.Context(), "g")
				require.NoError(t, err)
				assert.True(t, rep.OK(), "%v", rep.Divergences)
			})
		}
	}
}

// TestStrategy_SnapshotOnly_WritesThatChangeNothing makes no-op writes after calls of Go. They do
// not wait for the interval, and the state that they saw is durable when they return.
func TestStrategy_SnapshotOnly_WritesThatChangeNothing(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.SnapshotOnly(-1))
		defer db.Close()
		a := s.Go(ctx, "g", tally.Added{N: 1})
		h, err := s.Update(ctx, "g", func(*savepoint.Machine[tally.State]) error { return nil })
		require.NoError(t, err)
		assert.EqualValues(t, 1, h.Seq)
		require.NoError(t, a.Err())
		a = s.Go(ctx, "g", tally.Added{N: 1})
		found, err := s.DeleteSnapshot(ctx, "g", 77)
		require.NoError(t, err)
		assert.False(t, found)
		require.NoError(t, a.Err())
		a = s.Go(ctx, "g", tally.Added{N: 2}, savepoint.Key("k"))
		h, err = s.Append(ctx, "g", tally.Added{N: 2}, savepoint.Key("k"))
		require.NoError(t, err, "the key returns the first result, which is durable now")
		assert.EqualValues(t, 3, h.Seq)
		require.NoError(t, a.Err())
	})
}

// TestStrategy_SnapshotOnly_DeleteSnapshotStoresTheState deletes a snapshot while an unsaved write
// waits: the write is stored.
func TestStrategy_SnapshotOnly_DeleteSnapshotStoresTheState(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New(faulty.KeepOpen())
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.SnapshotOnly(-1))
		for range 2 {
			_, err := s.Append(ctx, "g", tally.Added{N: 1})
			require.NoError(t, err)
		}
		a := s.Go(ctx, "g", tally.Added{N: 5})
		found, err := s.DeleteSnapshot(ctx, "g", 1)
		require.NoError(t, err)
		assert.True(t, found)
		require.NoError(t, a.Err())
		require.NoError(t, db.Close())
		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, tally.SnapshotOnly(-1))
		defer db.Close()
		st, err := s.Load(ctx, "g")
		require.NoError(t, err)
		assert.EqualValues(t, 7, st.Value.Sum)
	})
}

// TestStrategy_SnapshotOnly_EveryAckResolves checks that the ack of an unsaved write resolves after
// writing has stopped, and after a Shutdown whose context is done.
func TestStrategy_SnapshotOnly_EveryAckResolves(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		f := faulty.New()
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.SnapshotOnly(-1))
		_, err := s.Append(ctx, "g", tally.Added{N: 1})
		require.NoError(t, err)
		a := s.Go(ctx, "g", tally.Added{N: 1})
		f.Inject(faulty.FailCommits(faulty.ErrDisk))
		_, err = s.Append(ctx, "other", tally.Added{N: 1})
		require.ErrorIs(t, err, savepoint.ErrInDoubt)
		require.NoError(t, db.Close())
		_, err = a.Wait(ctx)
		require.ErrorIs(t, err, savepoint.ErrStopped)
	})
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		db, s := tally.OpenFaulty(t, faulty.New(), savepoint.Options{}, tally.SnapshotOnly(-1))
		a := s.Go(ctx, "g", tally.Added{N: 1})
		over, cancel := context.WithCancel(ctx)
		cancel()
		require.Error(t, db.Shutdown(over))
		_, err := a.Wait(ctx)
		require.ErrorIs(t, err, savepoint.ErrClosed)
	})
}

// TestStrategy_SnapshotOnly_AfterAFailedWrite makes an unsaved write after a queued one that fails.
// It is aborted too, and Flush, View and Append do not report it as durable.
func TestStrategy_SnapshotOnly_AfterAFailedWrite(t *testing.T) {
	dbtest.Bubble(t, func(t *testing.T, ctx context.Context) {
		for _, what := range []string{"flush", "view", "append"} {
			f := faulty.New()
			db, s := tally.OpenFaulty(t, f, savepoint.Options{}, tally.SnapshotOnly(-1))
			_, err := s.Append(ctx, "g", tally.Added{N: 1})
			require.NoError(t, err)
			gate := make(chan struct{})
			f.Inject(faulty.Gate(gate), faulty.RejectSteps(func(n, _ int, _ engine.Step) error {
				if n == 1 {
					return faulty.ErrDisk
				}
				return nil
			}))
			first := make(chan error, 1)
			go func() {
				_, err := s.Append(ctx, "g", tally.Added{N: 2})
				first <- err
			}()
			synctest.Wait()
			a := s.Go(ctx, "g", tally.Added{N: 3})
			done := make(chan error, 1)
			go func() {
				var err error
				switch what {
				case "flush":
					err = db.Flush(ctx)
				case "view":
					err = s.View(ctx, "g", func(st *savepoint.State[tally.State]) error { return nil })
				case "append":
					_, err = s.Append(ctx, "g", tally.Added{N: 4})
				}
				done <- err
			}()
			synctest.Wait()
			close(gate)
			require.ErrorIs(t, <-first, faulty.ErrDisk)
			require.ErrorIs(t, a.Err(), savepoint.ErrAborted)
			require.ErrorIs(t, <-done, savepoint.ErrAborted, what)
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			assert.EqualValues(t, 1, st.Value.Sum)
			require.NoError(t, db.Close())
		}
	})
}
