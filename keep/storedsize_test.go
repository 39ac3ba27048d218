//go:build slow

package keep_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"
)

// A flock is a game in which everything moves between two saves.
type flock struct {
	Keeper string
	Tick   int
	Birds  []bird
}

type bird struct {
	ID, Wings    int
	X, Y, VX, VY float32
}

func (f *flock) fly() {
	f.Tick++
	r := rand.New(rand.NewPCG(uint64(f.Tick), 0))
	f.Birds = make([]bird, 200)
	for i := range f.Birds {
		f.Birds[i] = bird{1000*f.Tick + i, 2, r.Float32(), r.Float32(), r.Float32(), r.Float32()}
	}
}

// storesWholeFlock reports whether the latest save holds the list of birds, rather than its edits.
func storesWholeFlock(t *testing.T, s *keep.Store[flock]) bool {
	var fields map[string]msgpack.RawMessage
	require.NoError(t, msgpack.Unmarshal(lastPatch(t, s, "g"), &fields))
	assert.NotContains(t, fields, "Keeper")
	assert.Contains(t, fields, "Tick")
	return msgpack.Unmarshal(fields["Birds"], new([]any)) == nil
}

func TestSave_StoresAValueWholeIfThatIsSmaller(t *testing.T) {
	for _, compressed := range []bool{true, false} {
		db := open(t, tempFile(t), &savepoint.Options{NoCompression: !compressed})
		s := register(t, db, keep.Kind[flock]{Name: "flock"})
		f := &flock{Keeper: "ann"}
		for range 2 {
			f.fly()
			save(t, s, "g", f)
		}
		assert.Equal(t, compressed, storesWholeFlock(t, s), "the edits are shorter, but compress worse")

		f.Tick++
		f.Birds[7].X++
		save(t, s, "g", f)
		assert.Less(t, len(lastPatch(t, s, "g")), 50)
	}
}

func TestSave_AWholeValueIsAnOrdinarySave(t *testing.T) {
	ctx := t.Context()
	path := tempFile(t)
	db := open(t, path, nil)
	kind := keep.Kind[flock]{Name: "flock", Repaired: func(string, func(*flock) error) { t.Error("Repaired was called") }}
	s := register(t, db, kind)
	f := &flock{Keeper: "ann"}
	var played [][]bird
	for range 3 {
		f.fly()
		save(t, s, "g", f)
		played = append(played, slices.Clone(f.Birds))
	}
	require.True(t, storesWholeFlock(t, s))

	f.fly()
	assert.False(t, save(t, s, "g", f, savepoint.Key("k")).Repeated)
	assert.True(t, save(t, s, "g", f, savepoint.Key("k")).Repeated)
	assert.EqualValues(t, 4, save(t, s, "g", f).Seq, "an unchanged game is not stored")
	_, err := s.Revert(ctx, "g", f, savepoint.BeforeLast())
	require.NoError(t, err)
	assert.Equal(t, played[2], f.Birds)

	require.NoError(t, db.Close())
	s = register(t, open(t, path, nil), kind)
	for i, birds := range played {
		then, err := s.At(ctx, "g", savepoint.AtSeq(uint64(i+1)))
		require.NoError(t, err)
		assert.Equal(t, birds, then.Value.Birds)
	}
}

func TestRedact_KeepsAWholeValueThatItDoesNotChange(t *testing.T) {
	s := register(t, open(t, tempFile(t), nil), keep.Kind[flock]{Name: "flock"})
	f := &flock{Keeper: "ann"}
	for range 2 {
		f.fly()
		save(t, s, "g", f)
	}
	require.True(t, storesWholeFlock(t, s))
	stored := lastPatch(t, s, "g")
	redact := func(edit func(*flock)) {
		require.NoError(t, s.Redact(t.Context(), "g", func(f *flock, _ *savepoint.Meta) error { edit(f); return nil }))
	}

	redact(func(f *flock) { f.Keeper = "" })
	assert.Empty(t, load(t, s, "g").Keeper)
	assert.True(t, bytes.Equal(stored, lastPatch(t, s, "g")), "the record was rewritten")

	// The edits between the states stay the same, but the whole value holds the field.
	redact(func(f *flock) { f.Birds[0].Wings = 0 })
	assert.Zero(t, load(t, s, "g").Birds[0].Wings)
}

// A herd is a flock in which a player has left a text, a number and a key.
type herd struct {
	Keeper string
	Beasts []beast
}

type beast struct {
	X, Y, VX, VY float32
	Owner        int64
	Name         string
	FedBy        map[string]int
}

const herdOwner int64 = 4711471147

// saveHerd saves the game "g" four times, and returns its beasts after each save.
func saveHerd(t *testing.T, s *keep.Store[herd]) (played [][]beast) {
	h := &herd{Beasts: make([]beast, 200)}
	h.Beasts[0] = beast{Owner: herdOwner, Name: "xanthippe", FedBy: map[string]int{"zebulon": 1}}
	r := rand.New(rand.NewPCG(1, 0))
	for day := range 4 {
		h.Keeper = fmt.Sprint("keeper ", day)
		for i := range h.Beasts {
			b := &h.Beasts[i]
			b.X, b.Y, b.VX, b.VY = r.Float32(), r.Float32(), r.Float32(), r.Float32()
			if i > 0 {
				b.Owner++
			}
		}
		save(t, s, "g", h)
		played = append(played, slices.Clone(h.Beasts))
	}
	require.True(t, bytes.Contains(lastPatch(t, s, "g"), []byte("zebulon")), "the list is not stored whole")
	require.True(t, bytes.Contains(lastPatch(t, s, "g"), []byte("xanthippe")), "the text is not repeated")
	return played
}

func TestRedact_ReachesAWholeValueThatItAlsoEdits(t *testing.T) {
	s := register(t, open(t, tempFile(t), nil), keep.Kind[herd]{Name: "herd"})
	saveHerd(t, s)
	replace := func(v interface {
		MarshalMsgpack() ([]byte, error)
		UnmarshalMsgpack([]byte) error
	}, from, to string) error {
		return v.UnmarshalMsgpack(bytes.ReplaceAll(must(v.MarshalMsgpack()), []byte(from), []byte(to)))
	}
	require.NoError(t, s.Machines().Redact(t.Context(), "g", []uint64{1, 2}, func(r *savepoint.Record[keep.Document]) error {
		if p, ok := r.Event.(keep.Patch); ok {
			defer func() { r.Event = p }()
			return replace(&p, "keeper", "xxxxxx")
		}
		return replace(&r.Event.(*savepoint.Replaced[keep.Document]).State, "zebulon", "xxxxxxx")
	}))
	assert.Equal(t, map[string]int{"xxxxxxx": 1}, load(t, s, "g").Beasts[0].FedBy)
}

func TestRedact_CommandReachesWholeValues(t *testing.T) {
	path := tempFile(t)
	kind := keep.Kind[herd]{Name: "herd"}
	db := open(t, path, nil)
	s := register(t, db, kind)
	played := saveHerd(t, s)
	require.NoError(t, db.Close())

	command(t, "redact", path, "g", "1", "-clear", "State.Beasts.0.Owner", "-clear", "State.Beasts.0.FedBy", "-clear", "State.Beasts.0.Name", "-yes")
	exported := command(t, "export", path)
	assert.False(t, strings.Contains(exported, "zebulon"), "the key has survived")
	assert.False(t, strings.Contains(exported, "xanthippe"), "the text has survived")
	assert.False(t, strings.Contains(exported, fmt.Sprint(herdOwner)), "the number has survived")
	s = register(t, open(t, path, nil), kind)
	for i, beasts := range played {
		then := must(s.At(t.Context(), "g", savepoint.AtSeq(uint64(i+1)))).Value.Beasts
		assert.Zero(t, then[0].Owner)
		assert.Empty(t, then[0].FedBy)
		assert.Empty(t, then[0].Name)
		assert.Equal(t, beasts[0].X, then[0].X)
		assert.Equal(t, beasts[1:], then[1:])
	}
	assert.Empty(t, must(s.Machines().Verify(t.Context(), "g")).Divergences)
}
