//lint:file-ignore U1000 reflection reads the fields that no code uses

package kinds_test

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestRegister_UnregisteredKindStaysIntact opens and writes a file without registering one of its
// kinds: that kind's machines stay as they are.
func TestRegister_UnregisteredKindStaysIntact(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	ctx := t.Context()
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s := table.Register(t, db)
	docs, err := savepoint.Register(db, document.Kind("wallet"))
	require.NoError(t, err)
	for i := range 5 {
		table.Begin(t, s, fmt.Sprint("g-", i), i)
		_, err := docs.Save(ctx, fmt.Sprint("g-", i), savepoint.Doc{"coins": i})
		require.NoError(t, err)
	}
	var want []savepoint.State[table.State]
	for i := range 5 {
		want = append(want, dbtest.Load(t, s, fmt.Sprint("g-", i)))
	}
	require.NoError(t, db.Close())

	db, err = savepoint.Open(path, nil) // the kind table is not registered
	require.NoError(t, err)
	docs, err = savepoint.Register(db, document.Kind("wallet"))
	require.NoError(t, err)
	_, err = docs.Append(ctx, "g-1", document.Update{Set: map[string]any{"coins": 100}})
	require.NoError(t, err)
	require.NoError(t, docs.Purge(ctx, "g-2"))
	n := 0
	for _, err := range docs.List(ctx, savepoint.ListOptions{}) {
		require.NoError(t, err)
		n++
	}
	assert.Equal(t, 4, n)
	rep, err := db.RecoverAll(ctx, savepoint.RecoverAllOptions{Partial: true})
	require.NoError(t, err)
	assert.Equal(t, 4, rep.Healthy)
	assert.Equal(t, 4, rep.Machines, "only machines of registered kinds")
	_, err = db.RecoverAll(ctx, savepoint.RecoverAllOptions{Kinds: []string{"table"}})
	dbtest.AssertError(t, err, nil, "table", "not registered")
	require.NoError(t, db.Close())

	db = dbtest.Open(t, path, nil)
	s = table.Register(t, db)
	for i := range 5 {
		assert.Equal(t, want[i], dbtest.Load(t, s, fmt.Sprint("g-", i)))
		rep, err := s.Verify(ctx, fmt.Sprint("g-", i))
		require.NoError(t, err)
		assert.True(t, rep.OK())
	}
}

// TestRegister_Twice checks that registering the same kind again returns the same store, and that a
// different kind with the same name is rejected.
func TestRegister_Twice(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	s := table.Register(t, db)
	again, err := savepoint.Register(db, table.Kind())
	require.NoError(t, err)
	assert.Same(t, s, again)

	var ke *savepoint.KindError
	_, err = savepoint.Register(db, document.Kind("table"))
	require.ErrorAs(t, err, &ke)
	dbtest.AssertError(t, err, nil, `"table"`, "savepoint.Doc", "table.State")
	k := table.Kind()
	k.Events["moved"] = &table.Moved{}
	_, err = savepoint.Register(db, k)
	dbtest.AssertError(t, err, nil, `"table"`, "moved")
	k = table.Kind()
	delete(k.Events, "moved")
	_, err = savepoint.Register(db, k)
	dbtest.AssertError(t, err, nil, `"table"`, "events")
	k = table.Kind()
	k.Version = savepoint.V(1, 1, 0)
	_, err = savepoint.Register(db, k)
	dbtest.AssertError(t, err, nil, `"table"`, "1.0.0", "1.1.0")
	table.Begin(t, s, "g", 1) // the first store still works
}

// TestRegister_Twice_EachFieldCounts changes each field of a Kind for a second registration. It
// must be rejected with the field's name instead of being silently accepted.
func TestRegister_Twice_EachFieldCounts(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, &savepoint.Options{Archive: archive.Dir(t.TempDir()), KeyStore: keystore.Dir(t.TempDir())})
	table.Register(t, db)
	typ := reflect.TypeFor[savepoint.Kind[table.State]]()
	for i := range typ.NumField() {
		name := typ.Field(i).Name
		if name == "Name" || name == "Version" || name == "Events" || name == "Migrations" { // see TestRegister_Twice
			continue
		}
		k := table.Kind()
		f := reflect.ValueOf(&k).Elem().Field(i)
		f.Set(another(t, f))
		k.Unrecorded = k.Unrecorded && !k.Recorded
		_, err := savepoint.Register(db, k)
		dbtest.AssertError(t, err, nil, `"table"`, "a different "+name)
	}
}

// another returns a value of v's type that differs from v.
func another(t *testing.T, v reflect.Value) reflect.Value {
	typ := v.Type()
	switch typ.Kind() {
	case reflect.Func:
		return reflect.MakeFunc(typ, func([]reflect.Value) []reflect.Value { panic("it is not to be called") })
	case reflect.Bool:
		return reflect.ValueOf(!v.Bool()).Convert(typ)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return reflect.ValueOf(v.Int() + 1).Convert(typ)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return reflect.ValueOf(v.Uint() + 1).Convert(typ)
	case reflect.String:
		return reflect.ValueOf(v.String() + "x").Convert(typ)
	case reflect.Slice:
		return reflect.Append(v, another(t, reflect.New(typ.Elem()).Elem()))
	case reflect.Map:
		m := reflect.MakeMap(typ)
		m.SetMapIndex(reflect.New(typ.Key()).Elem(), reflect.New(typ.Elem()).Elem())
		return m
	case reflect.Struct:
		s := reflect.New(typ).Elem()
		s.Set(v)
		s.Field(0).Set(another(t, s.Field(0)))
		return s
	}
	t.Fatalf("no other value of %s is known", typ)
	return v
}

type (
	secretive struct {
		Open string
		hand []string
	}
	secretMove struct {
		Card   string
		secret int
	}
	piped   struct{ C chan int }
	clapped struct{ Times int }
)

func (e secretMove) Apply(t *table.State, _ savepoint.Meta) error {
	t.Note = fmt.Sprint(e.secret)
	return nil
}

func (e piped) Apply(*table.State, savepoint.Meta) error   { return nil }
func (e clapped) Apply(*table.State, savepoint.Meta) error { return nil }

// TestRegister_BadKinds registers invalid kinds. A KindError lists every problem, and nothing is
// stored.
func TestRegister_BadKinds(t *testing.T) {
	db := dbtest.Open(t, savepoint.Memory, nil)
	for name, c := range map[string]struct {
		change func(*savepoint.Kind[table.State])
		words  []string
	}{
		"no name":         {func(k *savepoint.Kind[table.State]) { k.Name = "" }, []string{"name", "empty"}},
		"long name":       {func(k *savepoint.Kind[table.State]) { k.Name = strings.Repeat("k", 256) }, []string{"256 bytes, more than 255"}},
		"NUL in the name": {func(k *savepoint.Kind[table.State]) { k.Name = "k\x00" }, []string{"control character"}},
		"library's name":  {func(k *savepoint.Kind[table.State]) { k.Events["_saved"] = clapped{} }, []string{`"_saved"`}},
		"empty name":      {func(k *savepoint.Kind[table.State]) { k.Events[""] = clapped{} }, []string{`event name ""`, "empty"}},
		"nil prototype":   {func(k *savepoint.Kind[table.State]) { k.Events["none"] = nil }, []string{`"none"`, "no prototype"}},
		"dropped field":   {func(k *savepoint.Kind[table.State]) { k.Events["secret"] = secretMove{} }, []string{`"secret"`, "secretMove.secret", "unexported", "export the field"}},
		"channel":         {func(k *savepoint.Kind[table.State]) { k.Events["piped"] = piped{} }, []string{`"piped"`, "piped.C", "chan"}},
		"two names":       {func(k *savepoint.Kind[table.State]) { k.Events["walked"] = table.Moved{} }, []string{"table.Moved", `"moved"`, `"walked"`}},
		"bad strategy":    {func(k *savepoint.Kind[table.State]) { k.Strategy = 99 }, []string{"trategy", "99"}},
	} {
		t.Run(name, func(t *testing.T) {
			k := table.Kind()
			k.Name = "refused"
			c.change(&k)
			_, err := savepoint.Register(db, k)
			var ke *savepoint.KindError
			require.ErrorAs(t, err, &ke)
			assert.Len(t, ke.Problems, 1)
			dbtest.AssertError(t, err, nil, c.words...)
		})
	}
	t.Run("all at once", func(t *testing.T) {
		k := table.Kind()
		k.Name = "refused"
		k.Events["_x"], k.Events["secret"], k.Events["walked"] = piped{}, secretMove{}, table.Moved{}
		_, err := savepoint.Register(db, k)
		dbtest.AssertError(t, err, nil, `"_x"`, "piped.C", "secretMove.secret", `"walked"`)
	})
	t.Run("state", func(t *testing.T) {
		_, err := savepoint.Register(db, savepoint.Kind[secretive]{Name: "refused"})
		var ke *savepoint.KindError
		require.ErrorAs(t, err, &ke)
		dbtest.AssertError(t, err, nil, "secretive.hand", "unexported")
		_, err = savepoint.Register(db, savepoint.Kind[struct{ F func() }]{Name: "refused"})
		dbtest.AssertError(t, err, nil, "F", "func")
	})
	_, err := savepoint.Register(db, savepoint.Kind[table.State]{Name: "refused"})
	require.NoError(t, err, "nothing of the refused kind is kept")
}

// TestRegister_LostEventsAndOlderVersions registers a kind that lacks a stored event, and kinds
// whose versions do not match the file's. Each is rejected with advice on what to do, and nothing
// is stored.
func TestRegister_LostEventsAndOlderVersions(t *testing.T) {
	path := filepath.Join(t.TempDir(), "game.db")
	again := func(change func(*savepoint.Kind[table.State])) error {
		t.Helper()
		db, err := savepoint.Open(path, nil)
		require.NoError(t, err)
		defer func() { assert.NoError(t, db.Close()) }()
		k := table.Kind()
		k.Version = savepoint.V(1, 2, 0)
		change(&k)
		s, err := savepoint.Register(db, k)
		if err == nil {
			_, err := s.Load(t.Context(), "g")
			require.NoError(t, err)
		}
		return err
	}
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	k := table.Kind()
	k.Version = savepoint.V(1, 2, 0)
	s, err := savepoint.Register(db, k)
	require.NoError(t, err)
	table.Begin(t, s, "g", 3)
	table.Note(t, s, "g", 2)
	table.Note(t, s, "h", 1)
	require.NoError(t, db.Close())

	lost := again(func(k *savepoint.Kind[table.State]) { delete(k.Events, "noted"); delete(k.Events, "played") })
	var ke *savepoint.KindError
	require.ErrorAs(t, lost, &ke)
	dbtest.AssertError(t, lost, nil, `3 records of event "noted"`, `3 records of event "played"`, "list it")
	require.NoError(t, again(func(k *savepoint.Kind[table.State]) { delete(k.Events, "moved") }), "the database has no such event")

	older := again(func(k *savepoint.Kind[table.State]) { k.Version = savepoint.V(1, 1, 9) })
	dbtest.AssertError(t, older, savepoint.ErrNewer, `"table"`, "1.2.0", "1.1.9")
	require.NotErrorIs(t, older, savepoint.ErrCorrupt)
	major := again(func(k *savepoint.Kind[table.State]) { k.Version = savepoint.V(2, 0, 0) })
	require.ErrorAs(t, major, &ke)
	dbtest.AssertError(t, major, nil, `"table"`, "1.2.0", "2.0.0", "major version")
	require.NoError(t, again(func(*savepoint.Kind[table.State]) {}), "nothing of the refused kind is kept")
	require.NoError(t, again(func(k *savepoint.Kind[table.State]) { k.Version = savepoint.V(1, 3, 0) }))
	require.NoError(t, again(func(*savepoint.Kind[table.State]) {}), "the newer version has written nothing")
}

// TestRegister_AllReasons checks that one error lists all the ways in which a kind does not match
// the file.
func TestRegister_AllReasons(t *testing.T) {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) { table.Begin(t, s, "g", 2) })
	type shorter struct{ Phase string }
	k := savepoint.Kind[shorter]{Name: "table", Phase: func(s *shorter) string { return s.Phase }, Legal: map[string][]string{"waiting": {"playing"}}}
	path, o := at(savepoint.Options{})
	_, err := savepoint.Register(dbtest.Open(t, path, o), k)
	var ke *savepoint.KindError
	require.ErrorAs(t, err, &ke)
	dbtest.AssertError(t, err, nil, `event "dealt"`, `event "played"`, "the database has the field Seats", `in phase "turn"`)
	k.Events = savepoint.Events[shorter]{"_x": nil}
	k.Retention.ArchiveAfter = time.Hour
	_, err = savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), k)
	dbtest.AssertError(t, err, nil, `"_x"`, "Options.Archive")
}

// TestRegister_Mismatch checks that a KindError tells a kind that does not fit the file from one
// that no file would accept.
func TestRegister_Mismatch(t *testing.T) {
	type stored struct{ Coins int }
	type renamed struct{ Gold int }
	type invalid struct{ coins int }
	path := filepath.Join(t.TempDir(), "game.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	s, err := savepoint.Register(db, savepoint.Kind[stored]{Name: "purse"})
	require.NoError(t, err)
	_, err = s.Save(t.Context(), "p", stored{1})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	db, err = savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	var rejected *savepoint.KindError
	_, err = savepoint.Register(db, savepoint.Kind[renamed]{Name: "purse"})
	require.ErrorAs(t, err, &rejected)
	assert.True(t, rejected.Mismatch, err)
	_, err = savepoint.Register(db, savepoint.Kind[invalid]{Name: "purse"})
	require.ErrorAs(t, err, &rejected)
	assert.False(t, rejected.Mismatch, err)
}
