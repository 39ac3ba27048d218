package catalog

import (
	"math"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// The lobby of a small kind uses the index of all machines. A save and a List each drop that index
// once the kind has a playSet, unless another List has needed it.
func TestAllOwner_Release(t *testing.T) {
	for by, release := range map[string]func(*fake){
		"save": func(f *fake) { require.NoError(t, f.catalog.savePlay(t.Context(), false)) },
		"list": func(f *fake) { f.list(Filter{InPlay: true}) },
	} {
		for _, needed := range []bool{false, true} {
			f := newFake(t, config{large: 5})
			f.write("g", waiting("ann"))
			f.list(annsLobby)
			require.NotNil(t, f.kind.all.ready())
			if needed {
				f.list(annsGames)
			}
			f.writeMany("over", 5, finishedGame)
			release(f)
			assert.Equal(t, needed, f.kind.all.current.Load() != nil, by)

			f.write("a", &game{phase: "over", label: "ann"})
			assert.Equal(t, []string{"a", "g"}, f.list(annsGames), "a new index starts with the first machine")
		}
	}
}

func TestAllOwner_Release_DuringScan(t *testing.T) {
	f := newFake(t, config{})
	f.write("g", waiting("ann"))
	f.onHead = func(string) error {
		f.kind.all.release()
		assert.NotNil(t, f.kind.all.current.Load())
		f.onHead = nil
		return nil
	}
	assert.Equal(t, []string{"g"}, f.list(annsLobby))
	f.kind.all.release()
	assert.Nil(t, f.kind.all.current.Load())
}

// A List may share an update that was followed by a failed rebuild of the index.
func TestAllOwner_SharedUpdateIgnoresIncompleteIndex(t *testing.T) {
	f := newFake(t, config{shared: true})
	f.write("g", waiting("ann"))
	f.onHead = func(string) error { return faulty.ErrDisk }
	require.ErrorIs(t, f.kind.List(t.Context(), annsGames, nil), faulty.ErrDisk)
	f.onHead, f.kind.all.finished = nil, math.MaxUint64
	assert.Equal(t, []string{"g"}, f.list(annsGames))
}
