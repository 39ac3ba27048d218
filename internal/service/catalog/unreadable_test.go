package catalog

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/test/faulty"
)

var lobby = Filter{InPlay: true}

// withUnreadable returns a database with one readable machine in play, "good", and one unreadable
// machine, "bad", in the given phase. Its playSet has been built.
func withUnreadable(t *testing.T, c config, phase string) *fake {
	f := newFake(t, c)
	f.writeMany("over", 3, finishedGame)
	f.write("good", waiting("ann"))
	f.write("bad", &game{phase: phase, corrupt: true})
	f.list(lobby)
	return f
}

func TestUnreadable_OmittedOnlyIfFinished(t *testing.T) {
	for _, c := range []config{{}, {large: 2}, {shared: true}, {shared: true, large: 2}} {
		assert.Equal(t, []string{"good"}, withUnreadable(t, c, "over").list(lobby), "%+v", c)
		assert.Equal(t, []string{"bad", "good"}, withUnreadable(t, c, "waiting").list(lobby), "%+v", c)
	}
}

// The engine counts one waiting machine, and the set has one readable member that seems to wait.
func TestUnreadable_NotOffsetByPurgedMember(t *testing.T) {
	f := withUnreadable(t, config{shared: true}, "waiting")
	f.write("good", nil)
	assert.Equal(t, []string{"bad"}, f.list(Filter{InPlay: true, Prefix: "b"}))
}

// Another process finishes a machine just before the engine counts, at each of the counts in turn.
func TestUnreadable_NotOffsetByFinishedMember(t *testing.T) {
	for at, reached := 1, true; reached; at++ {
		f, calls := withUnreadable(t, config{shared: true}, "waiting"), 0
		f.onCounts = func() {
			calls++
			if calls == at {
				f.write("good", &game{phase: "over"})
			}
		}
		assert.Contains(t, f.list(lobby), "bad", "count %d", at)
		reached = calls >= at
	}
}

// Another process finishes a machine before each count, and reopens it afterwards.
func TestUnreadable_NotOffsetByReopenedMember(t *testing.T) {
	f := withUnreadable(t, config{shared: true}, "waiting")
	f.onCounts = func() { f.write("good", &game{phase: "over"}) }
	f.onCounted = func() { f.write("good", waiting("ann")) }
	assert.Contains(t, f.list(lobby), "bad")
}

// Moves in other machines do not make a list report an unreadable machine that is finished.
func TestUnreadable_OmittedWhileOthersPlay(t *testing.T) {
	f := withUnreadable(t, config{shared: true}, "over")
	f.onCounts = func() { f.write("good", waiting("ann")) }
	assert.Equal(t, []string{"good"}, f.list(lobby))
}

// The set learns that a member is unreadable after a list has obtained its proof.
func TestUnreadable_ProofOutlastsChangesToSet(t *testing.T) {
	f := withUnreadable(t, config{}, "over")
	var filter unreadableFilter
	assert.True(t, filter.finished(t.Context(), f.kind, "bad"))
	f.report(f.next("good", waiting("ann")), nil, faulty.ErrDisk)
	assert.False(t, filter.finished(t.Context(), f.kind, "good"))
}
