package catalog

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/faulty"
)

// Filters that find Ann's games through the index of each scope, if the kind is large.
var (
	annsGames    = Filter{Label: "ann"}
	annsLobby    = Filter{Label: "ann", Phase: "waiting"}
	annsByScope  = map[string]Filter{"all": annsGames, "in play": annsLobby}
	finishedGame = game{phase: "over", label: "cy"}
)

func waiting(label string) *game { return &game{phase: "waiting", label: label} }

func TestIndex_CommitWinsOverRead(t *testing.T) {
	for scope, filter := range annsByScope {
		for _, start := range []string{"scan", "notes"} {
			t.Run(scope+"/"+start, func(t *testing.T) {
				f := newFake(t, config{large: 2, snapshotOnly: true})
				f.writeMany("over", 3, finishedGame)
				f.write("changed", waiting("bob"))
				f.write("purged", waiting("ann"))
				if start == "notes" {
					require.NoError(t, f.catalog.savePlay(t.Context(), false))
				}
				f.restart()
				f.onHead = func(string) error {
					f.onHead = nil
					f.write("changed", waiting("ann"))
					f.write("purged", nil)
					return nil
				}
				f.list(filter)
				assert.Equal(t, []string{"changed"}, f.list(filter))
				x := f.kind.all.ready()
				if scope == "in play" {
					x = f.kind.play.set.Load().index
				}
				query := filter.query()
				assert.Equal(t, []string{"changed"}, x.search.Find(&query, "", false, 9))
			})
		}
	}
}

func TestIndex_ScanResumes(t *testing.T) {
	for _, shared := range []bool{false, true} {
		f := newFake(t, config{shared: shared})
		f.writeMany("g", 10, finishedGame)
		f.onHead = func(id string) error {
			if id == "g0006" {
				return faulty.ErrDisk
			}
			return nil
		}
		require.ErrorIs(t, f.kind.List(t.Context(), annsGames, nil), faulty.ErrDisk)
		assert.Equal(t, 4, f.headsRead(func() { assert.Empty(t, f.list(annsGames)) }))
	}
}

// A List derives the labels of a machine that the old version then changes, and a second List sees
// the change before the first one has told the index its result.
func TestIndex_IgnoresLabelsOfEarlierState(t *testing.T) {
	for scope, filter := range annsByScope {
		t.Run(scope, func(t *testing.T) {
			f := newFake(t, config{shared: true, large: 2})
			f.writeMany("over", 3, finishedGame)
			f.write("g", &game{oldPhase: "begun", phase: "waiting", label: "bob"})
			f.onDerived = func(string) {
				f.onDerived = nil
				f.write("g", &game{oldPhase: "begun", phase: "waiting", label: "ann"})
				none := filter
				none.Prefix = "none"
				assert.Empty(t, f.list(none))
			}
			f.list(filter)
			assert.Equal(t, []string{"g"}, f.list(filter))
		})
	}
}

// Another process writes a machine, and a List reads that, before the catalog is told of this
// process's earlier write.
func TestIndex_IgnoresLateCommitIfOthersWrite(t *testing.T) {
	for scope, filter := range annsByScope {
		t.Run(scope, func(t *testing.T) {
			f := newFake(t, config{shared: true, large: 2})
			f.writeMany("over", 3, finishedGame)
			own := f.next("g", waiting("bob"))
			f.store(own)
			f.write("g", waiting("ann"))
			f.list(filter)
			f.report(own, nil, nil)
			assert.Equal(t, []string{"g"}, f.list(filter))
		})
	}
}

func TestIndex_ForgetsMachinesThatOthersPurge(t *testing.T) {
	f := newFake(t, config{shared: true})
	f.write("g", waiting("ann"))
	f.list(annsGames)
	f.write("g", nil)
	assert.Empty(t, f.list(annsGames))
	assert.Empty(t, f.list(annsGames))
	assert.Zero(t, f.kind.all.ready().search.Len())
}
