package catalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A list has a game that was written without a record, whatever offsets that game in the counts.
func TestPlaySet_WriteWithoutRecord(t *testing.T) {
	for name, play := range map[string]func(f *fake){
		"games finish during the census": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.onCounts = numbered("member", func(id string) { f.write(id, &game{phase: "over"}) })
		},
		"games start during the census": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.onCounted = numbered("new", func(id string) { f.write(id, waiting("bob")) })
		},
		"a game finishes without a record": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.writeOutsideFeed("member0000", &game{phase: "over"})
		},
		"a member gets the label": func(f *fake) {
			f.write("wanted", waiting("bob"))
			f.inPlay()
			f.writeOutsideFeed("wanted", waiting("ann"))
		},
	} {
		for _, when := range []string{"at a start", "tracked", "untracked"} {
			t.Run(fmt.Sprint(name, "/", when), func(t *testing.T) {
				f := newFake(t, config{shared: true, untracked: when == "untracked", large: 2})
				f.writeMany("over", 3, finishedGame)
				f.writeMany("member", 20, *waiting("bob"))
				require.NoError(t, f.catalog.savePlay(t.Context(), false))
				if when == "at a start" {
					f.restart()
				}
				play(f)
				assert.Equal(t, []string{"wanted"}, f.list(annsLobby))
			})
		}
	}
}

// Another kind with SnapshotOnly leaves gaps in the feed all the time. They cost a list no scan, and
// no member's head either if the engine tracks changes.
func TestPlaySet_CostOfGap(t *testing.T) {
	const members = 50
	for untracked, want := range map[bool]int{false: 1, true: members} {
		f := newFake(t, config{shared: true, untracked: untracked, large: 2})
		f.writeMany("over", 500, finishedGame)
		f.writeMany("member", members, *waiting("ann"))
		f.inPlay()
		for range 3 {
			f.writeOutsideFeed("over0000", &game{phase: "over"})
			assert.Equal(t, want, f.headsRead(func() { f.inPlay() }))
			assert.Zero(t, f.headsRead(func() { f.inPlay() }))
		}
	}
}
