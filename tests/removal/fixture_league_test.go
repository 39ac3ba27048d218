package removal_test

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type (
	league struct {
		Players []player
		Names   []string
		Points  []int          // in the order of Names
		Wins    map[string]int // by name
		Visits  map[string]int // by actor
		Note    string         `msgpack:"Note,alias:Remark"`
		Penalty int            `msgpack:",omitempty"`
	}
	player struct {
		Name       string
		Age, Score int
	}
	joined struct {
		Name string
		Age  int
	}
	won struct{ Name string }
)

// rules holds what a release may get wrong.
type rules struct {
	prize, penalty, limit int
	reversed, noWins      bool
	ignored               string // a player whose joining has no effect
}

var (
	faultyRules = rules{prize: 10}
	current     rules
)

func (e joined) Apply(l *league, m savepoint.Meta) error {
	if e.Name == current.ignored {
		return nil
	}
	at := len(l.Players)
	if current.reversed {
		at = 0
	}
	l.Players = slices.Insert(l.Players, at, player{Name: e.Name, Age: e.Age})
	l.Names, l.Points = slices.Insert(l.Names, at, e.Name), append(l.Points, 0)
	if l.Wins == nil {
		l.Wins, l.Visits = map[string]int{}, map[string]int{}
	}
	if !current.noWins {
		l.Wins[e.Name] = 1
	}
	l.Visits[m.Actor]++
	return nil
}

func (e won) Apply(l *league, _ savepoint.Meta) error {
	i := slices.Index(l.Names, e.Name)
	l.Players[i].Score += current.prize
	l.Points[i] += current.prize
	l.Penalty += current.penalty
	return nil
}

func leagueKind() savepoint.Kind[league] {
	return savepoint.Kind[league]{
		Name: "league", Events: savepoint.Events[league]{"joined": joined{}, "won": won{}}, Unrecorded: true,
		Validate: func(l *league) error {
			if current.limit > 0 && len(l.Points) == 2 && l.Points[0]+l.Points[1] > current.limit {
				return errors.New("too many points")
			}
			return nil
		},
	}
}

const annsName = "Ann Example"

// A site is a database file with the game "g". It is closed between calls.
type site struct {
	*testing.T
	path    string
	kind    savepoint.Kind[league]
	options savepoint.Options
	log     bytes.Buffer
}

// newSite stores the records 1 and 2, in which Ann and Bob join, under the faulty rules.
func newSite(t *testing.T, setup ...func(*site)) *site {
	current = faultyRules
	s := &site{T: t, path: dbtest.NewPath(t), kind: leagueKind()}
	s.options = savepoint.Options{NoVerify: true, Logger: slog.New(slog.NewTextHandler(&s.log, nil))}
	for _, fn := range setup {
		fn(s)
	}
	s.use(func(games *savepoint.Store[league]) {
		dbtest.Must(t)(games.Append(t.Context(), "g", joined{annsName, 30}, savepoint.By("user-1")))
		dbtest.Must(t)(games.Append(t.Context(), "g", joined{"Bob", 40}, savepoint.By("user-2")))
	})
	return s
}

func (s *site) use(fn func(*savepoint.Store[league])) {
	s.Helper()
	dbtest.WithKind(s.T, s.path, s.options, s.kind, fn)
}

func (s *site) play(events ...savepoint.Event[league]) {
	s.use(func(games *savepoint.Store[league]) { dbtest.AppendAll(s.T, games, "g", events...) })
}

func (s *site) load() (l league) {
	s.use(func(games *savepoint.Store[league]) { l = dbtest.Load(s.T, games, "g").Value })
	return l
}

// run runs a command that must succeed, and returns its output.
func (s *site) run(command string, args ...string) string {
	s.Helper()
	var out, errs bytes.Buffer
	args = append([]string{command, s.path}, args...)
	require.Zero(s, cli.Run(s.Context(), args, nil, &out, &errs, cli.Kind(s.kind), cli.Options(&s.options)), "%s", &errs)
	return out.String()
}

func (s *site) set(assignments ...string) {
	s.Helper()
	s.run("set", append([]string{"g", "-yes", "-force"}, assignments...)...)
}

// setWithoutPaths stores what the command set of an earlier release did.
func (s *site) setWithoutPaths(change func(*league), opts ...savepoint.WriteOption) {
	l := s.load()
	change(&l)
	s.use(func(games *savepoint.Store[league]) {
		dbtest.Must(s.T)(games.Save(s.Context(), "g", l, append(opts, savepoint.By("admin:kim"), savepoint.OriginAdmin)...))
	})
}
