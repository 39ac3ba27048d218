// Package lobby is a game with phases, labels and a timer, for tests of lists.
package lobby

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

type State struct {
	Players []string
	Started bool
}

type (
	Entered struct{ Player string }
	Left    struct{ Player string }
	Begun   struct{}
)

func (e Entered) Apply(l *State, _ savepoint.Meta) error {
	l.Players = append(l.Players, e.Player)
	return nil
}

func (e Left) Apply(l *State, _ savepoint.Meta) error {
	l.Players = slices.DeleteFunc(l.Players, func(p string) bool { return p == e.Player })
	return nil
}

func (Begun) Apply(l *State, _ savepoint.Meta) error { l.Started = true; return nil }

func Register(t testing.TB, db *savepoint.DB, labels func(*State) []string) *savepoint.Store[State] {
	s, err := savepoint.Register(db, savepoint.Kind[State]{Name: "lobby", Labels: labels,
		Events: savepoint.Events[State]{"entered": Entered{}, "left": Left{}, "begun": Begun{}}})
	require.NoError(t, err)
	return s
}

func Labels(l *State) (labels []string) {
	if !l.Started {
		labels = append(labels, "open")
	}
	for _, p := range l.Players {
		labels = append(labels, "player:"+p)
	}
	return labels
}

func (l *State) Phase() string {
	switch {
	case l.Started:
		return "playing"
	case len(l.Players) == 0:
		return "empty"
	}
	return "waiting"
}

// Kind returns the kind lobby with phases and labels.
func Kind(strategy savepoint.Strategy) savepoint.Kind[State] {
	return savepoint.Kind[State]{Name: "lobby", Strategy: strategy, Labels: Labels, Phase: (*State).Phase,
		Events: savepoint.Events[State]{"entered": Entered{}, "left": Left{}, "begun": Begun{}}}
}

// Open opens a database with a kind. The caller closes it.
func Open(t testing.TB, path string, o savepoint.Options, k savepoint.Kind[State]) (*savepoint.DB, *savepoint.Store[State]) {
	t.Helper()
	db, err := savepoint.Open(path, &o)
	require.NoError(t, err)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return db, s
}

// Expiring returns a kind whose games start by themselves after being idle for wait.
func Expiring(wait time.Duration) savepoint.Kind[State] {
	k := Kind(0)
	k.Final = []string{"playing"}
	k.Timer = func(s *savepoint.State[State]) (time.Time, savepoint.Event[State]) {
		return s.Updated.Add(wait), Begun{}
	}
	return k
}
