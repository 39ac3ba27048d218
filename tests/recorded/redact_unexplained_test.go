package recorded_test

import (
	"fmt"
	"hash/crc32"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

func TestRedact_RefusesWhatAnOldRuleMayHaveDerived(t *testing.T) {
	hash := redactBanner(func(p string) string { return fmt.Sprint(crc32.ChecksumIEEE([]byte(p))) })
	for _, old := range []change{redactInitials, hash} {
		s := newStudio(t).deploy(0, old).join().roll(4).deploy(1)
		s.redactInVain(redactOptions{}, "State.Banner", "RedactOptions.AsPlayed")
		s.redactInVain(redactOptions{Everywhere: true}, "State.Banner")
		require.NoError(t, s.Redact(t.Context(), "g", []uint64{2}, func(*savepoint.Record[dice]) error { return nil }))

		require.NoError(t, s.redactGuest(redactOptions{State: func(g *dice, _ savepoint.Meta) error {
			g.Banner = ""
			return nil
		}}))
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		require.Empty(t, st.Value.Banner)
	}
}

func TestRedact_AsPlayedListsTheValuesOfAnOldRule(t *testing.T) {
	var log strings.Builder
	logged := func(r *release) { r.options.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
	s := newStudio(t).deploy(0).join().roll(4).deploy(1, logged)
	s.redactInVain(redactOptions{}, "State.Scores").redactExactly(redactOptions{AsPlayed: true})
	require.NoError(t, s.DB().Close())
	require.Contains(t, log.String(), "kept=[State.Scores]")
}

type raffle struct {
	Member, Won    bool
	Tickets, Place int
}

type raffleEntered struct {
	Member  bool
	Tickets int
}

var raffleRule func(*raffle)

func (e raffleEntered) Apply(g *raffle, _ savepoint.Meta) error {
	g.Member, g.Tickets = e.Member, e.Tickets
	raffleRule(g)
	return nil
}

// A result may change like an erased flag or number by chance.
func TestRedact_EqualChangeOfAnotherField(t *testing.T) {
	wins := func(g *raffle) { g.Won = g.Tickets > 2 }
	place := func(g *raffle) { g.Place = g.Tickets }
	for title, c := range map[string]struct {
		tickets int
		rule    func(*raffle)
		refused string
	}{
		"a flag":             {3, wins, "State.Won"},
		"a digit":            {9, place, "State.Place"},
		"a longer number":    {10, place, "State.Place"},
		"fields of one name": {1, wins, ""},
	} {
		t.Run(title, func(t *testing.T) {
			raffleRule = c.rule
			db, err := savepoint.Open(savepoint.Memory, nil)
			require.NoError(t, err)
			defer db.Close()
			s, err := savepoint.Register(db, savepoint.Kind[raffle]{Name: "raffle", Events: savepoint.Events[raffle]{"entered": raffleEntered{}}})
			require.NoError(t, err)
			_, err = s.Append(t.Context(), "g", raffleEntered{true, c.tickets})
			require.NoError(t, err)
			err = s.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[raffle]) error {
				r.Event = raffleEntered{}
				return nil
			})
			var want raffle
			if c.refused == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, "values in "+c.refused+" that")
				want = raffle{Member: true, Tickets: c.tickets}
				c.rule(&want)
			}
			st, err := s.Load(t.Context(), "g")
			require.NoError(t, err)
			require.Equal(t, want, st.Value)
		})
	}
}
