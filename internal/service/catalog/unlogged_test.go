package catalog

import (
	"fmt"
	"strings"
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
		"a game finishes without a record, and gets one while the members are read": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.writeOutsideFeed("member0000", &game{phase: "over"})
			f.onHead = func(id string) error {
				if id == "member0001" {
					f.write("member0000", &game{phase: "over"})
				}
				return nil
			}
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

// Nor do such gaps cost a scan if games start and finish during the list.
func TestPlaySet_CostOfGapWhileBusy(t *testing.T) {
	start := func(f *fake) func() { return numbered("new", func(id string) { f.write(id, waiting("bob")) }) }
	// These games are on the second page of members, which is read after member0020.
	finish := func(f *fake) func() {
		return numbered("next", func(id string) { f.write(id, &game{phase: "over"}) })
	}
	for name, turnover := range map[string]func(*fake) func(){"start": start, "finish": finish} {
		for _, when := range []string{"during a few counts", "while the members are read"} {
			t.Run(name+" "+when, func(t *testing.T) {
				f := newFake(t, config{shared: true, untracked: true, large: 2})
				f.writeMany("over", 3, finishedGame)
				f.writeMany("member", listPage, *waiting("ann"))
				f.writeMany("next", 10, *waiting("ann"))
				f.inPlay()
				f.writeOutsideFeed("over0000", &game{phase: "over"})
				play, counts, scanned := turnover(f), 0, 0
				f.onCounts = func() {
					if counts++; counts <= 3 && when == "during a few counts" {
						play()
					}
				}
				f.onHead = func(id string) error {
					if id == "member0020" && when == "while the members are read" {
						play()
					}
					if strings.HasPrefix(id, "over") {
						scanned++
					}
					return nil
				}
				f.inPlay()
				assert.Zero(t, scanned)
			})
		}
	}
}
