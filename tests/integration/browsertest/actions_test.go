package browsertest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

func operator(*http.Request) (string, bool) { return "operator", true }

// preview chooses an action for the current move, and waits until the dialog shows its effect.
func (b *tab) preview(action, would string) {
	b.t.Helper()
	b.click("button", "Actions")
	b.click("dialog label", action)
	b.sees(".would", would)
}

// confirm performs the action in the open dialog, and closes the dialog.
func (b *tab) confirm(reason string) {
	b.t.Helper()
	b.fill("[name=reason]", reason)
	b.click("[name=confirm]", "")
	b.sees(".done", "")
	b.click("[name=close]", "")
	b.until(`!document.querySelector('dialog.action')`)
}

func TestPage_Actions(t *testing.T) {
	b, c := newTab(t), newClub(t)
	then := c.play("game", move(20)).Value
	c.play("game", move(30))
	backups := t.TempDir()
	address := c.page(inspect.Options{Actions: operator, BackupDirectory: backups})
	show := func() {
		b.open(address + gamePath("game") + "&at=20")
		b.isAt(20)
		b.sees("button", "Actions")
	}

	show()
	b.press("a") // the first one with the keyboard alone
	b.sees(".would", "snapshot")
	b.tabTo("[name=reason]", "")
	b.press(kb.Enter)
	b.sees("[name=reason]:user-invalid", "")
	b.press("<b>keep</b>" + kb.Enter)
	b.sees(".done", "")
	b.press(kb.Enter)
	b.sees("section.event", "<b>keep</b> (operator)")

	b.preview("Rebuild", "stays the same")
	b.confirm("new rules")
	b.sees("section.event", "rebuilt: new rules")

	show()
	b.preview("Mark", "move 20")
	b.confirm("odd")
	b.sees("section.event", "Marked: odd")

	b.preview("Fork", "game-at-20")
	b.confirm("what if")
	b.reads("h1", "game-at-20")
	b.sees(".because", "what if")
	assert.Equal(t, then, c.load("game-at-20").Value)

	show()
	b.preview("Take back", "moves 21 to 31")
	b.review("page-action")
	c.play("game", move(32))
	b.fill("[name=reason]", "slip"+kb.Enter)
	b.sees("dialog .problem", "nothing was changed")
	b.sees(".would", "moves 21 to 32")
	b.confirm("slip")
	b.isAt(33)
	b.sees(".because", "slip")
	assert.Equal(t, then, c.load("game").Value)

	b.click("nav a", "Overview")
	b.click("button", "Back up now")
	b.sees(".would", backups)
	b.confirm("moving")
	files, err := filepath.Glob(filepath.Join(backups, "*.backup"))
	require.NoError(t, err)
	require.Len(t, files, 1)
	db, err := savepoint.Open(files[0], &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	assert.EqualValues(t, 2, db.Stats().Machines)
}

// TestPage_OtherSite checks that a form on another site cannot perform an action, even if it sends
// valid JSON for one.
func TestPage_OtherSite(t *testing.T) {
	b, c := newTab(t), newClub(t)
	c.play("game", move(5))
	address := c.page(inspect.Options{Actions: operator})
	b.open(serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><form method=post enctype=text/plain action="%saction">
			<input name='{"action":"mark","kind":"liaptui","id":"game","at":1,"reason":"' value='"}'><button>Send</button></form>`, address)
	})))
	b.click("button", "Send")
	b.sees("body", "cross-site actions")
	assert.EqualValues(t, 5, c.load("game").Seq)
}

// TestPage_Example checks that the example's inspector shows what a player saw, and that a move
// reverted there is also reverted at the table.
func TestPage_Example(t *testing.T) {
	player, b, path := newTab(t), newTab(t), newPath(t)
	address, kill := start(t, "liaptui", "-db", path, "-http", "localhost:0", "-tables", "1", "-games", "1", "-pace", "0", "-turn", "1h")
	id := player.host(address, "Maple", "Play with three bots")
	_, before := next([]*tab{player})
	at := player.seq()
	player.move()
	_, after := next([]*tab{player}, before.Step)

	b.open(withToken(t, fmt.Sprint(address, "debug/savepoint/", gamePath(id), "&at=", at)))
	b.isAt(at)
	hand := `[...probe.find('.tree > .pairs > div', 'Hand').querySelectorAll('.list > :not(del)')].map(probe.text)`
	b.choose("Seen by", "As seen by Maple")
	assert.Equal(t, before.Pieces, value[[]string](b, hand))
	b.picture("page-player")
	b.choose("Seen by", "As seen by a spectator")
	b.until(hand + `.length === 0`)

	b.preview("Take back", "Rolls back")
	b.confirm("slip")
	_, again := next([]*tab{player}, after.Step)
	assert.Equal(t, before, again)
	b.isAt(player.seq())
	b.preview("Fork", "Creates the machine")
	b.confirm("what if")
	player.move()
	next([]*tab{player}, again.Step)
	kill()
	verify(t, path)
}
