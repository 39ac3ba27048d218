package recorded_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/liap-tui/savepoint"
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
