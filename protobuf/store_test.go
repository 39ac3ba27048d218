package protobuf

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/protobuf/internal/testpb"
)

type table struct {
	Pile  []*testpb.Card
	Rules *testpb.Everything
}

type played struct{ Card *testpb.Card }

func (e played) Apply(t *table, _ savepoint.Meta) error {
	t.Pile = append(t.Pile, e.Card)
	return nil
}

var tables = savepoint.Kind[table]{Name: "table", Events: savepoint.Events[table]{"played": played{}}, Unrecorded: true}

func open[S any](t *testing.T, path string, k savepoint.Kind[S]) (*savepoint.DB, *savepoint.Store[S]) {
	t.Helper()
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	return db, s
}

const moves = 70 // enough for a record that has a checksum of the state

// play writes a game with a snapshot in the middle, and returns the path of the closed file.
func play(t *testing.T, rules *testpb.Everything) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tables.db")
	db, s := open(t, path, tables)
	_, err := s.Save(t.Context(), "g", table{Rules: rules})
	require.NoError(t, err)
	for i := range moves {
		_, err = s.Append(t.Context(), "g", played{&testpb.Card{Rank: int32(i), Suit: testpb.Suit_HEARTS}})
		require.NoError(t, err)
		if i == 10 {
			_, err = s.Snapshot(t.Context(), "g")
			require.NoError(t, err)
		}
	}
	require.NoError(t, db.Close())
	return path
}

// check verifies the game that play has written.
func check(t *testing.T, path string, rules *testpb.Everything) {
	t.Helper()
	db, s := open(t, path, tables)
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	assert.True(t, proto.Equal(rules, st.Value.Rules), "loaded %v", st.Value.Rules)
	require.Len(t, st.Value.Pile, moves)
	for i, card := range st.Value.Pile {
		assert.True(t, proto.Equal(&testpb.Card{Rank: int32(i), Suit: testpb.Suit_HEARTS}, card), "card %d is %v", i, card)
	}
	report, err := s.Verify(t.Context(), "g")
	require.NoError(t, err)
	assert.Empty(t, report.Divergences)
	require.NoError(t, db.Close())
}

func run(t *testing.T, options []cli.Option, args ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	require.Zero(t, cli.Run(t.Context(), args, strings.NewReader(""), &out, &errs, options...), errs.String())
	return out.String()
}

func TestStore_ReopenExportImport(t *testing.T) {
	path := play(t, everything())
	check(t, path, everything())

	lines, imported := filepath.Join(t.TempDir(), "tables.jsonl"), filepath.Join(t.TempDir(), "imported.db")
	require.NoError(t, os.WriteFile(lines, []byte(run(t, nil, "export", path)), 0o600))
	run(t, []cli.Option{cli.Kind(tables)}, "import", imported, lines)
	check(t, imported, everything())
}

func TestStore_CommandWithoutTypes(t *testing.T) {
	path := play(t, &testpb.Everything{Move: &testpb.Everything_Say{Say: "hello"}})
	assert.Contains(t, run(t, nil, "log", path, "g"), `{"Card":{"rank#1":7,"suit#2":"HEARTS#1"}}`)
	assert.Contains(t, run(t, nil, "show", path, "g", "-at", "1"), `"Rules": {"say#29": "hello"}`)
}

func TestStore_InspectorSearch(t *testing.T) {
	db, _ := open(t, play(t, nil), tables)
	h := inspect.Handler(db, inspect.Options{Allow: func(*http.Request) bool { return true }})
	for _, where := range []string{"Pile.rank=69", "rank#1=69 suit~hearts"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/find?kind=table&id=g&after=69&where="+url.QueryEscape(where), nil))
		assert.Contains(t, w.Body.String(), `"runs":[[71,71]]`, where)
	}
}

func TestStore_MessageAsState(t *testing.T) {
	path, kind := filepath.Join(t.TempDir(), "state.db"), savepoint.Kind[*testpb.Everything]{Name: "state"}
	db, s := open(t, path, kind)
	_, err := s.Save(t.Context(), "g", everything())
	require.NoError(t, err)
	require.NoError(t, db.Close())
	_, s = open(t, path, kind)
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	assert.True(t, proto.Equal(everything(), st.Value), "loaded %v", st.Value)
}

// playEarlier is like play for an earlier version of game.proto, whose cards are stored as edit
// leaves them.
func playEarlier(t *testing.T, edit func(card object)) string {
	a := codec.AdapterOf(reflect.TypeFor[testpb.Card]())
	defer func() {
		a.ToDocument, a.FromDocument = toDocument, fromDocument
		codec.SetSchema(a, schemaOf)
	}()
	a.ToDocument = func(ptr any) (any, error) {
		doc, err := toDocument(ptr)
		edit(doc.(object))
		return doc, err
	}
	a.FromDocument = func(doc, ptr any) error {
		delete(doc.(object), "owner#3")
		return fromDocument(doc, ptr)
	}
	codec.SetSchema(a, func(reflect.Type) string { return "earlier" })
	return play(t, nil)
}

// A rename changes the checksums of states, which must not be mistaken for a changed Apply.
func TestStore_RenamedField(t *testing.T) {
	check(t, playEarlier(t, func(card object) {
		delete(card, "suit#2")
		card["color#2"] = "RED#1"
	}), nil)
}

// Without the types, the command compares states as they are stored, so it must warn of a rename.
func TestStore_RenamedFieldInLedger(t *testing.T) {
	defer func(recorded bool) { tables.Recorded, tables.Unrecorded = recorded, !recorded }(tables.Recorded)
	tables.Recorded, tables.Unrecorded = true, false
	path := playEarlier(t, func(card object) {
		delete(card, "suit#2")
		card["color#2"] = "HEARTS#1"
	})
	db, s := open(t, path, tables)
	_, err := s.Append(t.Context(), "g", played{&testpb.Card{Rank: 1}})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	warnings := func(field string, options ...cli.Option) string {
		var out, errs bytes.Buffer
		require.Zero(t, cli.Run(t.Context(), []string{"query", path, "-field", field, "-json"}, nil, &out, &errs, options...), &errs)
		return errs.String()
	}
	for _, field := range []string{"Pile", "Pile[1].suit", "Pile[1].color"} {
		assert.Contains(t, warnings(field), "color#2 and suit#2", field)
	}
	assert.Empty(t, warnings("Pile[1].rank"))
	assert.Empty(t, warnings("Pile", cli.Kind(tables)))
}

func TestStore_RemovedField(t *testing.T) {
	path := playEarlier(t, func(card object) { card["owner#3"] = "Ann" })
	db, s := open(t, path, tables)
	_, err := s.Load(t.Context(), "g")
	assert.ErrorContains(t, err, "owner#3: savepoint.test.Card has no such field")
	assert.ErrorIs(t, err, savepoint.ErrProgram, "the data is intact")
	require.NoError(t, db.Close())

	// The advice in the error works.
	migrated := tables
	migrated.Version = savepoint.V(2, 0, 0)
	migrated.Migrations = []savepoint.Migration{{
		From: savepoint.V(1, 0, 0), To: migrated.Version,
		Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			pile, _ := d["Pile"].([]any)
			for _, card := range pile {
				delete(card.(object), "owner#3")
			}
			return d, nil
		},
	}, {
		From: savepoint.V(1, 0, 0), To: migrated.Version, Event: "played",
		Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			delete(d["Card"].(object), "owner#3")
			return d, nil
		},
	}}
	_, s = open(t, path, migrated)
	st, err := s.Load(t.Context(), "g")
	require.NoError(t, err)
	assert.Len(t, st.Value.Pile, moves)
}
