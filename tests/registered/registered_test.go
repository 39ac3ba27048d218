// Package registered_test tests interface values, map keys and adapters through the public API. It
// is a package of its own because registrations apply to the whole process.
package registered_test

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/codec"
)

type (
	Square struct{ X, Y int }
	Piece  interface{ Worth() int }
	Pawn   struct{ Steps, Kills int }
	Tower  struct{ Stack []Piece }
	Rook   struct{ Steps, Kills int }
	Ghost  struct{} // never registered

	// Banner is stored by an adapter.
	Banner struct{ motto string }

	Board struct {
		Pieces map[Square]Piece
		Seen   map[netip.Addr]int
		Log    []any
		Banner *Banner
	}
)

func (Pawn) Worth() int   { return 1 }
func (*Tower) Worth() int { return 2 }
func (Rook) Worth() int   { return 5 }
func (Ghost) Worth() int  { return 0 }

// The types of an earlier program, which has a field and a type that this one lacks.
type (
	oldPawn struct{ Steps, Kills, Rank int }
	oldKing struct{}
)

func (oldPawn) Worth() int { return 1 }
func (oldKing) Worth() int { return 9 }

// earlierVariable makes the test binary the earlier program. Its value is the path of a database.
const earlierVariable = "SAVEPOINT_TEST_EARLIER_PROGRAM"

func init() {
	savepoint.RegisterType("tower", &Tower{})
	savepoint.RegisterType("rook", Rook{})
	if os.Getenv(earlierVariable) != "" {
		savepoint.RegisterType("pawn", oldPawn{})
		savepoint.RegisterType("king", oldKing{})
	} else {
		savepoint.RegisterType("pawn", Pawn{})
	}
	codec.AddAdapter(&codec.Adapter{
		Handles:    func(t reflect.Type) bool { return t == reflect.TypeFor[Banner]() },
		ToDocument: func(ptr any) (any, error) { return map[string]any{"motto": ptr.(*Banner).motto}, nil },
		FromDocument: func(doc, ptr any) error {
			ptr.(*Banner).motto = doc.(map[string]any)["motto"].(string)
			return nil
		},
	})
}

type Placed struct {
	At    Square
	Piece Piece
	From  netip.Addr
}

func (e Placed) Apply(b *Board, _ savepoint.Meta) error {
	b.Pieces[e.At] = e.Piece
	b.Seen[e.From]++
	b.Log = append(b.Log, Pawn{Steps: e.At.X})
	return nil
}

// Haunted puts an unregistered type into the state.
type Haunted struct{}

func (Haunted) Apply(b *Board, _ savepoint.Meta) error {
	b.Pieces[Square{}] = Ghost{}
	return nil
}

func (e *Banner) Apply(b *Board, _ savepoint.Meta) error {
	b.Banner = e
	return nil
}

func boardKind() savepoint.Kind[Board] {
	return savepoint.Kind[Board]{
		Name:       "board",
		Events:     savepoint.Events[Board]{"placed": Placed{}, "haunted": Haunted{}, "raised": &Banner{}},
		Unrecorded: true,
		New:        func() Board { return Board{Pieces: map[Square]Piece{}, Seen: map[netip.Addr]int{}} },
		OnConflict: savepoint.ConflictMerge,
	}
}

// within opens a database, calls use with the kind's store, and closes the database.
func within[S any](t *testing.T, path string, kind savepoint.Kind[S], use func(*savepoint.Store[S])) {
	t.Helper()
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	s, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	use(s)
}

func problemsOf[S any](t *testing.T, path string, kind savepoint.Kind[S]) *savepoint.KindError {
	t.Helper()
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	_, err = savepoint.Register(db, kind)
	var rejected *savepoint.KindError
	require.ErrorAs(t, err, &rejected)
	return rejected
}

// played returns a database with the game "g", and that game's state.
func played(t *testing.T) (path string, want Board) {
	path = filepath.Join(t.TempDir(), "games.db")
	host := netip.MustParseAddr("192.0.2.1")
	within(t, path, boardKind(), func(s *savepoint.Store[Board]) {
		for i, e := range []savepoint.Event[Board]{
			Placed{Square{1, 2}, Pawn{Steps: 2}, host},
			&Banner{"onward"},
			Placed{Square{3, -4}, &Tower{Stack: []Piece{Pawn{}, nil}}, host},
		} {
			_, err := s.Append(t.Context(), "g", e)
			require.NoError(t, err)
			if i == 1 {
				_, err = s.Snapshot(t.Context(), "g")
				require.NoError(t, err)
			}
		}
	})
	return path, Board{
		Pieces: map[Square]Piece{{1, 2}: Pawn{Steps: 2}, {3, -4}: &Tower{Stack: []Piece{Pawn{}, nil}}},
		Seen:   map[netip.Addr]int{host: 2},
		Log:    []any{Pawn{Steps: 1}, Pawn{Steps: 3}},
		Banner: &Banner{"onward"},
	}
}

func requireState[S any](t *testing.T, s *savepoint.Store[S], want S) {
	t.Helper()
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	require.Equal(t, want, st.Value)
	report, err := s.Verify(t.Context(), "g")
	require.NoError(t, err)
	require.True(t, report.OK(), "%v", report)
}

func TestReopen(t *testing.T) {
	path, want := played(t)
	within(t, path, boardKind(), func(s *savepoint.Store[Board]) { requireState(t, s, want) })
}

func TestUnregisteredTypeIsRejected(t *testing.T) {
	path, want := played(t)
	within(t, path, boardKind(), func(s *savepoint.Store[Board]) {
		_, err := s.Append(t.Context(), "g", Placed{Piece: Ghost{}})
		assert.ErrorIs(t, err, savepoint.ErrBadEvent)
		assert.ErrorContains(t, err, "Piece: the interface holds a registered_test.Ghost, which is not registered: call savepoint.RegisterType")
		_, err = s.Append(t.Context(), "g", Haunted{})
		assert.ErrorIs(t, err, savepoint.ErrBadEvent)
		assert.ErrorContains(t, err, "Pieces[...] holds a registered_test.Ghost")
		_, err = s.Save(t.Context(), "g", Board{Pieces: map[Square]Piece{{}: Ghost{}}})
		assert.ErrorContains(t, err, "RegisterType")
		requireState(t, s, want)
	})
}

func TestAdaptedState(t *testing.T) {
	path, kind := filepath.Join(t.TempDir(), "games.db"), savepoint.Kind[*Banner]{Name: "banner"}
	within(t, path, kind, func(s *savepoint.Store[*Banner]) {
		_, err := s.Save(t.Context(), "g", &Banner{"hold"})
		require.NoError(t, err)
	})
	within(t, path, kind, func(s *savepoint.Store[*Banner]) { requireState(t, s, &Banner{"hold"}) })
}

func TestMigration(t *testing.T) {
	path, want := played(t)
	kind := boardKind()
	kind.Version = savepoint.V(2, 0, 0)
	from := savepoint.V(1, 0, 0)
	// Version 2 mirrors the board, and every piece becomes a rook.
	kind.Migrations = []savepoint.Migration{{From: from, To: kind.Version, Up: func(d savepoint.Doc) (savepoint.Doc, error) {
		pieces := map[Square]any{}
		for text := range d["Pieces"].(map[string]any) {
			var at Square
			if err := json.Unmarshal([]byte(text), &at); err != nil {
				return nil, err
			}
			pieces[Square{at.Y, at.X}] = map[string]any{"$type": "rook", "$value": map[string]any{}}
		}
		d["Pieces"] = pieces
		return d, nil
	}}, {From: from, To: kind.Version, Event: "placed", Up: savepoint.StructMigration(func(e Placed) (Placed, error) {
		return Placed{Square{e.At.Y, e.At.X}, Rook{}, e.From}, nil
	})}}
	kind.ReplaysFrom = kind.Version // The migrated events would write another Log.
	within(t, path, kind, func(s *savepoint.Store[Board]) {
		_, err := s.Migrate(t.Context(), savepoint.MigrateOptions{})
		require.NoError(t, err)
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		assert.Equal(t, map[Square]Piece{{2, 1}: Rook{}, {-4, 3}: Rook{}}, st.Value.Pieces)
		assert.Equal(t, want.Seen, st.Value.Seen)
		assert.Equal(t, want.Log[0], st.Value.Log[0])
		assert.Equal(t, want.Banner, st.Value.Banner)
	})
}

func TestExportAndImport(t *testing.T) {
	run := func(stdin string, options []cli.Option, args ...string) string {
		var out, errs bytes.Buffer
		require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(stdin), &out, &errs, options...), "%v: %s", args, &errs)
		return out.String()
	}
	path, want := played(t)
	lines := run("", nil, "export", path)
	assert.Contains(t, lines, `"$type":"tower"`)

	imported := filepath.Join(t.TempDir(), "imported.db")
	run(lines, []cli.Option{cli.Kind(boardKind())}, "import", imported)
	within(t, imported, boardKind(), func(s *savepoint.Store[Board]) { requireState(t, s, want) })
}

func TestConflictMerge(t *testing.T) {
	a, b := Square{1, 1}, Square{2, 2}
	for name, tt := range map[string]struct{ mine, theirs, want map[Square]Piece }{
		"different keys":   {map[Square]Piece{a: Pawn{}, b: Rook{}}, map[Square]Piece{}, map[Square]Piece{b: Rook{}}},
		"different fields": {map[Square]Piece{a: Pawn{Steps: 1}}, map[Square]Piece{a: Pawn{Kills: 1}}, map[Square]Piece{a: Pawn{1, 1}}},
		"different types":  {map[Square]Piece{a: Rook{}}, map[Square]Piece{a: Pawn{Kills: 1}}, nil},
		"same new type":    {map[Square]Piece{a: Rook{Steps: 1}}, map[Square]Piece{a: Rook{Kills: 1}}, nil},
		"their new type":   {map[Square]Piece{a: Pawn{Kills: 1}}, map[Square]Piece{a: Rook{}}, nil},
	} {
		within(t, savepoint.Memory, boardKind(), func(s *savepoint.Store[Board]) {
			base, err := s.Save(t.Context(), "g", Board{Pieces: map[Square]Piece{a: Pawn{}}})
			require.NoError(t, err)
			_, err = s.Save(t.Context(), "g", Board{Pieces: tt.theirs})
			require.NoError(t, err)
			_, err = s.Save(t.Context(), "g", Board{Pieces: tt.mine}, savepoint.IfSeq(base.Seq))
			if tt.want == nil {
				assert.ErrorAs(t, err, new(*savepoint.ConflictError), name)
				return
			}
			require.NoError(t, err, name)
			requireState(t, s, Board{Pieces: tt.want})
		})
	}
}

func TestLostTypesAreReportedByRegister(t *testing.T) {
	kind := savepoint.Kind[Board]{Name: "board"}
	if path := os.Getenv(earlierVariable); path != "" {
		within(t, path, kind, func(s *savepoint.Store[Board]) {
			_, err := s.Save(t.Context(), "g", Board{Pieces: map[Square]Piece{{1, 1}: oldPawn{Steps: 1, Rank: 2}, {2, 2}: oldKing{}}})
			require.NoError(t, err)
		})
		within(t, path, document.Kind("room"), func(s *savepoint.Store[savepoint.Doc]) {
			_, err := s.Append(t.Context(), "g", document.Update{Set: map[string]any{"host": oldKing{}}})
			require.NoError(t, err)
		})
		return
	}
	path := filepath.Join(t.TempDir(), "games.db")
	earlier := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	earlier.Env = append(os.Environ(), earlierVariable+"="+path)
	out, err := earlier.CombinedOutput()
	require.NoError(t, err, "%s", out)

	problems := problemsOf(t, path, kind).Problems
	require.Len(t, problems, 2)
	assert.Contains(t, problems[0], `the database has the field (pawn).Rank (int64)`)
	assert.Contains(t, problems[1], `values of type "king", which is not registered: call savepoint.RegisterType`)
	assert.Contains(t, problems[1], `list "(king)" in Kind.Without`)

	kind.Without = []string{"(pawn).Rank", "(king)"}
	within(t, path, kind, func(s *savepoint.Store[Board]) {
		requireState(t, s, Board{Pieces: map[Square]Piece{{1, 1}: Pawn{Steps: 1}, {2, 2}: nil}})
	})
	// The stock command registers the document kind without any types, so that must always work.
	within(t, path, document.Kind("room"), func(s *savepoint.Store[savepoint.Doc]) {
		requireState(t, s, savepoint.Doc{"host": map[string]any{"$type": "king", "$value": map[string]any{}}})
	})
}

type (
	Lobby struct {
		sync.Mutex
		Done chan int
	}
	Joined struct{ Reply chan error }
)

func (Joined) Apply(*Lobby, savepoint.Meta) error { return nil }

func TestKindErrorHasOneLineForEachCause(t *testing.T) {
	err := problemsOf(t, savepoint.Memory, savepoint.Kind[Lobby]{Name: "lobby", Events: savepoint.Events[Lobby]{"joined": Joined{}}, Unrecorded: true})
	lines := strings.Split(err.Error(), "\n\t")
	require.Len(t, lines, 3)
	assert.Equal(t, err.Problems, lines[1:])
	assert.Contains(t, lines[1], `state Lobby.Done (chan int), event "joined": Joined.Reply (chan error): channels`)
	assert.Contains(t, lines[2], "state Lobby.Mutex (sync.Mutex): locks")
}
