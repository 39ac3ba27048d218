//go:build slow

package read_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

const (
	boutSweep   = 4 * largeBouts
	recentBouts = boutSweep/3 + 1 // have records among the last boutSweep
)

// boutStaged2 replaces boutStaged in a release whose Apply has changed for one old bout.
type boutStaged2 struct{ Stage string }

func (e boutStaged2) Apply(b *bout, m savepoint.Meta) error {
	if b.Stage = e.Stage; m.ID == finishedBout(150) {
		b.Moves++
	}
	return nil
}

func TestSweep_VerificationResumesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		changed := boutKind()
		changed.Events["staged"], changed.Timer = boutStaged2{}, nil
		var diverged []int64
		for range 4 {
			b.run(t, savepoint.Options{}, changed, func(s *savepoint.Store[bout]) {
				time.Sleep(30 * time.Minute)
				stats := s.DB().Stats().Verification
				assert.EqualValues(t, 1, stats.Passes)
				assert.LessOrEqual(t, stats.Machines, int64(len(openBoutIDs)+recentBouts+boutSweep))
				diverged = append(diverged, stats.Diverged)
			})
		}
		assert.Equal(t, []int64{0, 0, 0, 1}, diverged)
	})
}

func TestSweep_VerificationCoversEverythingAndThenOnlyWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := agedBouts(t, boutKind())
		b.run(t, savepoint.Options{}, boutKind(), func(s *savepoint.Store[bout]) {
			verified := func() int64 { return s.DB().Stats().Verification.Machines }
			time.Sleep(10 * time.Hour)
			all := verified()
			assert.GreaterOrEqual(t, all, int64(allBouts))
			for range 500 {
				dbtest.AppendAll(t, s, finishedBout(9), boutMoved{})
			}
			time.Sleep(10 * time.Hour)
			assert.Equal(t, all+1, verified())
			dbtest.AppendAll(t, s, finishedBout(120), boutMoved{})
		})
		b.runUnaware(t, boutKind(), func(s *savepoint.Store[bout]) { dbtest.AppendAll(t, s, finishedBout(121), boutMoved{}) })
		b.run(t, savepoint.Options{}, boutKind(), func(s *savepoint.Store[bout]) {
			time.Sleep(30 * time.Minute)
			assert.EqualValues(t, len(openBoutIDs)+2+boutSweep-1, s.DB().Stats().Verification.Machines, "the sweep skips the abandoned bout")
		})
	})
}

// corruptBout replaces the last record of a bout by garbage.
func corruptBout(t *testing.T, b *boutStore, id string) {
	key := string(dbfile.HeadKey("bout", id))
	var events []engine.StoredEvent
	head, err := b.Load(t.Context(), key, engine.LoadRange{Events: true, To: engine.All}, func(it engine.Item) error {
		events = append(events, engine.StoredEvent{Event: engine.Event{Bytes: append([]byte(nil), it.Bytes...)}, Seq: it.Seq, Pos: it.Pos})
		return nil
	})
	require.NoError(t, err)
	events[len(events)-1].Bytes = []byte("garbage")
	kind, schema, err := b.Written(t.Context(), key)
	require.NoError(t, err)
	results := make([]engine.Result, 1)
	require.NoError(t, b.Commit(t.Context(), []engine.Step{{Writes: []engine.Write{{Machine: key, Kind: kind, Schema: schema,
		Expect: head.Seq, Seq: head.Seq, Head: head.Bytes, Phase: "over", Token: head.Token, Restore: events}}}}, results))
	require.NoError(t, results[0].Err)
}

func TestSweep_TheCheckAfterACrash(t *testing.T) {
	k := boutKind()
	k.Strategy = savepoint.EventSourced
	crashed := func(t *testing.T) *boutStore {
		b := agedBouts(t, k)
		corruptBout(t, b, finishedBout(100))
		corruptBout(t, b, finishedBout(finishedBouts-1))
		b.crashed = true
		return b
	}
	t.Run("resumes after a clean restart", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, o := crashed(t), savepoint.Options{NoVerify: true}
			b.run(t, o, k, func(s *savepoint.Store[bout]) {
				synctest.Wait()
				assert.LessOrEqual(t, s.DB().Stats().Checked, int64(len(openBoutIDs)+recentBouts))
				assert.Len(t, s.DB().Quarantined(), 1, "the bout that was written last")
				time.Sleep(90 * time.Minute)
				assert.Len(t, s.DB().Quarantined(), 1)
			})
			b.run(t, o, k, func(s *savepoint.Store[bout]) {
				time.Sleep(30 * time.Minute)
				assert.EqualValues(t, boutSweep, s.DB().Stats().Checked)
				assert.Len(t, s.DB().Quarantined(), 1, "bout 100")
				time.Sleep(10 * time.Hour)
			})
			b.run(t, o, k, func(s *savepoint.Store[bout]) {
				time.Sleep(10 * time.Hour)
				assert.Zero(t, s.DB().Stats().Checked)
			})
		})
	})
	t.Run("RecoverPartial", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			crashed(t).run(t, savepoint.Options{NoVerify: true, RecoverPartial: true}, k, func(s *savepoint.Store[bout]) {
				time.Sleep(5 * time.Minute)
				assert.Equal(t, "open", dbtest.Load(t, s, finishedBout(100)).Phase)
				assert.Equal(t, "open", dbtest.Load(t, s, finishedBout(finishedBouts-1)).Phase)
			})
		})
	})
}

func TestSweep_Retention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := boutKind()
		k.Retention = savepoint.RetentionPolicy{MaxRecords: 5, Batch: 1}
		b := agedBouts(t, k)
		compactedIn := func(d time.Duration) (n int64) {
			b.run(t, noPasses, k, func(s *savepoint.Store[bout]) {
				time.Sleep(d)
				n = s.DB().Stats().Retention.Machines
			})
			return n
		}
		assert.Zero(t, compactedIn(30*time.Minute))
		require.GreaterOrEqual(t, b.heads.Load(), int64(allBouts), "a pass examines everything")

		b.runUnaware(t, k, func(s *savepoint.Store[bout]) {
			dbtest.AppendAll(t, s, finishedBout(150), boutMoved{}, boutMoved{}, boutMoved{})
		})
		assert.EqualValues(t, 1, compactedIn(30*time.Minute))

		k.Retention.MaxRecords = 2
		assert.EqualValues(t, finishedBouts, compactedIn(30*time.Minute), "a new policy applies to all machines")
	})
}

func TestSweep_RetentionFindsWhatHasAged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := boutKind()
		k.Retention = savepoint.RetentionPolicy{MaxAge: 90 * time.Minute}
		b := agedBouts(t, k)
		b.run(t, noPasses, k, func(s *savepoint.Store[bout]) {
			compacted := func() int64 { return s.DB().Stats().Retention.Machines }
			time.Sleep(3*time.Hour + 30*time.Minute)
			require.EqualValues(t, allBouts, compacted())
			dbtest.AppendAll(t, s, "open-1", boutMoved{})
			time.Sleep(2 * time.Hour)
			assert.EqualValues(t, allBouts, compacted())
			time.Sleep(time.Hour)
			assert.EqualValues(t, allBouts+1, compacted())
		})
	})
}
