package browsertest

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// TestPage_Unshown checks that each place that needs a state explains why it is unavailable, and
// leads to the nearest one.
func TestPage_Unshown(t *testing.T) {
	const why = "The stored data is intact, but the game's code fails when it rebuilds this state."
	b, path := newTab(t), newPath(t)
	s, _ := tallies(t, path, added{})
	for _, moves := range []int{4, 8} { // Moves 5 to 11 have to be replayed.
		count(t, s, "broken", moves)
		_, err := s.Snapshot(t.Context(), "broken", savepoint.Tag("kept"))
		require.NoError(t, err)
	}
	count(t, s, "compacted", 4)
	_, err := s.Compact(t.Context(), "compacted", savepoint.AtSeq(2))
	require.NoError(t, err)
	require.NoError(t, s.DB().Close())
	_, address := tallies(t, path, picky{})
	broken := address + "machine?kind=tally&id=broken"

	b.open(broken + "&at=6")
	b.reads(".tree .why", why)
	b.sees(".tree button", "Show move 4")
	b.until(`!document.querySelector('.errors').open`)
	b.review("page-unshown")
	b.click(".tree summary", "Details")
	b.sees(".errors p", "<b>no fifth</b>")
	b.review("page-unshown-details")
	b.click(".tree button", "Show move 4")
	b.hasSum(4)

	b.open(broken + "&at=12&from=6")
	b.reads(".event .why", "Cannot compare with move 6: "+why)
	b.click(".event button", "Compare with move 4")
	b.sees(".event h3", "Different from move 4")
	b.reads(".unshown")

	b.open(broken + "&at=11")
	b.reads(".tree .why", why)
	b.click("button", "Actions")
	b.click("dialog label", "Fork from here")
	b.reads("dialog .why", why)
	b.click("dialog button", "Show move 12")
	b.hasSum(12)

	b.open(broken + "&at=2001-01-01T00:00:00Z")
	b.reads(".why", "The game had not started at this point.")
	b.click("button", "Show move 1")
	b.hasSum(1)
	b.fill("input[aria-label=Move]", "99"+kb.Enter)
	b.sees(".absent", "There is no move 99")

	b.open(address + "machine?kind=tally&id=compacted&at=1")
	b.sees(".absent", "Move 1: The moves that lead to this state were compacted")
	b.sees(".absent", "Move 3 is the nearest")
	b.hasSum(3)
	b.review("page-compacted")
}

// TestPage_SnapshotInGap checks that the page can show a snapshot among corrupt records.
func TestPage_SnapshotInGap(t *testing.T) {
	const reason = "Qz7#vX1!kP"
	b, path := newTab(t), newPath(t)
	s, _ := tallies(t, path, added{})
	_, err := s.Append(t.Context(), "corrupt", added{"counting", 1}, savepoint.Because(reason))
	require.NoError(t, err)
	count(t, s, "corrupt", 5)
	_, err = s.Snapshot(t.Context(), "corrupt", savepoint.Tag("kept"))
	require.NoError(t, err)
	require.NoError(t, s.DB().Close())
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(file, []byte(reason), make([]byte, len(reason))), 0o600))
	_, address := tallies(t, path, added{})

	b.open(address + "machine?kind=tally&id=corrupt&at=1")
	b.reads(".tree .why", "Stored data that this state needs is corrupt or missing.")
	b.click(".tree button", "Show move 6")
	b.hasSum(6)
	b.review("page-gap")
}

// TestPage_PausedSearch checks that the page calls a state the nearest only after a complete search.
func TestPage_PausedSearch(t *testing.T) {
	b, path := newTab(t), newPath(t)
	s, _ := tallies(t, path, added{})
	count(t, s, "broken", 9)
	require.NoError(t, s.DB().Close())
	s, _ = tallies(t, path, picky{})
	h := inspect.Handler(s.DB(), inspect.Options{})
	paused := map[string]string{"": `{"seq": 1, "resume": 1}`, "1": `{"resume": 2}`}
	address := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answer, ok := paused[r.FormValue("resume")]; ok && r.URL.Path == "/nearest" {
			fmt.Fprint(w, answer)
		} else {
			h.ServeHTTP(w, r)
		}
	}))

	b.open(address + "machine?kind=tally&id=broken&at=7")
	b.reads(".tree .nearest button", "Show move 1", "Search further")
	b.sees(".tree .nearest", "There may be a nearer state.")
	b.review("page-paused")
	b.click(".tree button", "Search further")
	b.reads(".tree .nearest button", "Show move 4")
	b.sees(".tree .nearest", "the nearest that can be shown")
}

// TestPage_FutureMove checks that a move can be shown once it is made, although it was asked for
// too early.
func TestPage_FutureMove(t *testing.T) {
	b := newTab(t)
	s, address := tallies(t, newPath(t), added{})
	count(t, s, "live", 3)
	b.open(address + "machine?kind=tally&id=live&at=4")
	b.sees(".absent", "There is no move 4")
	count(t, s, "live", 1)
	b.sees(".of", "of 4")
	b.click("button", "Newest move")
	b.hasSum(4)
}
