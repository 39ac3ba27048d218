package catalog

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// migratedFake returns a fake with two pages of machines that the old version has stored as
// finished. The migration reopens the first one, "a".
func migratedFake(t *testing.T) *fake {
	f := newFake(t, config{large: 2, snapshotOnly: true})
	f.write("a", &game{oldPhase: "over", phase: "waiting"})
	f.writeMany("over", listPage, game{oldPhase: "over", phase: "over"})
	return f
}

func (f *fake) surveyPage() (done bool) {
	done, err := f.kind.surveyPage(f.t.Context(), 1, nil)
	require.NoError(f.t, err)
	return done
}

// Timers that start between the two steps would otherwise miss the machine.
func TestSurvey_AddsMachineBeforeReportingIt(t *testing.T) {
	f := migratedFake(t)
	require.Empty(t, f.inPlay())
	var reopened []string
	f.onReopened = func(id string) {
		reopened = append(reopened, id)
		assert.Contains(t, f.inPlay(), id)
	}
	assert.Equal(t, []string{"a"}, f.list(Filter{InPlay: true}))
	assert.Equal(t, []string{"a"}, reopened)
}

func TestSurvey_StartsOverForNewSet(t *testing.T) {
	f := migratedFake(t)
	require.Empty(t, f.inPlay())
	require.False(t, f.surveyPage())
	f.kind.play.set.Store(nil)
	require.Empty(t, f.inPlay())
	assert.False(t, f.surveyPage())
	assert.Equal(t, []string{"a"}, f.inPlay(), "the first page is surveyed again")
	assert.True(t, f.surveyPage())
	assert.False(t, f.kind.play.set.Load().isPartial())
}

// The last page finds a set that is still being loaded, and has missed the earlier pages.
func TestSurvey_LeavesLateSetPartial(t *testing.T) {
	f := migratedFake(t)
	require.False(t, f.surveyPage())
	s := f.kind.newPlaySet()
	f.onDerived = func(string) { s.setPartial(true) }
	require.True(t, f.surveyPage())
	assert.True(t, s.isPartial())
}

func TestSurvey_ListFollowsReplacedSet(t *testing.T) {
	f := migratedFake(t)
	require.Empty(t, f.inPlay())
	f.onHead = func(string) error {
		f.onHead = nil
		f.kind.play.set.Store(nil)
		f.write("new", waiting("ann")) // The replaced set does not get this.
		return nil
	}
	assert.Equal(t, []string{"a", "new"}, f.list(Filter{InPlay: true}))
}
