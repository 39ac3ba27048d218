//go:build slow

package recorded_test

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// redactByName gives the die to the player whose name sorts last, whoever has rolled it.
var redactByName = withRule(func(g *dice, _ string, die int) error {
	g.Scores[slices.Max(g.Seats)] += die
	return nil
})

// redactGuestAs renames the guest.
func (s *studio) redactGuestAs(name string, o redactOptions) error {
	return s.RedactWith(s.t.Context(), "g", []uint64{2}, func(r *savepoint.Record[dice]) error {
		r.Event = joined{name}
		return nil
	}, o)
}

func (s *studio) requireSideEffects(o redactOptions, words ...string) {
	s.t.Helper()
	err := s.redactGuestAs("Anon", o)
	require.ErrorIs(s.t, err, savepoint.ErrUnsupported)
	require.NotContains(s.t, err.Error(), host)
	for _, word := range words {
		require.ErrorContains(s.t, err, word)
	}
	s.requireReplay(1)
}

func TestRedact_SideEffects_Recorded(t *testing.T) {
	s := newStudio(t).deploy(0, redactByName, redactSentence).join().roll(4)
	s.revertTo(savepoint.AtSeq(4))
	s.roll(2)
	leave := func(*dice, savepoint.Meta) error { return nil }
	for _, o := range []redactOptions{{}, {Everywhere: true}, {State: leave}} {
		s.requireSideEffects(o, "record 3", "State.Scores", "-as-played")
	}
	require.NoError(t, s.redactGuestAs("Anon", redactOptions{AsPlayed: true}))
	s.redactSeen(guest, "Anon").requireReplay(1).requireVerified()
	require.NoError(t, s.deploy(0, redactByName, redactSentence).DB().Rehearse(t.Context()))

	// The other player can be erased too, although Apply no longer reproduces the states.
	require.NoError(t, s.RedactWith(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[dice]) error {
		r.Event = joined{"Aa"}
		return nil
	}, redactOptions{AsPlayed: true}))
	s.redactSeen(host, "Aa").requireReplay(1)
}

func TestRedact_SideEffects_Unrecorded(t *testing.T) {
	s := newStudio(t).deploy(0, redactByName, unrecorded).join().roll(4)
	for _, o := range []redactOptions{{}, {AsPlayed: true}} {
		s.requireSideEffects(o, "record 3", "State.Scores", "sorts in the same place", "Compact")
	}
	require.NoError(t, s.redactGuestAs("Withheld", redactOptions{}))
	s.redactSeen(guest, "Withheld").requireReplay(1).requireVerified()
}

func TestRedact_SideEffects_Rebuilt(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4).deploy(1, redactByName)
	_, err := s.Rebuild(t.Context(), "g", savepoint.RebuildOptions{})
	require.NoError(t, err)
	s.update(func(*savepoint.Machine[dice]) error { return nil })
	require.NoError(t, s.redactGuestAs("Anon", redactOptions{AsPlayed: true}))
	s.redactSeen(guest, "Anon").requireReplay(1)
}

func TestRedact_SideEffects_Forms(t *testing.T) {
	names := func(g *redactTable) []string {
		return slices.Sorted(maps.Keys(map[string]bool{g.Seats[0].Name: true, g.Seats[1].Name: true}))
	}
	name := func(g *redactTable) string { return g.Seats[0].Name }
	for title, c := range map[string]struct {
		deal    func(*redactTable)
		refused string
	}{
		"lower case":    {func(g *redactTable) { g.Motto = strings.ToLower(name(g)) }, ""},
		"concatenation": {func(g *redactTable) { g.Motto = g.Seats[1].Name + name(g) + "7" }, ""},
		"slug":          {func(g *redactTable) { g.Motto = strings.ReplaceAll(strings.ToLower(name(g)), " ", "-") }, ""},
		"words":         {func(g *redactTable) { g.Cards = strings.Fields(name(g)) }, ""},
		"abbreviation":  {func(g *redactTable) { g.Motto = fmt.Sprintf("%.3s v %.3s", name(g), g.Seats[1].Name) }, ""},
		"hash":          {func(g *redactTable) { g.Motto = fmt.Sprint(crc32.ChecksumIEEE([]byte(name(g)))) }, "State.Motto"},
		"turn":          {func(g *redactTable) { g.Motto = names(g)[1] }, "State.Motto"},
		"first turn":    {func(g *redactTable) { g.Motto = names(g)[0] }, "State.Motto"},
		"order":         {func(g *redactTable) { g.Cards = names(g) }, "State.Cards"},
		"chips":         {func(g *redactTable) { g.Seats[1].Chips = slices.Index(names(g), host) }, "State.Seats.Chips"},
		"cards":         {func(g *redactTable) { g.Cards = []string{"Q", "K"}[slices.Index(names(g), host):][:1] }, "State.Cards"},
	} {
		t.Run(title, func(t *testing.T) {
			long.OneIn(t, 3)
			tables := redactOpen(t, redactPlay(t, guest, c.deal), redactKind)
			err := tables.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[redactTable]) error {
				r.Event = redactMove{}
				return nil
			})
			if c.refused == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "values in "+c.refused+" that")
			}
		})
	}
}

// The last remedy for an unrecorded game gives up its history.
func TestRedact_SideEffects_SaveAndCompact(t *testing.T) {
	s := newStudio(t).deploy(0, redactByName, unrecorded).join().roll(4)
	s.requireSideEffects(redactOptions{}, "save a state")
	want := s.redactSeen(guest, "Anon").seen[uint64(len(s.seen))]
	_, err := s.Save(t.Context(), "g", want)
	require.NoError(t, err)
	_, err = s.Compact(t.Context(), "g", savepoint.Latest())
	require.NoError(t, err)
	require.NoError(t, s.DB().Close())
	var out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"export", s.path}, nil, &out, &out), out.String())
	require.Contains(t, out.String(), host)
	require.NotContains(t, out.String(), guest)
}

func TestRedact_SideEffects_SharedKey(t *testing.T) {
	s := newStudio(t).deploy(0).join().roll(4)
	require.NoError(t, s.redactGuestAs("Anon", redactOptions{}))
	s.redactSeen(guest, "Anon")
	redactHost := func(name string, o redactOptions) error {
		return s.RedactWith(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[dice]) error {
			r.Event = joined{name}
			return nil
		}, o)
	}
	require.ErrorContains(t, redactHost("Anon", redactOptions{}), "State.Scores")
	require.ErrorContains(t, redactHost("Anon", redactOptions{AsPlayed: true}), "different replacement")
	require.NoError(t, redactHost("Other", redactOptions{}))
	s.redactSeen(host, "Other").requireReplay(1)
}

func TestRedact_SideEffects_Command(t *testing.T) {
	for _, live := range []bool{false, true} {
		if live {
			long.SkipOnWindows(t, "the admin socket")
		}
		s := newStudio(t).deploy(0, redactByName).join().roll(4).crash()
		if live {
			s.deploy(0, redactByName, func(r *release) { r.options.Admin = true })
		}
		run := func(args ...string) (status int, text string) {
			var out strings.Builder
			args = append([]string{"redact", s.path, "g", "2", "-clear", "Name"}, args...)
			return cli.Run(t.Context(), args, nil, &out, &out, cli.Kind(newRelease(0).kind)), out.String()
		}
		for _, args := range [][]string{nil, {"-yes"}} {
			status, text := run(args...)
			require.NotZero(t, status)
			require.Contains(t, text, "values in State.Scores that")
		}
		_, text := run("-as-played")
		require.Regexp(t, `will change in its states:\n  State.Last\n  State.Scores\n  State.Seats\n-as-played keeps .*: State.Scores\n.*pass -yes`, text)
		status, text := run("-as-played", "-yes")
		require.Zero(t, status, text)
		require.Contains(t, text, guest, "the preview has changed nothing")
		s.deploy(0).redactSeen(guest, "").requireReplay(1)
	}
}
