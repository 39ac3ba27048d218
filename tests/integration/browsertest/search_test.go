package browsertest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/inspect"
)

// TestPage_Search finds a game by a field, and then finds who took the last pile of its round 3.
func TestPage_Search(t *testing.T) {
	b, c := newTab(t), newClub(t)
	s := c.play("long", func(s *savepoint.State[game.Game]) bool { return s.Value.Round == 3 && s.Value.Phase == game.Scoring })
	c.play("long", move(s.Seq+10))
	c.play("short", move(10))
	b.open(c.page(inspect.Options{}) + "machines")
	b.sees(".foot", "2 machines")
	b.fill("[name=where]", "Round>2"+kb.Enter)
	b.reads(".machines .id", "long")
	b.click("a", "long")
	b.isAt(s.Seq + 10)

	b.choose("Event", "round_scored")
	b.reads(".records .row .event", "round_scored", "round_scored", "round_scored")
	b.click(".records .row:nth-child(3)", "")
	b.sees(".changes li", "Round: 3 → 4")
	b.choose("Event", "All events")

	b.fill("[name=where]", "Rund=3"+kb.Enter)
	b.sees(".found", "No state has a field")
	b.fill("[name=where]", "Round=3 Piles"+kb.Enter)
	b.reads(".found [role=status]", fmt.Sprint(s.Value.Turn+1, " moves")) // each turn, and the move that cleared the piles of round 2
	b.click("button", "Last")
	b.isAt(s.Seq)
	b.sees(".changes li", ".Piles ("+s.Value.Players[s.Value.Leader].Name+")")
	b.review("page-search")
}

// TestPage_Days navigates from the plot of days to one day's records, downloads some of them, and
// opens one.
func TestPage_Days(t *testing.T) {
	const day = 24 * time.Hour
	b, c := newTab(t), newClub(t)
	first := time.Now().Truncate(day).Add(-10*day + time.Hour)
	for i, moves := range []uint64{30, 55, 80, 45, 120, 40, 70} {
		c.ago.Store(int64(time.Since(first.Add(time.Duration(i) * day))))
		c.play(fmt.Sprint("day-", i), move(moves))
	}
	b.open(c.page(inspect.Options{}) + "days")
	b.sees("main", "7 machines")
	b.reads(".figure:first-child .value", "440")
	b.sees(".counts tr", "joined 28")
	b.review("page-days")

	b.tabTo("[role=slider]", "Records")
	b.press(kb.ArrowLeft)
	b.reads(".figure:first-child .value", "40")
	b.press(kb.Enter)
	b.sees(".foot", "40 records")
	b.review("page-records")
	b.choose("Event", "joined")
	b.reads(".log .id small", "4", "3", "2", "1")

	type record struct{ ID, Event string }
	var saved struct{ Records []record }
	require.NoError(t, json.Unmarshal(b.download(), &saved))
	joined := record{"day-5", "joined"}
	assert.Equal(t, []record{joined, joined, joined, joined}, saved.Records)

	b.click(".log a", "day-5")
	b.isAt(4)
}

// download returns the file that the Download link saves.
func (b *tab) download() (data []byte) {
	b.t.Helper()
	dir := b.t.TempDir()
	_, err := chromedp.CallBrowser(b.ctx, browser.SetDownloadBehavior, browser.SetDownloadBehaviorParams{
		Behavior: "allow", BrowserContextID: chromedp.FromContext(b.ctx).BrowserContextID, DownloadPath: dir,
	})
	require.NoError(b.t, err)
	b.click("a", "Download")
	b.repeat("to find the file", func() bool {
		if files, _ := filepath.Glob(filepath.Join(dir, "*.json")); len(files) > 0 { // The file has a different name until it is complete.
			data, _ = os.ReadFile(files[0])
		}
		return len(data) > 0
	})
	return data
}
