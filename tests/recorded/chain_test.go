//go:build slow

package recorded_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// Whatever happens between two moves, the second one can be loaded.
func TestChain_Interruptions(t *testing.T) {
	for seed := range long.Pick[uint64](1, 4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { interruptChain(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func interruptChain(t *testing.T, random *rand.Rand) {
	ctx, must := t.Context(), dbtest.Must(t)
	stored := memory.New()
	setup := func(r *release) {
		r.options.Engine = stored.Share()
		r.kind.Snapshot.Events = 7
		r.kind.Validate = func(g *dice) error {
			if slices.Contains(g.Seats, "") {
				return errors.New("a player needs a name")
			}
			return nil
		}
	}
	minor := 0
	s := newStudio(t).deploy(minor, setup).join()
	latest := func() uint64 { return dbtest.Load(t, s.Store, "g").Seq }
	with := func(strategy savepoint.Strategy) change { return func(r *release) { r.kind.Strategy = strategy } }
	steps := []func(){
		func() { s.roll(2) },
		func() { minor++; s.deploy(minor, setup) },
		func() { s.deploy(minor, setup, with(savepoint.EventSourced)) },
		func() { s.deploy(minor, setup, with(savepoint.Versioned)) },
		func() { must(s.Snapshot(ctx, "g")) },
		func() { must(s.Mark(ctx, "g", latest(), errors.New("disputed"))) },
		func() { must(s.Rebuild(ctx, "g", savepoint.RebuildOptions{})) },
		func() { must(s.roll(2).Recover(ctx, "g", savepoint.RecoverOptions{To: savepoint.AtSeq(latest() - 1)})) },
		func() { must(s.Delete(ctx, "g")); s.join() },
		func() { must(s.Compact(ctx, "g", savepoint.Latest())); clear(s.seen) },
		func() {
			s.deploy(minor, setup, with(savepoint.SnapshotOnly)).roll(random.IntN(2))
			must(s.Snapshot(ctx, "g"))
			clear(s.deploy(minor, setup).seen)
		},
		func() {
			_, err := s.Update(ctx, "g", func(m *savepoint.Machine[dice]) error {
				_ = m.Append(rolled{}, joined{""})
				return m.Append(rolled{})
			})
			require.Error(t, err)
		},
		func() {
			before := savepoint.AtSeq(latest())
			s.roll(1).update(func(m *savepoint.Machine[dice]) error {
				return errors.Join(m.RevertTo(before), m.Append(rolled{}, rolled{}), m.Save(*m.State()), m.Append(rolled{}))
			})
		},
		func() {
			require.NoError(t, s.DB().Update(ctx, func(tx *savepoint.Tx) error {
				g, errG := s.In(tx, "g")
				other, errOther := s.In(tx, "other")
				if err := errors.Join(errG, errOther); err != nil {
					return err
				}
				if random.IntN(2) == 0 {
					errOther = other.Append(joined{host})
				}
				return errors.Join(errOther, g.Append(rolled{}, rolled{}))
			}))
		},
	}
	for range 40 {
		step := random.IntN(len(steps))
		t.Log("step", step)
		steps[step]()
		s.roll(random.IntN(2)).requireVerified()
		for seq, want := range s.seen {
			st, err := s.At(ctx, "g", savepoint.AtSeq(seq))
			require.NoError(t, err)
			require.Equal(t, want, st.Value, "At %d", seq)
		}
	}
}

// grid keeps the bytes from which it was decoded, and Apply then changes them.
type grid struct{ cells []byte }

func (g grid) MarshalBinary() ([]byte, error)  { return g.cells, nil }
func (g *grid) UnmarshalBinary(b []byte) error { g.cells = b; return nil }

type canvas struct{ Grid grid }

type painted struct{ Cell int }

func (e painted) Apply(c *canvas, _ savepoint.Meta) error {
	c.Grid.cells[e.Cell]++
	return nil
}

func TestChain_DecoderKeepsItsInput(t *testing.T) {
	stored := memory.New()
	want := []byte("abcdefghijklmnopqrstuvwxyz")
	for cell := range 4 {
		db, err := savepoint.Open("", &savepoint.Options{Engine: stored.Share()})
		require.NoError(t, err)
		s, err := savepoint.Register(db, savepoint.Kind[canvas]{
			Name:     "canvas",
			Recorded: true,
			Events:   savepoint.Events[canvas]{"painted": painted{}},
			New:      func() canvas { return canvas{grid{[]byte("abcdefghijklmnopqrstuvwxyz")}} },
		})
		require.NoError(t, err)
		dbtest.Must(t)(s.Append(t.Context(), "g", painted{cell}))
		want[cell]++
		require.Equal(t, want, dbtest.Load(t, s, "g").Value.Grid.cells)
		require.NoError(t, db.Close())
	}
}

// Without the snapshot at Close, a mirror could not replace any record of a short game.
func TestChain_MirrorIsCurrentAfterClose(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		m := mirror.Dir(t.TempDir())
		mirrored := func(r *release) {
			r.options.Mirrors = []mirror.Mirror{m}
			r.options.Cache.Machines = 1
		}
		s := newStudio(t).deploy(0, mirrored).join().roll(3)
		for i := 0; evicted && i < 8; i++ {
			dbtest.Must(t)(s.Append(t.Context(), fmt.Sprint("other", i), joined{host}))
		}
		var latest uint64
		for snap, err := range s.deploy(0, mirrored).Snapshots(t.Context(), "g", savepoint.SnapshotRange{}) {
			require.NoError(t, err)
			latest = snap.Seq
		}
		require.EqualValues(t, 5, latest, "evicted: %v", evicted)
		if !evicted {
			s.copyLose("events", 3)
			s.copyLose("snapshots", 5)
		}
		require.Equal(t, s.seen[5], dbtest.Load(t, s.deploy(1, mirrored).Store, "g").Value)
	}
}

func TestChain_RebuildAfterUnrecordedMoves(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join().roll(3).deploy(0).roll(3).deploy(1)
	dbtest.Must(t)(s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{}))
	s.roll(1).deploy(1).requireReplay(6).requireVerified()
	require.Equal(t, 2*s.seen[4].Scores[host], s.revertTo(savepoint.AtSeq(4)).Scores[host])
}
