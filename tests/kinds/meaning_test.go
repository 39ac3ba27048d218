package kinds_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// These tests deploy releases that could decode the stored games, but would misread them.

// A crate is a state and its event, which stores a value.
type (
	crate[T any]  struct{ Content T }
	filled[T any] struct{ With T }
	// sealed has the value only in the event.
	sealed[T any] struct{ With T }
)

func (e filled[T]) Apply(c *crate[T], _ savepoint.Meta) error { c.Content = e.With; return nil }
func (sealed[T]) Apply(*crate[bool], savepoint.Meta) error    { return nil }

func crates[T any]() savepoint.Kind[crate[T]] {
	return savepoint.Kind[crate[T]]{Name: "crate", Events: savepoint.Events[crate[T]]{"filled": filled[T]{}}}
}

// deploy starts a release, appends events to game "g", and stops. It returns the error of Register.
func deploy[S any](t *testing.T, path string, k savepoint.Kind[S], events ...savepoint.Event[S]) error {
	t.Helper()
	db := dbtest.Open(t, path, nil)
	s, err := savepoint.Register(db, k)
	if err == nil {
		dbtest.AppendAll(t, s, "g", events...)
	} else {
		require.ErrorAs(t, err, new(*savepoint.KindError))
	}
	require.NoError(t, db.Close())
	return err
}

// tryOnExtract rehearses the release next on an extract that the release running has made.
func tryOnExtract[A, B any](t *testing.T, path string, running savepoint.Kind[A], next savepoint.Kind[B]) error {
	t.Helper()
	extract := filepath.Join(t.TempDir(), "extract.db")
	dbtest.WithKind(t, path, savepoint.Options{}, running, func(s *savepoint.Store[A]) {
		require.NoError(t, bridge.Of(s.DB()).Extract(t.Context(), extract))
	})
	db := dbtest.Open(t, extract, &savepoint.Options{ReadOnly: true})
	defer db.Close()
	if _, err := savepoint.Register(db, next); err != nil {
		return err
	}
	return db.Rehearse(t.Context())
}

// converting returns k as version 1.1.0, with migrations that change nothing. The empty name means
// the state.
func converting[S any](k savepoint.Kind[S], names ...string) savepoint.Kind[S] {
	k.Version = savepoint.V(1, 1, 0)
	for _, name := range names {
		k.Migrations = append(k.Migrations, savepoint.Migration{
			From: savepoint.V(1, 0, 0), To: k.Version, Event: name,
			Up: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil },
		})
	}
	return k
}

// spellOre stands for the String method that the running release has for its constants.
var spellOre func(int) string

type ore uint16

func (o ore) String() string { return spellOre(int(o)) }

// declareOres gives ore a String method like the one that stringer generates.
func declareOres(names string) {
	list := strings.Fields(names)
	spellOre = func(n int) string {
		if n < len(list) {
			return list[n]
		}
		return fmt.Sprintf("ore(%d)", n)
	}
}

func TestConstants_Releases(t *testing.T) {
	for name, c := range map[string]struct {
		releases []string // all but the last are accepted
		moved    string
	}{
		"inserted":              {[]string{"tin iron", "tin gold iron"}, `"iron" of kinds_test.ore is stored as 1, but is now 2`},
		"removed":               {[]string{"tin gold iron", "tin iron"}, `"iron"`},
		"swapped":               {[]string{"tin iron", "iron tin"}, `"tin"`},
		"before an appended":    {[]string{"tin", "tin iron", "tin gold iron"}, `"iron"`},
		"with digits":           {[]string{"t1 t2", "t0 t1 t2"}, `"t1"`},
		"appended, rolled back": {releases: []string{"tin iron", "tin iron gold", "tin iron"}},
		"renamed, rolled back":  {releases: []string{"tin iron", "tin steel", "tin iron"}},
		"old name reused":       {releases: []string{"tin iron", "tin steel", "tin steel iron"}},
		"before a counter":      {releases: []string{"tin numOres", "tin iron numOres"}},
		"a gap is filled":       {releases: []string{"free tin free iron", "gold tin free iron"}},
	} {
		t.Run(name, func(t *testing.T) {
			path := dbtest.NewPath(t)
			for i, names := range c.releases {
				declareOres(names)
				err := deploy(t, path, crates[ore](), filled[ore]{1})
				if i < len(c.releases)-1 || c.moved == "" {
					require.NoError(t, err, names)
					continue
				}
				dbtest.AssertError(t, err, nil, c.moved, "add new ones at the end")
				declareOres(c.releases[i-1])
				assert.NoError(t, deploy(t, path, crates[ore]()), "the previous release")
			}
		})
	}
}

func TestConstants_OtherStringMethods(t *testing.T) {
	index := func(names ...string) func(int) string { return func(n int) string { return names[n] } }
	cyclic := func(names ...string) func(int) string {
		return func(n int) string { return names[n%len(names)] }
	}
	at := func(number int) func(int) string {
		return func(n int) string { return map[int]string{number: "rare"}[n] }
	}
	seat := func(first int) func(int) string { return func(n int) string { return fmt.Sprint("seat ", n+first) } }
	for name, c := range map[string]struct {
		before, after func(int) string
		moved         bool
	}{
		"panics":       {index("a", "b"), index("a", "c", "b"), true},
		"repeats":      {cyclic("a", "b", "z"), cyclic("b", "a", "z"), true},
		"large number": {at(1023), at(1022), true},
		"too large":    {at(1024), at(1022), false},
		"quantity":     {seat(0), seat(1), false},
	} {
		path := dbtest.NewPath(t)
		spellOre = c.before
		require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{1}))
		spellOre = c.after
		assert.Equal(t, c.moved, deploy(t, path, crates[ore]()) != nil, name)
	}
}

// movesIn reports whether Register notices an inserted constant in a kind that has stored an event.
func movesIn[S any](t *testing.T, k savepoint.Kind[S], e savepoint.Event[S]) bool {
	t.Helper()
	path := dbtest.NewPath(t)
	declareOres("tin iron")
	require.NoError(t, deploy(t, path, k, e))
	declareOres("tin gold iron")
	return deploy(t, path, k) != nil
}

// oreByName is stored as its name.
type oreByName uint16

func (o oreByName) String() string               { return spellOre(int(o)) }
func (o oreByName) MarshalText() ([]byte, error) { return []byte(o.String()), nil }
func (o *oreByName) UnmarshalText(b []byte) error {
	for *o = 0; o.String() != string(b); *o++ {
	}
	return nil
}

func TestConstants_Places(t *testing.T) {
	type nested = []map[string]*struct{ Ores [2]ore }
	assert.True(t, movesIn(t, crates[nested](), filled[nested]{}))
	assert.True(t, movesIn(t, crates[map[ore]int](), filled[map[ore]int]{}))
	onlyEvent := savepoint.Kind[crate[bool]]{Name: "crate", Events: savepoint.Events[crate[bool]]{"sealed": sealed[ore]{}}}
	assert.True(t, movesIn(t, onlyEvent, sealed[ore]{}))
	assert.False(t, movesIn(t, crates[oreByName](), filled[oreByName]{1}))
}

// mineral takes the place of ore, with other numbers.
type mineral uint16

func (m mineral) String() string { return []string{"iron", "tin"}[m] }

func TestConstants_RehearsalAndMigration(t *testing.T) {
	path := dbtest.NewPath(t)
	declareOres("tin iron")
	require.NoError(t, deploy(t, path, crates[ore](), filled[ore]{1}))
	next := crates[mineral]()
	assert.ErrorContains(t, tryOnExtract(t, path, crates[ore](), next), "kinds_test.mineral is stored as")
	assert.Error(t, deploy(t, path, converting(next)), "a version converts nothing")
	assert.Error(t, deploy(t, path, converting(next, "")), "the events have the old numbers too")
	for range 2 {
		assert.NoError(t, deploy(t, path, converting(next, "", "filled"), filled[mineral]{1}))
	}
}

func TestConstants_WithoutMachines(t *testing.T) {
	path := dbtest.NewPath(t)
	declareOres("tin iron")
	dbtest.WithKind(t, path, savepoint.Options{}, crates[ore](), func(s *savepoint.Store[crate[ore]]) {
		dbtest.AppendAll(t, s, "g", filled[ore]{1})
		require.NoError(t, s.Purge(t.Context(), "g"))
	})
	declareOres("gold tin iron")
	for range 2 {
		assert.NoError(t, deploy(t, path, crates[ore](), filled[ore]{1}))
	}
}

// deployKept starts a release that uses package keep, and saves a game.
func deployKept[T any](t *testing.T, path string, k keep.Kind[T], game *T) error {
	t.Helper()
	db := dbtest.Open(t, path, nil)
	s, err := keep.Register(db, k)
	if err == nil && game != nil {
		dbtest.Must(t)(s.Save(t.Context(), "g", game))
	}
	require.NoError(t, db.Close())
	return err
}

func TestConstants_Keep(t *testing.T) {
	type mine struct{ veins []oreByName } // Package keep stores the numbers.
	path, k := dbtest.NewPath(t), keep.Kind[mine]{Name: "mine"}
	declareOres("tin iron")
	require.NoError(t, deployKept(t, path, k, &mine{[]oreByName{1}}))
	declareOres("tin iron gold")
	require.NoError(t, deployKept(t, path, k, nil))
	declareOres("tin gold iron")
	assert.ErrorContains(t, deployKept(t, path, k, nil), `"iron"`)
}

type (
	oldCamp struct {
		Scouts []struct{ Name string }
	}
	camp struct {
		Scouts  []scout
		Wood    int
		Stock   map[string]int
		Log     []string
		Founded time.Time
	}
	scout struct {
		Name  string
		Lives int
	}
	rested[S any] struct{}
)

func (rested[S]) Apply(*S, savepoint.Meta) error { return nil }

func camps[S any](initial S) savepoint.Kind[S] {
	return savepoint.Kind[S]{Name: "camp", Events: savepoint.Events[S]{"rested": rested[S]{}}, New: func() S { return initial }}
}

func TestNewField(t *testing.T) {
	for fields, initial := range map[string]camp{
		"":             {Scouts: []scout{{Name: "ann"}}, Log: []string{}},
		"Wood":         {Wood: 5},
		"Stock":        {Stock: map[string]int{}},
		"Scouts.Lives": {Scouts: []scout{{}, {Lives: 3}}},
		"Founded, Log": {Log: []string{"founded"}, Founded: time.Unix(1, 0)},
	} {
		t.Run(fields, func(t *testing.T) {
			path, old, next := dbtest.NewPath(t), camps(oldCamp{}), camps(initial)
			require.NoError(t, deploy(t, path, old, rested[oldCamp]{}))
			if fields == "" {
				require.NoError(t, deploy(t, path, next, rested[camp]{}))
				assert.NoError(t, deploy(t, path, camps(camp{Wood: 5})), "the field is no longer new")
				return
			}
			dbtest.AssertError(t, tryOnExtract(t, path, old, next), nil, "New sets "+fields+", which")
			for _, k := range []savepoint.Kind[camp]{next, converting(next), converting(next, "rested")} {
				dbtest.AssertError(t, deploy(t, path, k), nil, "New sets "+fields+", which", "add a migration")
			}
			require.NoError(t, deploy(t, path, old, rested[oldCamp]{}))
			for range 2 {
				assert.NoError(t, deploy(t, path, converting(next, ""), rested[camp]{}))
			}
		})
	}
}

// To the previous release, a field that the newer one has removed is not new.
func TestNewField_Rollback(t *testing.T) {
	type tent struct{ Scouts []scout }
	path, previous, newer := dbtest.NewPath(t), camps(camp{Wood: 5}), camps(tent{})
	newer.Without = []string{"Wood", "Stock", "Log", "Founded"}
	require.NoError(t, deploy(t, path, previous, rested[camp]{}))
	require.NoError(t, deploy(t, path, newer, rested[tent]{}))
	assert.NoError(t, deploy(t, path, previous, rested[camp]{}))
}

func called[S any](k savepoint.Kind[S], name string, former ...string) savepoint.Kind[S] {
	k.Name, k.FormerNames = name, former
	return k
}

func TestRenamedKind(t *testing.T) {
	for _, finished := range []bool{false, true} {
		path, k := dbtest.NewPath(t), crates[int32]()
		if finished {
			k.Phase, k.Final = func(*crate[int32]) string { return "over" }, []string{"over"}
		}
		require.NoError(t, deploy(t, path, k, filled[int32]{7}))
		for range 2 {
			dbtest.AssertError(t, deploy(t, path, called(k, "box")), nil, `"crate"`, "FormerNames")
		}
		assert.ErrorContains(t, deploy(t, path, called(crates[int64](), "box")), "FormerNames", "with a wider field")
		dbtest.AssertError(t, tryOnExtract(t, path, k, called(k, "box")), savepoint.ErrProgram, "crate", "FormerNames")
		dbtest.WithKind(t, path, savepoint.Options{}, called(k, "box", "crate"), func(s *savepoint.Store[crate[int32]]) {
			assert.EqualValues(t, 7, dbtest.Load(t, s, "g").Value.Content)
		})
		assert.NoError(t, deploy(t, path, k), "the previous release")
	}
}

func TestRenamedKind_Keep(t *testing.T) {
	path := dbtest.NewPath(t)
	require.NoError(t, deployKept(t, path, keep.Kind[scout]{Name: "scout"}, &scout{Name: "ann"}))
	assert.ErrorContains(t, deployKept(t, path, keep.Kind[scout]{Name: "ranger"}, nil), "FormerNames")
	assert.NoError(t, deployKept(t, path, keep.Kind[crate[int]]{Name: "crate"}, nil))
}

func TestRenamedKind_ReallyNew(t *testing.T) {
	path, k := dbtest.NewPath(t), crates[int]()
	require.NoError(t, deploy(t, path, k, filled[int]{7}))
	assert.NoError(t, deploy(t, path, camps(camp{})), "other events")
	assert.NoError(t, deploy(t, path, called(crates[string](), "jar")), "other types")
	dbtest.WithKind(t, path, savepoint.Options{}, k, func(s *savepoint.Store[crate[int]]) {
		dbtest.Must(t)(savepoint.Register(s.DB(), called(k, "box")))
	})
	assert.NoError(t, deploy(t, path, called(k, "box")), "from then on, the order does not matter")
}

// A program whose first kind has never had a machine starts again, also on an imported file.
func TestRenamedKind_EmptyTwinFirst(t *testing.T) {
	k := crates[int]()
	start := func(path string) {
		dbtest.WithKind(t, path, savepoint.Options{}, called(k, "box"), func(first *savepoint.Store[crate[int]]) {
			s, err := savepoint.Register(first.DB(), k)
			require.NoError(t, err)
			dbtest.AppendAll(t, s, "g", filled[int]{7})
		})
	}
	path := dbtest.NewPath(t)
	start(path)
	start(path)
	imported := dbtest.Reimport(t, path, k)
	start(imported)
	start(imported)
}
