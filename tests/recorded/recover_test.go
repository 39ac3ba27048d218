package recorded_test

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// misspelling is an engine that stores the word "intact" of a record with a wrong letter.
type misspelling struct{ engine.Engine }

func (m misspelling) Commit(ctx context.Context, steps []engine.Step, out []engine.Result) error {
	for _, step := range steps {
		for _, w := range step.Writes {
			for i, e := range w.Events {
				w.Events[i].Bytes = bytes.Replace(e.Bytes, []byte("intact"), []byte("intakt"), 1)
			}
		}
	}
	return m.Engine.Commit(ctx, steps, out)
}

func TestRecover_DeltaThatDoesNotFit(t *testing.T) {
	stored := memory.New()
	faulty := func(r *release) { r.options.Engine = misspelling{stored.Share()} }
	announce := func(g *dice, _ string, _ int) error {
		g.Banner = "intact"
		return nil
	}
	s := newStudio(t).deploy(0, faulty).join().roll(2)
	s.deploy(1, faulty, withRule(announce)).roll(2)
	_, err := s.deploy(2, faulty).Load(t.Context(), "g")
	dbtest.AssertError(t, err, savepoint.ErrCorrupt, "does not fit")

	rep, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{Partial: true})
	require.NoError(t, err)
	require.EqualValues(t, 5, rep.LostFrom)
	require.Equal(t, s.seen[4], dbtest.Load(t, s.Store, "g").Value)
	s.roll(2).deploy(3, faulty).requireReplay(7).requireVerified()
}

func TestRecover_CorruptSnapshots(t *testing.T) {
	often := func(r *release) {
		r.kind.Name = "ledger" // Package dbfile looks for that kind.
		r.kind.Snapshot.Events = 4
	}
	s := newStudio(t).deploy(0, often).join().roll(4).stop()
	dbfile.CorruptValues(t, s.path, "snapshots", "g", 0, 4)
	s.deploy(1, often, func(r *release) {
		r.kind.New = func() dice { return dice{Scores: map[string]int{}, Banner: "welcome"} }
	})
	_, err := s.requireReplay(1).At(t.Context(), "g", savepoint.AtSeq(0))
	require.ErrorIs(t, err, savepoint.ErrCorrupt, "today's New is not what was played")
	s.deploy(1, often).roll(1).deploy(2, often).requireReplay(1).requireVerified()
}
