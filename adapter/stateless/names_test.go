package stateless_test

import (
	"fmt"
	"path/filepath"
	"testing"

	lib "github.com/qmuntal/stateless"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/adapter/stateless"
)

// lamp is an integer type with named values. A test can change the names, as a new release of an
// application might.
type lamp uint8

var lampNames = []string{"off", "on", "broken"}

func (l lamp) String() string { return lampNames[l] }

// TestRegister_Integers inserts a constant, and then renames one.
func TestRegister_Integers(t *testing.T) {
	defer func(before []string) { lampNames = before }(lampNames)
	path := filepath.Join(t.TempDir(), "lamps.db")
	run := func(fn func(m *stateless.Machine)) {
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		s, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "lamp"}, lamp(0))
		require.NoError(t, err)
		fn(s.Machine("l-1"))
		require.NoError(t, db.Close())
	}
	run(func(m *stateless.Machine) {
		m.Configure(lamp(0)).Permit(7, lamp(1))
		require.NoError(t, m.Fire(7))
		assert.Equal(t, lamp(1), m.MustState())
	})
	lampNames = []string{"off", "dimmed", "on", "broken"}
	run(func(m *stateless.Machine) { assert.Equal(t, lamp(2), m.MustState()) })
	lampNames = []string{"off", "dimmed", "shining", "broken"}
	run(func(m *stateless.Machine) {
		_, err := m.State(t.Context())
		assert.ErrorContains(t, err, `load lamp "l-1": no constant of type stateless_test.lamp is named "on"`)
	})
}

type (
	word  string
	plain int
	twins int
	seat  struct{ Table, Number int }
)

func (twins) String() string { return "twin" }

func (s seat) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%d/%d", s.Table, s.Number), nil }

func (s *seat) UnmarshalText(b []byte) error {
	_, err := fmt.Sscanf(string(b), "%d/%d", &s.Table, &s.Number)
	return err
}

func TestRegister_Types(t *testing.T) {
	for _, c := range []struct {
		initial, next lib.State
		refused       string // by Register
		unstored      string // by Fire
	}{
		{initial: "A", next: "B"},
		{initial: word("A"), next: word("B")},
		{initial: seat{1, 2}, next: seat{3, 4}},
		{initial: word("A"), next: "B", unstored: "state B has type string, but the initial state has type stateless_test.word"},
		{initial: twins(0), next: twins(1), unstored: `are named "twin"`},
		{initial: lamp(0), next: lamp(9), unstored: "index out of range"},
		{initial: twins(-1), refused: `are named "twin"`},
		{initial: plain(0), refused: "give the type a String method"},
		{initial: 0, refused: "give the type a String method"},
		{initial: true, refused: "use a string type"},
		{initial: &seat{}, refused: "use a string type"},
		{initial: nil, refused: "the initial state is nil"},
	} {
		t.Run(fmt.Sprintf("%T(%[1]v) to %T", c.initial, c.next), func(t *testing.T) {
			db, err := savepoint.Open(savepoint.Memory, nil)
			require.NoError(t, err)
			defer db.Close()
			s, err := stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call"}, c.initial)
			if c.refused != "" {
				require.ErrorContains(t, err, c.refused)
				assert.ErrorContains(t, err, `register kind "call"`)
				return
			}
			require.NoError(t, err)
			m := s.Machine("c-1")
			m.Configure(c.initial).Permit("go", c.next)
			err = m.Fire("go")
			if c.unstored != "" {
				require.ErrorContains(t, err, c.unstored)
				assert.ErrorContains(t, err, `fire go at call "c-1"`)
				assert.Equal(t, c.initial, m.MustState())
				return
			}
			require.NoError(t, err)
			assert.Equal(t, c.next, m.MustState())
		})
	}
}

func TestRegister_Refused(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	_, err = stateless.Register(db, savepoint.Kind[stateless.State]{Name: "call", New: func() stateless.State { return stateless.State{} }}, "A")
	assert.ErrorContains(t, err, "leave them empty")
	_, err = stateless.Register(db, savepoint.Kind[stateless.State]{}, "A")
	var refused *savepoint.KindError
	assert.ErrorAs(t, err, &refused)
}
