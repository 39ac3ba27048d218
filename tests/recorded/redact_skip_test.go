//go:build slow

package recorded_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// left removes the guest from the state.
type left struct{}

func (left) Apply(g *dice, _ savepoint.Meta) error {
	delete(g.Scores, g.Seats[1])
	g.Seats[1] = "a bot"
	g.Last = ""
	return nil
}

// cheered sets the banner, unless it is quiet. Only a release with withCheers has it.
type cheered struct {
	Text  string
	Quiet bool
}

func (e cheered) Apply(g *dice, _ savepoint.Meta) error {
	if !e.Quiet {
		g.Banner = strings.ReplaceAll(e.Text, "*", "")
	}
	return nil
}

func withLeaving(r *release) { r.kind.Events["left"] = left{} }

func withCheers(r *release) {
	r.kind.Events["cheered"] = cheered{}
	r.options.Admin = true
}

func snapshotsEvery(n int) change { return func(r *release) { r.kind.Snapshot.Events = n } }

// redactCounted runs redactExactly, and returns how often that has called Apply.
func (s *studio) redactCounted() int64 {
	s.t.Helper()
	before := applied.Load()
	require.NoError(s.t, s.redactGuest(redactOptions{}))
	calls := applied.Load() - before
	s.redactSeen(guest, "gone").requireReplay(1).requireVerified()
	return calls
}

func TestRedact_StopsWhereTheStatesAgree(t *testing.T) {
	calls := func(later int) int64 {
		s := newStudio(t).deploy(0, withLeaving, snapshotsEvery(7)).join().roll(2).play(left{}).roll(later)
		s.revertTo(savepoint.AtSeq(6))
		return s.roll(later).redactCounted()
	}
	require.Equal(t, calls(2), calls(30))
}

func TestRedact_StartsAtTheFirstChange(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded, snapshotsEvery(5)).join().roll(50).play(joined{"late"})
	before := applied.Load()
	require.NoError(t, s.Redact(t.Context(), "g", []uint64{53}, func(r *savepoint.Record[dice]) error {
		r.Event = joined{"gone"}
		return nil
	}))
	require.LessOrEqual(t, applied.Load()-before, int64(2*5))
	s.redactSeen("late", "gone").requireReplay(1).requireVerified()
}

func TestRedact_ResumesAfterAnUndo(t *testing.T) {
	s := newStudio(t).deploy(0, withLeaving).join().roll(2).play(left{}).roll(6)
	require.Equal(t, guest, s.revertTo(savepoint.AtSeq(4)).Last)
	s.roll(4).redactCounted()
}

// aged stores a number, which no search can find.
type aged struct{ Years int }

func (e aged) Apply(g *dice, _ savepoint.Meta) error {
	g.Scores["age"] = e.Years
	return nil
}

func TestRedact_UndoBringsBackANumber(t *testing.T) {
	s := newStudio(t).deploy(0, func(r *release) { r.kind.Events["aged"] = aged{} })
	s.join().play(aged{47}).play(aged{1}).roll(2).revertTo(savepoint.AtSeq(3))
	require.NoError(t, s.roll(2).RedactWith(t.Context(), "g", []uint64{3}, func(r *savepoint.Record[dice]) error {
		r.Event = aged{0}
		return nil
	}, redactOptions{State: func(g *dice, _ savepoint.Meta) error {
		if g.Scores["age"] == 47 {
			g.Scores["age"] = 0
		}
		return nil
	}}))
	s.redactSeen(`"age":47`, `"age":0`).requireReplay(1).requireVerified()
}

// The old rule knows the name from elsewhere, so nothing in the state before its move shows it.
func TestRedact_SearchesLaterStates(t *testing.T) {
	for _, text := range []string{"Bye, " + guest, "ZEBULONS"} {
		s := newStudio(t).deploy(0, withLeaving).join().play(left{}).roll(6)
		s.deploy(0, withLeaving, redactBanner(func(string) string { return text })).roll(2)
		s.deploy(1, withLeaving).redactInVain(redactOptions{}, "record 10", "State.Banner")
	}
}

func TestRedact_WithdrawnRelease(t *testing.T) {
	long.SkipOnWindows(t, "the admin socket")
	cheer := func(e cheered, opts ...savepoint.WriteOption) func(*studio) {
		return func(s *studio) {
			_, err := s.Append(s.t.Context(), "g", e, opts...)
			require.NoError(s.t, err)
		}
	}
	for title, c := range map[string]struct {
		stays   bool // the guest is still in the state
		play    func(*studio)
		refused bool
	}{
		"unrelated":        {false, cheer(cheered{Text: "Hooray"}), false},
		"guest is seated":  {true, cheer(cheered{Text: "Hooray"}), true},
		"text in event":    {false, cheer(cheered{Text: "Bye, " + guest, Quiet: true}), true},
		"text in capitals": {false, cheer(cheered{Text: strings.ToUpper(guest), Quiet: true}), true},
		"text in state":    {false, cheer(cheered{Text: guest[:3] + "*" + guest[3:]}), true},
		"text in metadata": {false, cheer(cheered{}, savepoint.Because("for "+guest)), true},
		"undo to the guest": {false, func(s *studio) {
			cheer(cheered{})(s)
			s.revertTo(savepoint.AtSeq(2))
			cheer(cheered{})(s)
		}, true},
	} {
		t.Run(title, func(t *testing.T) {
			long.OneIn(t, 3)
			s := newStudio(t).deploy(0, withLeaving).join().roll(2)
			if !c.stays {
				s.play(left{})
			}
			c.play(s.deploy(1, withLeaving, withCheers))
			var problems strings.Builder
			previous := cli.Kind(newRelease(0, withLeaving).kind)
			status := cli.Run(t.Context(), []string{"rollback", s.path, "-yes"}, nil, io.Discard, &problems, previous)
			require.Zero(t, status, problems.String())
			s.deploy(0, withLeaving).roll(3)
			if c.refused {
				s.redactInVain(redactOptions{}, "newer version 1.1.0")
				return
			}
			s.redactExactly(redactOptions{})
			st, err := s.deploy(1, withLeaving, withCheers).requireVerified().requireReplay(1).Load(t.Context(), "g")
			require.NoError(t, err)
			require.Equal(t, "Hooray", st.Value.Banner)
		})
	}
}

// named seats a player without a score, so that no map has the name as a key.
type named struct{ Name string }

func (e named) Apply(g *dice, _ savepoint.Meta) error {
	g.Seats = append(g.Seats, e.Name)
	return nil
}

// moveLog makes each roll add a line with its player's name to the state.
func moveLog(r *release) {
	r.kind.Events["named"] = named{}
	r.rule = func(g *dice, player string, _ int) error {
		g.Seats = append(g.Seats, fmt.Sprint(player, " makes roll ", len(g.Rolls)))
		return nil
	}
}

func TestRedact_CostsAFewVerifications(t *testing.T) {
	s := newStudio(t).deploy(0, moveLog).play(named{host}).play(named{guest}).roll(100)
	verify := testing.AllocsPerRun(1, func() { s.requireVerified() })
	name := guest
	redact := testing.AllocsPerRun(1, func() {
		name = fmt.Sprint("gone", len(name))
		require.NoError(t, s.Redact(t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
			r.Event = named{name}
			return nil
		}))
	})
	require.Less(t, redact, 10*verify)
	s.redactSeen(guest, name).requireReplay(1)
}

// What today's rules derive from a name is remembered for the moves that they do not reproduce.
func TestRedact_RemembersReplacedText(t *testing.T) {
	line := func(n int) change {
		return withRule(func(g *dice, _ string, _ int) error {
			g.Banner = ""
			if len(g.Rolls) == 1 || len(g.Rolls) == n {
				g.Banner = "Go, " + g.Seats[1]
			}
			return nil
		})
	}
	s := newStudio(t).deploy(0, moveLog, line(4)).play(named{host}).play(named{guest}).roll(4)
	require.NoError(t, s.deploy(1, moveLog, line(0)).Redact(t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
		r.Event = named{"gone"}
		return nil
	}))
	s.redactSeen(guest, "gone").requireReplay(1)
}
