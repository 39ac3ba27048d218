//go:build slow

package removal_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// These events word the status in other ways.
type (
	japaneseThrow        throw
	tenfoldJapaneseThrow throw
	shoutingThrow        throw
	shortThrow           throw
	namelessThrow        throw
	versusThrow          throw
	tenfoldVersusThrow   throw
	branchingThrow       throw // is a namelessThrow from version 1.1 on
)

func (e japaneseThrow) Apply(g *darts, _ savepoint.Meta) error {
	return throw(e).score(g, 1, "%sさんは%d点")
}

func (e tenfoldJapaneseThrow) Apply(g *darts, _ savepoint.Meta) error {
	return throw(e).score(g, 10, "%sさんは%d点")
}

func (e shoutingThrow) Apply(g *darts, m savepoint.Meta) error {
	e.Who = strings.ToUpper(e.Who)
	return throw(e).Apply(g, m)
}

func (e shortThrow) Apply(g *darts, m savepoint.Meta) error {
	e.Who = fmt.Sprintf("%.12s", e.Who)
	return throw(e).Apply(g, m)
}

func (e namelessThrow) Apply(g *darts, _ savepoint.Meta) error {
	return throw(e).score(g, 1, "%[2]d points")
}

func (e versusThrow) Apply(g *darts, _ savepoint.Meta) error {
	return throw(e).score(g, 1, "%s leads Ann Lee by %d")
}

func (e tenfoldVersusThrow) Apply(g *darts, _ savepoint.Meta) error {
	return throw(e).score(g, 10, "%s leads Ann Lee by %d")
}

func (e branchingThrow) Apply(g *darts, m savepoint.Meta) error {
	if m.Version == savepoint.V(1, 0, 0) {
		return throw(e).Apply(g, m)
	}
	return namelessThrow(e).Apply(g, m)
}

// thrownThrice returns a file in which the first release has left the game "g", played by a rule.
func thrownThrice(t *testing.T, who string, rule savepoint.Event[darts]) string {
	path := dartsPath(t)
	event := reflect.New(reflect.TypeOf(rule)).Elem()
	event.FieldByName("Who").SetString(who)
	move := event.Interface().(savepoint.Event[darts])
	serveDarts(t, path, dartsKind(0, rule), nil, func(s *savepoint.Store[darts]) { dbtest.AppendAll(t, s, "g", move, move, move) })
	return path
}

// TestRules_RedactOfARewordedMessage checks that Redact neither leaves the name nor changes other
// words. If it refuses, it names the remedy and changes nothing.
func TestRules_RedactOfARewordedMessage(t *testing.T) {
	t.Parallel()
	const refused = ""
	for name, c := range map[string]struct {
		who       string
		old, next savepoint.Event[darts]
		want      string
	}{
		"no spaces":                     {"田中", japaneseThrow{}, tenfoldJapaneseThrow{}, refused},
		"capitals, no longer named":     {"Annabel", shoutingThrow{}, namelessThrow{}, refused},
		"shortened":                     {"Annabel Richardson", shortThrow{}, throw{}, refused},
		"shortened, no longer named":    {"Annabel Richardson", shortThrow{}, namelessThrow{}, refused},
		"part of another player's name": {"Ann", versusThrow{}, tenfoldVersusThrow{}, refused},
		"same as the score":             {"3", throw{}, tenfoldThrow{}, refused},
		"same as a word":                {"Has", throw{}, tenfoldThrow{}, refused},
		"no longer named":               {"Annabel", throw{}, namelessThrow{}, refused},
		"no longer named, in a branch":  {"Annabel", throw{}, branchingThrow{}, "erased has 3"},
		"not named before":              {"Annabel", namelessThrow{}, throw{}, "3 points"},
		"beside another player":         {"Bob", versusThrow{}, tenfoldVersusThrow{}, "erased leads Ann Lee by 3"},
		"same rule, another player":     {"Ann", versusThrow{}, versusThrow{}, "erased leads Ann Lee by 3"},
		"same rule, the score":          {"3", throw{}, throw{}, "erased has 3"},
		"same rule, no spaces":          {"田中", japaneseThrow{}, japaneseThrow{}, "erasedさんは3点"},
	} {
		t.Run(name, func(t *testing.T) {
			long.OneIn(t, 3)
			serveDarts(t, thrownThrice(t, c.who, c.old), dartsKind(1, c.next), nil, func(s *savepoint.Store[darts]) {
				want := dbtest.Load(t, s, "g").Value
				if err := forgetThrower(t, s, "g"); c.want == refused {
					dbtest.AssertError(t, err, savepoint.ErrUnsupported, "snapshot 3", "Meta.Version", "Purge")
				} else {
					require.NoError(t, err)
					want.Status = c.want
				}
				assert.Equal(t, want, dbtest.Load(t, s, "g").Value)
			})
		})
	}
}

// silentDarts is darts without Status.
type silentDarts struct {
	Score, Leg int
	Over       bool
}

type (
	silentThrow        throw
	tenfoldSilentThrow throw
)

func (e silentThrow) Apply(g *silentDarts, _ savepoint.Meta) error {
	*g = silentDarts{g.Score + 1, g.Leg + 1, e.Last}
	return nil
}

func (e tenfoldSilentThrow) Apply(g *silentDarts, _ savepoint.Meta) error {
	*g = silentDarts{g.Score + 10, g.Leg + 10, e.Last}
	return nil
}

// silentKind returns a release that drops Status: with Without in version 1, or else by a migration.
func silentKind(major, minor uint16, rule savepoint.Event[silentDarts]) savepoint.Kind[silentDarts] {
	k := savepoint.Kind[silentDarts]{Name: "darts", Version: savepoint.V(major, minor, 0), Events: savepoint.Events[silentDarts]{"throw": rule}, Unrecorded: true,
		Phase: func(*silentDarts) string { return "playing" }}
	k.Snapshot.OnClose = savepoint.Off
	k.Snapshot.Events = 100
	if major == 1 {
		k.Without = []string{"Status"}
		return k
	}
	k.Migrations = []savepoint.Migration{{From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
		Up: func(d savepoint.Doc) (savepoint.Doc, error) { delete(d, "Status"); return d, nil }}}
	return k
}

// TestRules_RedactOfADroppedMessage redacts a game whose latest snapshot has the name in a field that
// the callback cannot see. The snapshot loses the name, and still protects the game from a later rule.
func TestRules_RedactOfADroppedMessage(t *testing.T) {
	t.Parallel()
	for _, major := range []uint16{1, 2} {
		for _, rule := range []savepoint.Event[darts]{throw{}, shoutingThrow{}, japaneseThrow{}} {
			t.Run(fmt.Sprintf("%d/%T", major, rule), func(t *testing.T) {
				path := thrownThrice(t, "Annabel", rule)
				dbtest.WithKind(t, path, savepoint.Options{}, silentKind(major, 1, silentThrow{}), func(s *savepoint.Store[silentDarts]) {
					require.NoError(t, s.Redact(t.Context(), "g", []uint64{1, 2, 3}, func(r *savepoint.Record[silentDarts]) error {
						r.Event = silentThrow{Who: "erased"}
						return nil
					}))
				})
				assert.NotContains(t, strings.ToLower(exportDarts(t, path)), "annabel")
				dbtest.WithKind(t, path, savepoint.Options{}, silentKind(major, 2, tenfoldSilentThrow{}), func(s *savepoint.Store[silentDarts]) {
					assert.Equal(t, silentDarts{Score: 3, Leg: 3}, dbtest.Load(t, s, "g").Value)
				})
			})
		}
	}
}
