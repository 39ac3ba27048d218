package kinds_test

import (
	"compress/gzip"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type (
	lottery       struct{ Tickets []int }
	lotteryDrawn  struct{}
	lotteryPaused struct{}
)

// Apply gave another ticket at each call when the file was written.
func (lotteryDrawn) Apply(l *lottery, _ savepoint.Meta) error {
	l.Tickets = append(l.Tickets, -1)
	return nil
}

func (lotteryPaused) Apply(l *lottery, _ savepoint.Meta) error {
	l.Tickets = append(l.Tickets, 0)
	return nil
}

// An earlier release has stored a snapshot after each nondeterministic event of an unrecorded game.
func TestOutcomes_OfAnEarlierRelease(t *testing.T) {
	packed := dbtest.Succeeds[*os.File](t)(os.Open("testdata/outcomes.db.gz"))
	defer packed.Close()
	file := dbtest.Succeeds[[]byte](t)(io.ReadAll(dbtest.Succeeds[*gzip.Reader](t)(gzip.NewReader(packed))))
	played := []int{101, 0, 103, 0, 104, 0, 105, 0}
	modes := storageModes(savepoint.Kind[lottery]{Name: "lottery", Strategy: savepoint.EventSourced,
		Events: savepoint.Events[lottery]{"drawn": lotteryDrawn{}, "paused": lotteryPaused{}}})
	for _, k := range []savepoint.Kind[lottery]{modes["recorded"], modes["unrecorded"]} {
		path := dbtest.NewPath(t)
		require.NoError(t, os.WriteFile(path, file, 0o600))
		for _, path := range []string{path, dbtest.Reimport(t, path, k)} {
			dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[lottery]) {
				assert.Equal(t, played, dbtest.Load(t, s, "g").Value.Tickets)
				dbtest.AppendAll[lottery](t, s, "g", lotteryPaused{})
				for i := range played {
					st, err := s.At(t.Context(), "g", savepoint.AtSeq(uint64(i+1)))
					require.NoError(t, err)
					assert.Equal(t, played[:i+1], st.Value.Tickets)
				}
				require.NoError(t, dbtest.Revert(t, s, "g", savepoint.AtSeq(4)))
				assert.Equal(t, played[:4], dbtest.Load(t, s, "g").Value.Tickets)
			})
		}
	}
}

// lotteryShuffled is a release of lotteryPaused that draws from a source of its own.
type lotteryShuffled struct{}

func (lotteryShuffled) Apply(l *lottery, _ savepoint.Meta) error {
	l.Tickets = append(l.Tickets, rand.Int())
	return nil
}

func TestRehearse_NondeterministicApplyNeedsRecording(t *testing.T) {
	events := savepoint.Events[lottery]{}
	modes := storageModes(savepoint.Kind[lottery]{Name: "lottery", Events: events})
	for mode, passes := range map[string]bool{"recorded": true, "unrecorded": false} {
		path := dbtest.NewPath(t)
		events["paused"] = lotteryPaused{}
		dbtest.WithKind(t, path, savepoint.Options{}, modes[mode], func(s *savepoint.Store[lottery]) {
			dbtest.AppendAll[lottery](t, s, "g", lotteryPaused{}, lotteryPaused{})
		})
		events["paused"] = lotteryShuffled{}
		err := dbtest.OpenKind(t, path, savepoint.Options{}, modes[mode]).DB().Rehearse(t.Context())
		assert.Equal(t, passes, err == nil, "%s: %v", mode, err)
	}
}
