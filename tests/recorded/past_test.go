package recorded_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

func noMoreDice(*dice, string, int) error { return errors.New("no more dice") }

func TestPast_SurvivesChangedRules(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.Versioned} {
		t.Run(strategy.String(), func(t *testing.T) {
			use := func(r *release) {
				r.kind.Strategy = strategy
				r.kind.Snapshot.Events = 7
			}
			s := newStudio(t).deploy(0, use).join().roll(8)
			s.deploy(1, use).roll(5).crash()
			s.deploy(2, use).roll(5)
			before := applied.Load()
			s.deploy(3, use, withRule(noMoreDice)).requireReplay(1)
			for seq := uint64(19); seq > 5; seq-- {
				require.Equal(t, s.seen[seq], s.revertTo(savepoint.BeforeLast()))
				id := fmt.Sprint("fork", seq)
				_, err := s.Fork(t.Context(), "g", savepoint.AtSeq(seq), id)
				require.NoError(t, err)
				fork, err := s.Load(t.Context(), id)
				require.NoError(t, err)
				require.Equal(t, s.seen[seq], fork.Value)
			}
			require.Equal(t, before, applied.Load(), "Apply has run")
			s.deploy(4, use).roll(2).requireReplay(1)
		})
	}
}

func noSnapshotAtClose(r *release) { r.kind.Snapshot.OnClose = savepoint.Off }

func TestPast_EachEventOfAWrite(t *testing.T) {
	s := newStudio(t).deploy(0).join()
	_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[dice]) error {
		return errors.Join(m.Append(rolled{}), errors.New("abandoned"))
	})
	require.Error(t, err)
	die := s.update(func(m *savepoint.Machine[dice]) error { return m.Append(rolled{0}, rolled{1}) }).Rolls[0]
	between, err := s.deploy(1).requireReplay(1).At(t.Context(), "g", savepoint.AtSeq(3))
	require.NoError(t, err)
	require.Equal(t, map[string]int{host: die, guest: 0}, between.Value.Scores)
}

func TestPast_OnAndOff(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded, noSnapshotAtClose).join().roll(3)
	s.deploy(0).roll(3)
	s.deploy(0, unrecorded, noSnapshotAtClose).roll(3)
	s.deploy(0).roll(3)
	s.deploy(0, unrecorded).requireReplay(1).requireVerified()
	for _, scoring := range []rule{times(2), noMoreDice} {
		s.deploy(1, unrecorded, withRule(scoring)).requireReplay(12)
		require.Equal(t, s.seen[14], dbtest.Load(t, s.Store, "g").Value)
		for seq := uint64(3); seq < 12; seq++ {
			st, err := s.At(t.Context(), "g", savepoint.AtSeq(seq))
			if recorded := seq >= 6 && seq <= 8; recorded {
				require.NoError(t, err)
				require.Equal(t, s.seen[seq], st.Value)
			} else {
				dbtest.AssertError(t, err, savepoint.ErrNoPoint, "Kind.Recorded")
			}
		}
	}
}

func TestPast_AcrossMarksAndSnapshots(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(2)
	dbtest.Must(t)(s.Mark(t.Context(), "g", 3, errors.New("disputed")))
	s.seen[5] = s.seen[4]
	dbtest.Must(t)(s.Snapshot(t.Context(), "g"))
	s.deploy(1).roll(2).deploy(2).requireReplay(1).stop()

	withoutTypes := dbtest.Open(t, s.path, nil)
	for _, from := range []uint64{3, 6} {
		seq := from
		for st, err := range withoutTypes.States(t.Context(), "dice", "g", savepoint.AtSeq(from)) {
			require.NoError(t, err)
			require.Equal(t, seq, st.Seq)
			require.Equal(t, fmt.Sprint(s.seen[seq].Scores), fmt.Sprint(st.Value["Scores"]))
			seq++
		}
		require.EqualValues(t, 8, seq)
	}
}

func TestPast_IsMigrated(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4)
	up := func(g dice) (dice, error) {
		g.Banner = "after " + g.Last
		return g, nil
	}
	s.deploy(1, func(r *release) {
		from, to := savepoint.V(1, 0, 0), savepoint.V(2, 0, 0)
		r.kind.Version = to
		r.kind.Migrations = []savepoint.Migration{
			{From: from, To: to, Up: savepoint.StructMigration(up)},
			{From: from, To: to, Event: "rolled", Drop: true},
		}
		delete(r.kind.Events, "rolled")
	})
	for seq, g := range s.seen {
		s.seen[seq], _ = up(g)
	}
	s.requireReplay(1).play(joined{"Cy"}).requireReplay(1)
}

func TestPast_TwoRulesSideBySide(t *testing.T) {
	shared := memory.New()
	share := func(r *release) {
		r.options.Engine = shared.Share()
		r.options.Shared = true
	}
	servers := []*studio{newStudio(t).deploy(0, share), newStudio(t).deploy(0, share)}
	servers[1].seen = servers[0].join().seen
	for i := range 6 {
		running.Store(new(times(1 + i%2)))
		servers[i%2].roll(2)
	}
	servers[0].requireReplay(1)
}
