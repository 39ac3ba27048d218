package catalog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/test/faulty"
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
		"a game finishes without a record, and is reopened after the census": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.writeOutsideFeed("member0000", &game{phase: "over"})
			f.onCounted = func() { f.write("member0000", waiting("bob")) }
		},
		"a game finishes without a record, and its ID is reused once its head has been read": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.writeOutsideFeed("member0000", &game{phase: "over"})
			f.onHead = func(id string) error {
				if id == "member0001" {
					f.write("member0000", nil)
					f.write("member0000", waiting("bob"))
					f.write("member0000", waiting("bob"))
				}
				return nil
			}
		},
		"a game is finished only during each count": func(f *fake) {
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.onCounts = func() { f.write("member0000", &game{phase: "over"}) }
			f.onCounted = func() { f.write("member0000", waiting("bob")) }
		},
		"a finished game is unreadable, and another one is busy": func(f *fake) {
			f.write("unreadable", &game{phase: "over", corrupt: true})
			f.writeOutsideFeed("wanted", waiting("ann"))
			f.onCounts = func() { f.write("member0000", waiting("bob")) }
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

// No three writes to a member hide a game that was written without a record, whenever they happen.
func TestPlaySet_MemberOffsetsNoGame(t *testing.T) {
	type write struct {
		name string
		do   func(f *fake)
	}
	writes := []write{
		{"play", func(f *fake) { f.write("member", waiting("bob")) }},
		{"finish", func(f *fake) { f.write("member", &game{phase: "over"}) }},
		{"delete", func(f *fake) { f.write("member", &game{phase: "waiting", deleted: true}) }},
		{"purge", func(f *fake) { f.write("member", nil) }},
		{"play without a record", func(f *fake) { f.writeOutsideFeed("member", waiting("bob")) }},
		{"finish without a record", func(f *fake) { f.writeOutsideFeed("member", &game{phase: "over"}) }},
	}
	moments := []string{"before the list", "before the count", "after the count", "while the members are read"}
	type step struct {
		write
		moment int
	}
	check := func(steps []step) {
		f := newFake(t, config{shared: true, untracked: true, large: 2})
		f.writeMany("over", 2, finishedGame)
		f.write("first", waiting("bob"))
		f.write("member", waiting("bob"))
		f.inPlay()
		f.writeOutsideFeed("wanted", waiting("ann"))
		var done []string
		reach := func(moment int) {
			for ; len(steps) > 0 && steps[0].moment == moment; steps = steps[1:] {
				steps[0].do(f)
				done = append(done, steps[0].name+" "+moments[moment])
			}
		}
		reach(0)
		f.onCounts = func() { reach(1) }
		f.onCounted = func() { reach(2) }
		f.onHead = func(id string) error {
			if id == "first" {
				reach(3)
			}
			return nil
		}
		ids := f.inPlay()
		require.Contains(t, ids, "wanted", "%q", done)
	}
	var extend func(steps []step, earliest int)
	extend = func(steps []step, earliest int) {
		if check(steps); len(steps) == 3 {
			return
		}
		for moment := earliest; moment < len(moments); moment++ {
			for _, w := range writes {
				extend(append(steps, step{w, moment}), moment)
			}
		}
	}
	extend(nil, 0)
}

// A list fails before it has resolved a gap, and the set is then stored. The next start must see
// that gap too.
func TestPlaySet_StoredWhileDoubted(t *testing.T) {
	f := newFake(t, config{shared: true, untracked: true, large: 2})
	f.writeMany("over", 3, finishedGame)
	f.writeMany("member", 5, *waiting("bob"))
	f.inPlay()
	f.writeOutsideFeed("wanted", waiting("ann"))
	f.onHead = func(string) error { return faulty.ErrDisk }
	_, _, err := f.kind.InPlayIDs(t.Context(), true)
	require.ErrorIs(t, err, faulty.ErrDisk)
	f.onHead = nil
	require.NoError(t, f.kind.savePlaySet(t.Context(), f.kind.play.set.Load(), false))
	f.restart()
	f.onCounts = atCensus(func() { f.write("member0000", &game{phase: "over"}) })
	assert.Equal(t, []string{"wanted"}, f.list(annsLobby))
}

// Moves spoil no census, however many there are.
func TestPlaySet_CostOfGapDuringMoves(t *testing.T) {
	const members = 50
	f := newFake(t, config{shared: true, untracked: true, large: 2})
	f.writeMany("over", 500, finishedGame)
	f.writeMany("member", members, *waiting("ann"))
	f.inPlay()
	f.writeOutsideFeed("over0000", &game{phase: "over"})
	f.writeOutsideFeed("member0001", waiting("bob"))
	f.writeOutsideFeed("member0001", waiting("ann"))
	move := func() {
		f.write("member0049", &game{phase: "playing"})
		f.write("member0049", waiting("ann"))
	}
	counts, heads := 0, 0
	f.onCounts = func() { counts++; move() }
	f.onCounted = func() { move(); f.writeOutsideFeed("member0002", waiting("bob")) }
	f.onHead = func(string) error { heads++; move(); return nil }
	f.inPlay()
	assert.Equal(t, 1, counts)
	assert.LessOrEqual(t, heads, members+1)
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
