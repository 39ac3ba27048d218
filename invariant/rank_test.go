package invariant_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/invariant"
)

type match struct {
	Phase            string
	Won, Lost        int
	A, B, C, D, E, F bool
}

type toggled struct{}

func (toggled) Apply(m *match, _ savepoint.Meta) error {
	m.A, m.B, m.C, m.D, m.E, m.F = !m.A, !m.B, !m.C, !m.D, !m.E, !m.F
	return nil
}

type scored struct {
	Phase     string
	Won, Lost int
}

func (e scored) Apply(m *match, _ savepoint.Meta) error {
	m.Phase, m.Won, m.Lost = e.Phase, e.Won, e.Lost
	return nil
}

// A rule of a valuable form is not a core rule if it rarely applies, or lists too many fields.
func TestLearn_WeakRulesAreNotCore(t *testing.T) {
	db, matches := open(t, savepoint.Kind[match]{
		Name:       "match",
		Phase:      func(m *match) string { return m.Phase },
		Events:     savepoint.Events[match]{"toggled": toggled{}, "scored": scored{}},
		Unrecorded: true,
	})
	for i := range 12 {
		for n := range 4 {
			play(t, matches, fmt.Sprint(i), scored{"play", n * n, n * i}, toggled{})
		}
		play(t, matches, fmt.Sprint(i), scored{"end", i, 50 - i})
	}
	rules := learn(t, db, "match")
	assert.Equal(t, []string{"`Lost` and `Won` change only with 'scored'"}, core(rules))
	assert.Subset(t, texts(rules), []string{
		"in 'end', `Lost` and `Won` add up to 50",
		"`A`, `B`, `C`, `D`, `E` and `F` change only with 'toggled'",
	})
}

func TestRules_String(t *testing.T) {
	rules := &invariant.Rules{Kind: "k", Rules: []invariant.Rule{{Text: "`a` is 1"}, {Text: "`b` is 2"}}}
	const summary = "k: 2 rules from 0 machines, 0 states; the unseen half dropped 0\n"
	assert.Equal(t, summary+"`a` is 1 (0 machines)\n`b` is 2 (0 machines)", rules.String())
	rules.Rules[1].Core = true
	assert.Equal(t, summary+"\nCore rules:\n`b` is 2 (0 machines)\n\nOther rules:\n`a` is 1 (0 machines)", rules.String())
}
