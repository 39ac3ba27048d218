//go:build slow

package recorded_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

// A redactClub has the shapes in which ordinary games store their players.
type redactClub struct {
	Players []redactMember
	Match   redactMatch
	Hands   map[string][]string
	Order   []string
	Turn    string
	First   int
}

type redactMember struct {
	Name, Badge string
	Hand        []string
	Score       int
}

type redactMatch struct {
	Guest, Starts string
	First         int
}

// A redactEntry seats a player, or passes.
type redactEntry struct {
	Name  string
	Seats bool
}

// redactClubRule runs in record redactClubSeq, after both players are seated.
var (
	redactClubRule func(*redactClub)
	redactClubSeq  uint64
)

func (e redactEntry) Apply(g *redactClub, m savepoint.Meta) error {
	if e.Seats {
		g.Players = append(g.Players, redactMember{Name: e.Name})
		g.Match.Guest = e.Name
	}
	if m.Seq == redactClubSeq {
		redactClubRule(g)
	}
	return nil
}

// byName returns the players in the order of their names.
func (g *redactClub) byName() []*redactMember {
	p := []*redactMember{&g.Players[0], &g.Players[1]}
	slices.SortStableFunc(p, func(a, b *redactMember) int { return cmp.Compare(a.Name, b.Name) })
	return p
}

// Each rule runs once in the redacted record, and once in the record after it.
func TestRedact_SideEffects_Games(t *testing.T) {
	first := func(g *redactClub) { g.Turn = g.byName()[0].Name }
	last := func(g *redactClub) { g.Turn = g.byName()[1].Name }
	announce := func(g *redactClub) { g.Turn = g.byName()[0].Name + " starts" }
	nested := func(g *redactClub) { g.Match.Starts = g.byName()[0].Name }
	index := func(g *redactClub) { g.First = slices.Index(g.byName(), &g.Players[0]) }
	nestedIndex := func(g *redactClub) { g.Match.First = slices.Index(g.byName(), &g.Players[0]) }
	tie := func(g *redactClub) {
		for _, p := range g.Players {
			if len(p.Name) <= len(host) {
				g.Order = append(g.Order, p.Name)
			}
		}
	}
	order := func(g *redactClub) { g.Order = []string{g.byName()[0].Name, g.byName()[1].Name} }
	deal := func(g *redactClub) { g.byName()[0].Hand, g.byName()[1].Hand = []string{"AS"}, []string{"KS"} }
	dealToMap := func(g *redactClub) {
		g.Hands = map[string][]string{g.byName()[0].Name: {"A"}, g.byName()[1].Name: {"K"}}
	}
	length := func(g *redactClub) { g.Players[0].Score = len(g.Players[1].Name) }
	badges := func(n int) func(*redactClub) {
		return func(g *redactClub) {
			for i, p := range g.Players {
				g.Players[i].Badge = fmt.Sprintf("%.*s", n, p.Name)
			}
		}
	}
	greet := func(g *redactClub) { g.Turn = g.Players[0].Name + " v " + strings.ToUpper(g.Players[1].Name) }
	for title, c := range map[string]struct {
		other, erased, replacement string
		rule                       func(*redactClub)
		refused                    string // the path, or "" if the result is that of playing with the replacement
	}{
		"turn":                       {host, guest, "Anon", first, "State.Turn"},
		"turn of the erased player":  {host, guest, "Anon", last, "State.Turn"},
		"turn next to the name":      {host, guest, "Anon", nested, "State.Match.Starts"},
		"own turn next to the name":  {host, "Kate", "Unknown", nested, "State.Match.Starts"},
		"turn of a shorter name":     {"Ann", "Annette", "", first, "State.Turn"},
		"turn of a longer name":      {"Annette", "Ann", "Withheld", last, "State.Turn"},
		"turn of a name within":      {"Dan", "Jordan", "", first, "State.Turn"},
		"sentence of a shorter name": {"Ann", "Annette", "", announce, "State.Turn"},
		"seat index":                 {host, guest, "Anon", index, "State.First"},
		"index next to the name":     {host, guest, "Anon", nestedIndex, "State.Match.First"},
		"winners of a tie":           {host, guest, "Anon", tie, "State.Order"},
		"order":                      {host, guest, "Anon", order, "State.Order"},
		"hands":                      {host, guest, "Anon", deal, "State.Players.Hand"},
		"cards like initials":        {"Bob", "Kate", "Anon", deal, "State.Players.Hand"},
		"cards in a map":             {"Bob", "Kate", "Anon", dealToMap, "State.Hands"},
		"length":                     {host, guest, "Anon", length, "State.Players.Score"},
		"same name":                  {"Sam", "Sam", "Withheld", greet, ""},
		"same name and order":        {"Sam", "Sam", "Anon", deal, "State.Players.Hand"},
		"same initial":               {"Kim", "Kate", "", badges(1), ""},
		"same abbreviation":          {"Katrin", "Kate", "Anon", badges(3), ""},
		"abbreviation is a name":     {"Ann", "Annette", "", badges(3), "State.Players.Badge"},
		"beside a shorter name":      {"Ann", "Annette", "", greet, ""},
		"beside a longer name":       {"Annette", "Ann", "Withheld", greet, ""},
	} {
		for _, seq := range []uint64{2, 3} {
			t.Run(fmt.Sprint(title, " in ", seq), func(t *testing.T) {
				long.OneIn(t, 6)
				redactClubRule, redactClubSeq = c.rule, seq
				clubs := redactOpen(t, newStudio(t).path, savepoint.Kind[redactClub]{
					Version:    savepoint.V(1, 0, 0),
					Events:     savepoint.Events[redactClub]{"entered": redactEntry{}},
					Unrecorded: true,
				})
				load := func(id string) string {
					st, err := clubs.Load(t.Context(), id)
					require.NoError(t, err)
					return fmt.Sprintf("%+v", st.Value)
				}
				for id, name := range map[string]string{"g": c.erased, "replaced": c.replacement} {
					for _, move := range []redactEntry{{c.other, true}, {name, true}, {}, {}} {
						_, err := clubs.Append(t.Context(), id, move)
						require.NoError(t, err)
					}
				}
				redact := func(o savepoint.RedactOptions[redactClub]) error {
					return clubs.RedactWith(t.Context(), "g", []uint64{2}, func(r *savepoint.Record[redactClub]) error {
						r.Event = redactEntry{c.replacement, true}
						return nil
					}, o)
				}
				st, err := clubs.Load(t.Context(), "g")
				require.NoError(t, err)
				played := load("g")
				err = redact(savepoint.RedactOptions[redactClub]{})
				if c.refused == "" {
					require.NoError(t, err)
					require.Equal(t, load("replaced"), load("g"))
					return
				}
				require.ErrorContains(t, err, "values in "+c.refused+" that", "%s became %s", played, load("g"))
				require.Equal(t, played, load("g"))

				require.NoError(t, redact(savepoint.RedactOptions[redactClub]{AsPlayed: true}))
				want := st.Value
				want.Players[1].Name = c.replacement
				for _, name := range []*string{&want.Match.Guest, &want.Match.Starts, &want.Turn} {
					if *name == c.erased {
						*name = c.replacement
					}
				}
				if i := slices.Index(want.Order, c.erased); i >= 0 {
					want.Order[i] = c.replacement
				}
				if hand, ok := want.Hands[c.erased]; ok {
					delete(want.Hands, c.erased)
					want.Hands[c.replacement] = hand
				}
				require.Equal(t, fmt.Sprintf("%+v", want), load("g"))
			})
		}
	}
}
