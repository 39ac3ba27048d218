// Package lobby is a game with phases, labels and a timer, for tests of lists.
package lobby

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// State is the state of a lobby.
type State struct {
	Players []string
	Started bool
}

// Phase returns "empty", "waiting" or "playing".
func (l *State) Phase() string {
	switch {
	case l.Started:
		return "playing"
	case len(l.Players) == 0:
		return "empty"
	}
	return "waiting"
}

// The events of a lobby.
type (
	Entered struct{ Player string }
	Left    struct{ Player string }
	Begun   struct{}
)

// Apply implements savepoint.Event.
func (e Entered) Apply(l *State, _ savepoint.Meta) error {
	l.Players = append(l.Players, e.Player)
	return nil
}

// Apply implements savepoint.Event.
func (e Left) Apply(l *State, _ savepoint.Meta) error {
	l.Players = slices.DeleteFunc(l.Players, func(p string) bool { return p == e.Player })
	return nil
}

// Apply implements savepoint.Event.
func (Begun) Apply(l *State, _ savepoint.Meta) error { l.Started = true; return nil }

// Labels returns "open" unless the game has started, and "player:NAME" for each player.
func Labels(l *State) (labels []string) {
	if !l.Started {
		labels = append(labels, "open")
	}
	for _, p := range l.Players {
		labels = append(labels, "player:"+p)
	}
	return labels
}

// Kind returns the kind lobby with phases and labels.
func Kind(strategy savepoint.Strategy) savepoint.Kind[State] {
	return savepoint.Kind[State]{Name: "lobby", Strategy: strategy, Labels: Labels, Phase: (*State).Phase,
		Events: savepoint.Events[State]{"entered": Entered{}, "left": Left{}, "begun": Begun{}}, Unrecorded: true}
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

// Register registers a kind of lobby without phases, and with the given labels.
func Register(t testing.TB, db *savepoint.DB, labels func(*State) []string) *savepoint.Store[State] {
	t.Helper()
	k := Kind(0)
	k.Labels, k.Phase = labels, nil
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return s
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
