package edit

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/graph"
)

type (
	table struct {
		Name   string
		Seats  []*seat
		Head   *seat
		Scores map[string]int
		Cards  []int
		Board  []byte
		Turn   time.Duration
		Clocks map[string]*time.Duration
		Ends   time.Time
		Extra  any
	}
	seat struct {
		Nick  string
		Score int8
		Bonus int `msgpack:",omitempty"`
		Speed float32
		X     float64
		Tips  map[string]int `msgpack:",omitempty"`
		Next  *seat
	}
)

// A fixture edits a table in one of the two encodings.
type fixture struct {
	Type
	t          testing.TB
	state      []byte
	decode     func([]byte, *table) error
	normalized int // the number of calls of Normalize
}

func newFixture(t testing.TB, asGraph bool, v *table) *fixture {
	f := &fixture{t: t, Type: Type{Graph: asGraph, Go: reflect.TypeFor[*table]()}}
	c, ids := graph.New(reflect.TypeFor[table](), graph.Options{}), &graph.Identities{Deterministic: true}
	encode := func(v *table) ([]byte, error) { return codec.Marshal(v) }
	f.decode = func(b []byte, v *table) error { return codec.Unmarshal(b, v) }
	if asGraph {
		encode = func(v *table) ([]byte, error) { return c.Encode(nil, v, codec.AppendMap(nil, 0), ids) }
		f.decode = func(b []byte, v *table) error {
			ids = &graph.Identities{Deterministic: true}
			return c.Decode(b, v, ids)
		}
	}
	f.Normalize = func(b []byte) ([]byte, error) {
		f.normalized++
		var v table
		if err := f.decode(b, &v); err != nil {
			return nil, err
		}
		return encode(&v)
	}
	var err error
	f.state, err = encode(v)
	require.NoError(t, err)
	return f
}

func (f *fixture) table(state []byte) (v table) {
	require.NoError(f.t, f.decode(state, &v))
	return v
}

// set returns an assignment, which removes the path if v is nil.
func set(path string, v any) Assignment {
	a := Assignment{Path: path}
	if v != nil {
		a.Value, _ = codec.Marshal(v)
	}
	return a
}

func undoOf(changes []Change) (undo []Assignment) {
	for _, c := range slices.Backward(changes) {
		undo = append(undo, c.Undo)
	}
	return undo
}

// apply makes an assignment that must succeed, checks its undo, and returns the changed table.
func (f *fixture) apply(a Assignment) table {
	after, changes, err := f.Apply(f.state, []Assignment{a}, false)
	require.NoError(f.t, err)
	undone, _, err := f.Apply(after, undoOf(changes), changes[0].UndoForce)
	require.NoError(f.t, err)
	assert.Equal(f.t, f.table(f.state), f.table(undone))
	return f.table(after)
}

func (f *fixture) refuses(a Assignment, want string) {
	_, _, err := f.Apply(f.state, []Assignment{a}, false)
	assert.ErrorContains(f.t, err, want)
}

func withSeats(n int) *table {
	v := &table{Scores: map[string]int{}, Cards: []int{1, 2}, Board: []byte{0, 1, 2}}
	for i := range n {
		v.Seats, v.Scores[fmt.Sprint("k", i)] = append(v.Seats, &seat{Nick: fmt.Sprint("p", i), Score: 1}), i
	}
	return v
}

func chain(n int) *table {
	v := &table{}
	for range n {
		v.Head = &seat{Nick: "link", Next: v.Head}
	}
	return v
}

func TestApply_TogetherLikeOneByOne(t *testing.T) {
	const rounds = 500
	r, accepted := rand.New(rand.NewPCG(1, 2)), 0
	for round := range rounds {
		v, force := withSeats(3), r.IntN(3) > 0
		v.Seats[2].Tips, v.Extra = map[string]int{"a": 1}, 1.5
		if round%2 == 0 {
			v.Head, v.Seats[0].Next = v.Seats[1], v.Seats[2]
		} else {
			v.Head, v.Seats[0].Next = &seat{}, &seat{}
		}
		f := newFixture(t, round%2 == 0, v)
		var list []Assignment
		for range 2 + r.IntN(5) {
			n := r.IntN(3)
			at := []string{"Head", "Seats[0].Next", "Seats[0]", "Seats[1]", "Seats[2]"}[r.IntN(5)]
			orAbsent := []any{n, n, nil}[r.IntN(3)]
			all := []Assignment{
				set(at+".Score", n*64), set(at+".Bonus", n), set(at+".Speed", 0.1*float64(n)), set(at+".X", n), set(at+".Nick", fmt.Sprint(n)),
				set("Seats[2].Tips."+"ab"[n%2:][:1], orAbsent), set(at+".Tips", map[string]int{"b": n}),
				set(fmt.Sprint("Scores.k", r.IntN(5)), orAbsent), set(fmt.Sprint("Scores.k", r.IntN(5)), orAbsent),
				set(fmt.Sprint("Cards.", r.IntN(4)), orAbsent), set(fmt.Sprint("Cards.", r.IntN(4)), orAbsent), set("Cards", []int{7, 8, 9}[:n]),
				set(fmt.Sprint("Board.", n), 9), set("Turn", "2s"), set("Extra", n), set("Ends", "2030-01-02T03:04:05+01:00"),
			}
			list = append(list, all[r.IntN(len(all))])
		}
		want, wantErr := f.state, error(nil)
		var singles []Change
		for i := 0; i < len(list) && wantErr == nil; i++ {
			var c []Change
			want, c, wantErr = f.Apply(want, list[i:i+1], force)
			singles = append(singles, c...)
		}
		got, changes, err := f.Apply(f.state, list, force)
		if strings.Contains(fmt.Sprint(wantErr), `no field or key "Tips"`) {
			continue // The map was empty in between, and therefore omitted.
		}
		require.Equal(t, fmt.Sprint(wantErr), fmt.Sprint(err), "round %d: %q", round, list)
		if err != nil {
			continue
		}
		accepted++
		require.Equal(t, f.table(want), f.table(got), "round %d: %q", round, list)
		for i, c := range changes {
			list[i].Seen, c.Seen, singles[i].Seen = c.Seen, nil, nil
			require.Equal(t, singles[i], c, "round %d: %q", round, list)
		}
		_, _, err = f.Apply(f.state, list, force)
		require.NoError(t, err, "a preview holds")
	}
	assert.Greater(t, accepted, rounds/5)
}

// manyAssignments returns lists of n assignments to withSeats(n).
func manyAssignments(n int) map[string][]Assignment {
	lists := map[string][]Assignment{}
	for i := range n {
		for name, a := range map[string]Assignment{
			"fields":   set(fmt.Sprintf("Seats[%d].%s", i/2, []string{"Nick", "X"}[i%2]), []any{"new", 3}[i%2]),
			"float32":  set(fmt.Sprintf("Seats[%d].Speed", i), 0.1),
			"omitted":  set(fmt.Sprintf("Seats[%d].Bonus", i), 2),
			"new keys": set(fmt.Sprint("Scores.new", i), 1),
			"appended": set(fmt.Sprintf("Cards[%d]", 2+i), 1),
		} {
			lists[name] = append(lists[name], a)
		}
	}
	return lists
}

func TestApply_ManyAssignmentsReadTheStateAFewTimes(t *testing.T) {
	for _, asGraph := range []bool{false, true} {
		for name, list := range manyAssignments(100) {
			f := newFixture(t, asGraph, withSeats(100))
			after, changes, err := f.Apply(f.state, list, name != "omitted")
			require.NoError(t, err)
			undone, _, err := f.Apply(after, undoOf(changes), true)
			require.NoError(t, err)
			assert.Equal(t, f.table(f.state), f.table(undone), name)
			assert.LessOrEqual(t, f.normalized, 5, name)

			f.normalized = 0
			_, _, err = f.Apply(f.state, append(list, set("Seats[0].Score", 300)), true)
			assert.ErrorContains(t, err, "Seats[0].Score: the value does not fit")
			assert.Less(t, f.normalized, 25, name)
		}
	}
}

func TestApply_ALongPath(t *testing.T) {
	f := newFixture(t, true, chain(1000))
	s := f.apply(set("Head"+strings.Repeat(".Next", 999)+".Score", 7)).Head
	for s.Next != nil {
		s = s.Next
	}
	assert.EqualValues(t, 7, s.Score)
}

func TestApply_StopsWhenCanceled(t *testing.T) {
	f, errStop := newFixture(t, false, withSeats(1)), errors.New("stop")
	f.Canceled = func() error { return map[bool]error{true: errStop}[f.normalized >= 3] }
	_, _, err := f.Apply(f.state, slices.Repeat([]Assignment{set("Name", "x")}, 10), false)
	assert.Equal(t, errStop, err)
	assert.Equal(t, 3, f.normalized)
}

func TestApply_DurationsAndTheRightForm(t *testing.T) {
	for _, asGraph := range []bool{false, true} {
		f := newFixture(t, asGraph, &table{Turn: 30, Clocks: map[string]*time.Duration{"ann": new(time.Minute)}})
		assert.Equal(t, 45*time.Second, f.apply(set("Turn", "45s")).Turn)
		assert.Equal(t, 45*time.Second, f.apply(set("Turn", int64(45e9))).Turn)
		assert.Zero(t, f.apply(set("Turn", 0)).Turn)
		assert.Equal(t, time.Hour, *f.apply(set("Clocks.ann", "1h")).Clocks["ann"])
		f.refuses(set("Turn", 45), "write 45s")
		f.refuses(set("Clocks.ann", -45), "write -45s")
		f.refuses(set("Clocks", map[string]int{"bob": 45}), "Clocks.bob=45s")
		f.refuses(set("Turn", 1.5), "1.5s")
		f.refuses(set("Turn", "soon"), "45s")
		f.refuses(set("Ends", "2027-01-05 18:00"), "T18:00:00+01:00")
		f.refuses(set("Name", 14), `'Name="14"'`)
	}
	f := newFixture(t, true, &table{Extra: time.Second})
	assert.Empty(t, newFixture(t, false, &table{Clocks: map[string]*time.Duration{"ann": new(time.Duration(3))}}).apply(set("Clocks", map[string]int{})).Clocks)
	f.refuses(set("Extra", 45), "write 45s")
	assert.Equal(t, time.Minute, f.apply(set("Extra", "1m")).Extra)
}

func TestApply_ATimeKeepsItsZone(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	for _, c := range []struct {
		zone        *time.Location
		given, want string
	}{
		{berlin, "2027-01-05T18:00:00+01:00", "18:00 +0100 Europe/Berlin"},
		{berlin, "2027-01-05T18:00:00Z", "19:00 +0100 Europe/Berlin"},
		{berlin, "2027-01-05T18:00:00+09:00[Asia/Tokyo]", "18:00 +0900 Asia/Tokyo"},
		{time.FixedZone("club", 7200), "2027-01-05T18:00:00Z", "20:00 +0200 club"},
		{time.UTC, "2027-01-05T18:00:00+01:00", "18:00 +0100 "},
		{time.UTC, "2027-01-05T18:00:00Z", "18:00 +0000 UTC"},
	} {
		f := newFixture(t, true, &table{Ends: time.Date(2026, 7, 1, 0, 0, 0, 0, c.zone)})
		got := f.apply(set("Ends", c.given)).Ends
		assert.Equal(t, c.want, got.Format("15:04 -0700 ")+got.Location().String())
		f.refuses(set("Ends", "2027-01-05T18:00:00+02:00[Europe/Berlin]"), "write 2027-01-05T18:00:00+01:00[Europe/Berlin]")
		f.refuses(set("Ends", "2027-01-05T18:00:00+01:00[Europe/Berlim]"), "is unknown")
		f.refuses(set("Ends", "2027-01-05 18:00"), "write a time as")
	}
}

func BenchmarkApply(b *testing.B) {
	run := func(name string, v *table, list ...Assignment) {
		f := newFixture(b, true, v)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				_, _, err := f.Apply(f.state, list, true)
				require.NoError(b, err)
			}
		})
	}
	for _, n := range []int{1000, 10000} {
		run(fmt.Sprint("path/", n), chain(n), set("Head"+strings.Repeat(".Next", n-1)+".Score", 7))
		run(fmt.Sprint("assignments/", n), withSeats(n), manyAssignments(n)["fields"]...)
	}
}
