package browsertest

import (
	"bytes"
	"os"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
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
