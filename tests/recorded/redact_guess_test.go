package recorded_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

type salon struct {
	Deal   struct{ Dealer, Order string }
	Seats  []salonSeat
	Line   string
	Names  []string
	Packed packedText
}

type salonSeat struct {
	Name      string
	Age, Rank int
}

// packedText encodes itself, with its length first.
type packedText struct{ text string }

func (p packedText) MarshalBinary() ([]byte, error) {
	return append([]byte{byte(len(p.text))}, p.text...), nil
}

func (p *packedText) UnmarshalBinary(b []byte) error {
	p.text = string(b[1:])
	return nil
}

// salonOpened seats a guest next to Mia, who is 30.
type salonOpened struct {
	Name string
	Age  int
}

var salonRule func(*salon, salonOpened)

func (e salonOpened) Apply(g *salon, _ savepoint.Meta) error {
	g.Seats = []salonSeat{{Name: e.Name, Age: e.Age}, {Name: "Mia", Age: 30}}
	salonRule(g, e)
	return nil
}

func TestRedact_NeverGuesses(t *testing.T) {
	played := salonOpened{"Zora Quist", 41}
	renamed, cleared, ageless := salonOpened{"Anon", 41}, salonOpened{"", 41}, salonOpened{"Zora Quist", 0}
	byName := func(e salonOpened, early, late string) string {
		if e.Name < "Mia" {
			return early
		}
		return late
	}
	for title, c := range map[string]struct {
		to      salonOpened
		rule    func(*salon, salonOpened)
		refused string // the path, or "" if the result is that of playing with the replacement
	}{
		"a string next to the name": {renamed, func(g *salon, e salonOpened) { g.Deal.Dealer, g.Deal.Order = e.Name, byName(e, "ab", "ba") }, "Deal.Order"},
		"a number next to the name": {renamed, func(g *salon, e salonOpened) { g.Seats[0].Rank = len(e.Name) }, "Seats.Rank"},
		"cards in a line":           {renamed, func(g *salon, e salonOpened) { g.Line = e.Name + byName(e, "=ace mia=two", "=two mia=ace") }, "Line"},
		"a sign in a line":          {renamed, func(g *salon, e salonOpened) { g.Line = e.Name + byName(e, "=5", "=-5") }, "Line"},
		"an order in a line":        {renamed, func(g *salon, e salonOpened) { g.Line = byName(e, e.Name+",Mia", "Mia,"+e.Name) }, "Line"},
		"letters of the name":       {renamed, func(g *salon, e salonOpened) { g.Line = byName(e, "n", "r") }, "Line"},
		"cards in a packed value":   {renamed, func(g *salon, e salonOpened) { g.Packed.text = e.Name + byName(e, " 7", " 9") }, "Packed"},
		"a packed order":            {renamed, func(g *salon, e salonOpened) { g.Packed.text = byName(e, "12", "21") }, "Packed"},
		"a rank by age":             {ageless, func(g *salon, e salonOpened) { g.Seats[1].Rank = min(e.Age/31, 1) }, "Seats.Rank"},
		"a shorter list": {cleared, func(g *salon, e salonOpened) {
			g.Names = slices.DeleteFunc([]string{e.Name, "Mia"}, func(name string) bool { return name == "" })
		}, "Names"},

		"a sentence":    {renamed, func(g *salon, e salonOpened) { g.Line = strings.ToUpper(e.Name) + "=ace mia=two" }, ""},
		"initials":      {renamed, func(g *salon, e salonOpened) { g.Line = fmt.Sprintf("%.1sM, %.3s. v Mia", e.Name, e.Name) }, ""},
		"words":         {renamed, func(g *salon, e salonOpened) { g.Names = strings.Fields("hi " + e.Name + " !") }, ""},
		"a packed name": {renamed, func(g *salon, e salonOpened) { g.Packed.text = e.Name }, ""},
		"a default": {cleared, func(g *salon, e salonOpened) {
			g.Line = map[bool]string{true: "somebody", false: e.Name}[e.Name == ""] + " deals"
		}, ""},
		"a copied age": {ageless, func(*salon, salonOpened) {}, ""},
	} {
		t.Run(title, func(t *testing.T) {
			salonRule = c.rule
			db, err := savepoint.Open(savepoint.Memory, nil)
			require.NoError(t, err)
			defer db.Close()
			s, err := savepoint.Register(db, savepoint.Kind[salon]{Name: "salon", Events: savepoint.Events[salon]{"opened": salonOpened{}}, Recorded: true})
			require.NoError(t, err)
			for id, e := range map[string]salonOpened{"g": played, "played": played, "replaced": c.to} {
				_, err := s.Append(t.Context(), id, e)
				require.NoError(t, err)
			}
			err = s.Redact(t.Context(), "g", []uint64{1}, func(r *savepoint.Record[salon]) error {
				r.Event = c.to
				return nil
			})
			like := "replaced"
			if c.refused == "" {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, savepoint.ErrUnsupported)
				require.ErrorContains(t, err, "State."+c.refused)
				like = "played"
			}
			want, err := s.Load(t.Context(), like)
			require.NoError(t, err)
			got, err := s.Load(t.Context(), "g")
			require.NoError(t, err)
			require.Equal(t, want.Value, got.Value)
		})
	}
}
