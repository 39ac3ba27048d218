package keep_test

import (
	"bytes"
	"math/rand/v2"
	"slices"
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
