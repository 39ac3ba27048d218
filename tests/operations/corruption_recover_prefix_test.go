//go:build slow

package operations_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/report"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// brittle is an event that a buggy release cannot apply. The fault settings select the event and
// how it fails.
type brittle struct{ N int64 }

var brittleFault struct {
	n   atomic.Int64
	how atomic.Int32 // 0: Apply returns an error; 1: it panics; 2: Validate rejects the state from then on
}

func (e brittle) Apply(t *tally.State, _ savepoint.Meta) error {
	t.Sum, t.Count = t.Sum*3+e.N, t.Count+1
	if e.N == brittleFault.n.Load() {
		switch brittleFault.how.Load() {
		case 0:
			return errors.New("this program has a bug")
		case 1:
			panic("this program has a bug")
		}
	}
	return nil
}

// brittleKind returns a kind whose Validate rejects states from the faulty event onward.
func brittleKind(st savepoint.Strategy, events int) savepoint.Kind[tally.State] {
	k := tally.Kind("tally", st, savepoint.SnapshotPolicy{Events: events, Every: -1, OnClose: savepoint.Off})
	k.Events["brittle"] = brittle{}
	k.Validate = func(t *tally.State) error {
		if n := brittleFault.n.Load(); brittleFault.how.Load() == 2 && n > 0 && int64(t.Count) >= n {
			return errors.New("this program is too strict")
		}
		return nil
	}
	return k
}

// TestRecover_ProgramAtFault has a new release fail on one record of an intact log. Nothing is
// discarded unless requested, BeforeError finds the record, and a fixed release can restore what
// was rolled back.
func TestRecover_ProgramAtFault(t *testing.T) {
	t.Parallel()
	seed := long.Seed(t)
	rng, ctx := rand.New(rand.NewPCG(seed, 1)), t.Context()
	defer brittleFault.n.Store(0)
	for i := range long.Pick(10, 30) {
		st, n := []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned}[i%3], 2+rng.IntN(40)
		bad := 1 + rng.IntN(n)
		f := faulty.New(faulty.KeepOpen())
		brittleFault.n.Store(0)
		k := brittleKind(st, n+1) // the only snapshot is the base
		db, s := tally.OpenFaulty(t, f, savepoint.Options{}, k)
		states := make([]tally.State, n+1)
		for seq := 1; seq <= n; seq++ {
			_, err := s.Append(ctx, "g", brittle{int64(seq)})
			require.NoError(t, err)
			st, err := s.Load(ctx, "g")
			require.NoError(t, err)
			states[seq] = st.Value
		}
		_, err := s.At(ctx, "g", savepoint.BeforeError())
		require.ErrorIs(t, err, savepoint.ErrNoPoint)
		require.NoError(t, db.Close())

		brittleFault.how.Store(int32(rng.IntN(3)))
		brittleFault.n.Store(int64(bad))
		what := fmt.Sprintf("%s: record %d of %d fails in way %d", st, bad, n, brittleFault.how.Load())
		db, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
		_, err = s.Load(ctx, "g")
		require.Error(t, err, what)
		before, err := s.At(ctx, "g", savepoint.BeforeError())
		require.NoError(t, err, what)
		require.EqualValues(t, bad-1, before.Seq, what)
		rep, err := s.Recover(ctx, "g", savepoint.RecoverOptions{Partial: true, MaxReplay: rng.IntN(2) * 100})
		var loss *savepoint.LossError
		require.ErrorAs(t, err, &loss, what)
		require.Equal(t, [3]uint64{uint64(bad), uint64(n), uint64(n - bad + 1)}, [3]uint64{loss.From, loss.To, uint64(loss.Records)}, what)
		assert.Equal(t, report.Failed, rep.Status)
		all, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{Partial: true})
		require.NoError(t, err)
		require.Len(t, all.Failed, 1, "%s: RecoverAll takes nothing back", what)

		rep, err = s.Recover(ctx, "g", savepoint.RecoverOptions{Partial: true, TakeBack: true})
		require.NoError(t, err, what)
		require.Equal(t, []any{report.Partial, uint64(bad - 1), uint64(0), n - bad + 1}, []any{rep.Status, rep.Seq, rep.LostTo, rep.TakenBack}, what)
		now, err := s.Load(ctx, "g")
		require.NoError(t, err, what)
		if bad > 1 {
			require.Equal(t, states[bad-1], now.Value, what)
		}
		require.Equal(t, n+1, dbtest.CountRecords(t, s, "g"), "%s: the records stay", what)
		require.NoError(t, db.Close())

		brittleFault.n.Store(0)
		_, s = tally.OpenFaulty(t, f, savepoint.Options{}, k)
		for seq := 1; seq <= n; seq++ {
			at, err := s.At(ctx, "g", savepoint.AtSeq(uint64(seq)))
			require.NoError(t, err, what)
			require.Equal(t, states[seq], at.Value, what)
		}
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(uint64(n))})
		require.NoError(t, err, what)
		now, err = s.Load(ctx, "g")
		require.NoError(t, err)
		require.Equal(t, states[n], now.Value, what)
	}
}

// TestRecover_GivenUpComesBack discards the records after a corrupt one. Events can still show
// those that are intact. Once the corruption is gone, for example because the file was restored,
// Recover can reach points among them.
func TestRecover_GivenUpComesBack(t *testing.T) {
	ctx := t.Context()
	f := faulty.New()
	db, s := tally.OpenFaulty(t, f, savepoint.Options{Cache: savepoint.CacheOptions{Off: true}}, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
	tally.Add(t, s, "g", 10)
	whole, err := s.Load(ctx, "g")
	require.NoError(t, err)
	heal := f.Inject(faulty.ChangeItems(func(_ string, it *engine.Item) bool {
		if it.Part == engine.PartEvent && it.Seq == 4 {
			it.Bytes, it.Err = nil, &engine.Damage{Part: "event", Seq: 4, Why: faulty.ErrDisk}
		}
		return false
	}))
	rep, err := s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(7), Partial: true})
	require.NoError(t, err, "the latest state is corrupt too")
	assert.Equal(t, []any{uint64(3), uint64(4), uint64(10), 6}, []any{rep.Seq, rep.LostFrom, rep.LostTo, rep.TakenBack})
	seqs := func(givenUp bool) (seqs []uint64, gaps []savepoint.GapError) {
		for rec, err := range s.Events(ctx, "g", savepoint.EventRange{GivenUp: givenUp}) {
			if gap, ok := errors.AsType[*savepoint.GapError](err); ok {
				gaps = append(gaps, savepoint.GapError{From: gap.From, To: gap.To})
				continue
			}
			require.NoError(t, err)
			seqs = append(seqs, rec.Seq)
		}
		return seqs, gaps
	}
	shown, gaps := seqs(false)
	assert.Equal(t, []uint64{1, 2, 3, 11}, shown)
	assert.Equal(t, []savepoint.GapError{{From: 4, To: 10}}, gaps)
	shown, gaps = seqs(true)
	assert.Equal(t, []uint64{1, 2, 3, 5, 6, 7, 8, 9, 10, 11}, shown)
	assert.Equal(t, []savepoint.GapError{{From: 4, To: 4}}, gaps)
	_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(8)})
	require.ErrorIs(t, err, savepoint.ErrNoPoint)

	heal()
	for to, left := range map[uint64][]savepoint.GapError{8: {{From: 9, To: 10}}, 10: nil} {
		_, err = s.At(ctx, "g", savepoint.AtSeq(10))
		if err == nil {
			continue // the entire range is already restored
		}
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(to)})
		require.NoError(t, err)
		_, gaps = seqs(false)
		assert.Equal(t, left, gaps)
	}
	st, err := s.At(ctx, "g", savepoint.AtSeq(10))
	require.NoError(t, err)
	assert.Equal(t, whole.Value, st.Value)
	v, err := s.Verify(ctx, "g")
	require.NoError(t, err)
	assert.True(t, v.OK(), "%v", v.Divergences)
	require.NoError(t, db.Close())
}
