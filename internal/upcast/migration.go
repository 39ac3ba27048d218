package upcast

import (
	"errors"
	"fmt"
	"strings"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Migration has the fields of the root package's Migration, which documents them.
type Migration struct {
	From, To savepoint.Version
	Event    string
	Up       func(savepoint.Doc) (savepoint.Doc, error)
	Down     func(savepoint.Doc) (savepoint.Doc, error)
	Rename   string
	Drop     bool
}

// String names the migration for messages.
func (m *Migration) String() string {
	if m.Event == "" {
		return fmt.Sprintf("migration %s to %s", m.From, m.To)
	}
	return fmt.Sprintf("migration %s to %s of event %q", m.From, m.To, m.Event)
}

// Problem returns why the migration is invalid, or "" if it is valid.
func (m *Migration) Problem() string {
	ofState := m.Event == ""
	renames := m.Rename != ""
	renamesOrDrops := renames || m.Drop
	converts := renames || m.Up != nil
	switch {
	case m.From == savepoint.Version{} || m.To == savepoint.Version{}:
		return "From or To is missing: set both; the first version of a kind is 1.0.0"
	case m.From == m.To:
		return "From and To are equal: To must be later than From"
	case ofState && renamesOrDrops:
		return "Rename and Drop apply only to events: set Event"
	case ofState && m.Up == nil:
		return "it has no Up: set it, or remove the migration if the state does not change"
	case ofState:
		return ""
	case strings.HasPrefix(m.Event, "_") || strings.HasPrefix(m.Rename, "_"):
		return "names that begin with _ are reserved: use the name of one of your events"
	case m.Down != nil:
		return "an event migration cannot have a Down, because stored events are never changed: remove Down"
	case m.Drop && converts:
		return "a dropped event cannot have Up or Rename: remove them, or remove Drop"
	case m.Rename == m.Event:
		return "it is renamed to itself: remove Rename"
	case !m.Drop && !converts:
		return "it changes nothing: set Up, Rename or Drop"
	}
	return ""
}

// CallUp calls Up and converts a panic to an error.
func (m *Migration) CallUp(d savepoint.Doc) (_ savepoint.Doc, err error) {
	defer savepoint.Guard("Up", &err)
	return rejectNilDoc(m.Up(d))
}

// CallDown calls Down and converts a panic to an error.
func (m *Migration) CallDown(d savepoint.Doc) (_ savepoint.Doc, err error) {
	if m.Down == nil {
		return nil, fmt.Errorf("%w: the migration has no Down function", savepoint.ErrNoMigration)
	}
	defer savepoint.Guard("Down", &err)
	return rejectNilDoc(m.Down(d))
}

func rejectNilDoc(d savepoint.Doc, err error) (savepoint.Doc, error) {
	if err == nil && d == nil {
		err = errNilDoc
	}
	return d, err
}

var errNilDoc = errors.New("the migration returned a nil document")
