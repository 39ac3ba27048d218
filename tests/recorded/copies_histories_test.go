//go:build slow

package recorded_test

import (
	"sync/atomic"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/stretchr/testify/require"
)

// copyUnsteady makes each call of Apply give another score.
func copyUnsteady() change {
	var calls atomic.Int64
	return withRule(func(g *dice, player string, _ int) error {
		g.Scores[player] += int(calls.Add(1))
		return nil
	})
}

// copyHistories play games that a plain replay does not reproduce.
var copyHistories = map[string]func(*studio){
	"nondeterministic": func(s *studio) {
		scoring := copyUnsteady()
		s.deploy(0, scoring, redactInitials).join().roll(4).revertTo(savepoint.AtSeq(4))
		s.roll(2)
	},
	"rebuilt": func(s *studio) {
		scoring := withRule(times(2))
		s.deploy(0, redactInitials, exportManySnapshots).join().roll(4).deploy(0, scoring, redactInitials)
		dbtest.Rebuild(s.t, s.Store, "g")
		s.update(func(*savepoint.Machine[dice]) error { return nil })
		s.roll(2).revertTo(savepoint.AtSeq(4))
		s.roll(2)
	},
}

func TestCopies_Histories(t *testing.T) {
	for name, play := range copyHistories {
		t.Run(name, func(t *testing.T) {
			s := newStudio(t)
			play(s)
			archived := func(r *release) { r.options.Archive = archive.Dir(s.path + ".archive") }
			other := s.exportInto(s.exportText(), 2, redactInitials, archived).requireReplay(1)
			rep, err := other.Compact(t.Context(), "g", savepoint.AtSeq(5))
			require.NoError(t, err)
			require.EqualValues(t, 5, rep.Base)
			text := other.requireReplay(5).redactExactly(redactOptions{AsPlayed: true}).exportText()
			require.NotContains(t, text, guest)
			require.NotContains(t, text, "Z.Q.")
		})
	}
}

func TestExport_LiveServer(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	s := newStudio(t).deploy(0, func(r *release) { r.options.Admin = true }).join().roll(5)
	dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(4)))
	text, _ := s.exportTool(0, nil, "", "export", s.path)
	s.stop().exportInto(text, 1).requireReplay(4)
}

func TestRedact_DeletedGame(t *testing.T) {
	s := newStudio(t).deploy(0, redactInitials).join().roll(2)
	dbtest.Must(t)(s.Delete(t.Context(), "g"))
	other := s.exportInto(s.exportText(), 1, redactInitials)
	require.NoError(t, other.redactGuest(redactOptions{AsPlayed: true}))
	require.NotRegexp(t, guest+`|Z\.Q\.`, other.exportText())
}
