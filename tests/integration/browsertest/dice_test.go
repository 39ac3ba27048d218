//go:build unix

package browsertest

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// These tests play examples/websocket.

var buildDice = sync.OnceValues(func() ([]byte, error) {
	if out, err := build(); err != nil { // launch could not build in a different directory.
		return out, err
	}
	return exec.Command("sh", "../../../examples/websocket/testdata/releases.sh", programs).CombinedOutput()
})

// tapSockets records the page's traffic in wire. A socket withholds from the page the messages
// that contain a field listed in its property lose. wire.expire ends the wait for a heartbeat.
const tapSockets = `
window.wire = { sent: [], got: [], lost: [] };
window.WebSocket = class extends WebSocket {
	lose = [];
	constructor(url) {
		super(url);
		wire.socket = this;
		this.addEventListener('message', e => {
			const m = JSON.parse(e.data), lost = this.lose.some(field => field in m);
			(lost ? wire.lost : wire.got).push(m);
			if (lost) e.stopImmediatePropagation();
		});
	}
	send(data) { wire.sent.push(JSON.parse(data)); super.send(data); }
};
window.setTimeout = (real => (f, ms) => { if (ms === 15000) wire.expire = f; return real(f, ms); })(setTimeout);`

// startDice starts a server, and a game in which Ann is to move.
func startDice(t *testing.T, seconds string) (server *process, ann, bob *tab) {
	ann, bob = newTab(t), newTab(t)
	out, err := buildDice()
	require.NoError(t, err, "%s", out)
	address := lastingAddress(t)
	t.Setenv("ADDR", address)
	t.Chdir(t.TempDir())
	server = launch(t, "dice-v1")
	ann.repeat("reaching the server", func() bool {
		resp, err := http.Get("http://" + address)
		return err == nil && resp.Body.Close() == nil
	})
	for _, b := range []*tab{ann, bob} {
		b.do(command(page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: tapSockets}))
	}
	ann.open(byName("http://" + address + "/?table=missing"))
	ann.sees("#problem", "game does not exist")
	ann.fill("[name=seconds]", seconds+"\r")
	ann.fill("#name", " \r")
	ann.sees("#problem", "a name of 1 to 20")
	ann.fill("#name", "Ann\r")
	ann.reads("#cups b", "Ann (you)")
	bob.open(value[string](ann, `probe.texts('#link')[0]`))
	bob.fill("#name", "<i>Bob\r")
	ann.reads("#cups b", "Ann (you)", "<i>Bob")
	ann.click("#start:enabled", "")
	return server, ann, bob
}

// raise makes the lowest possible bid.
func (b *tab) raise() {
	b.t.Helper()
	b.click("#faces button:enabled", "")
}

const allAnswered = `wire.sent.every(r => wire.got.some(m => m.Key === r.Key))`

func TestDice_Deploys(t *testing.T) {
	server, ann, bob := startDice(t, "3600")
	deploy := func(release string) {
		old := server
		server = launch(t, release)
		require.NoError(t, old.wait())
	}
	events := []func(){
		func() {
			server.kill()
			bob.sees("#offline", "Reconnecting")
			bob.raise()
			server = launch(t, "dice-v1")
		},
		func() { deploy("dice-v1"); bob.raise() },
		func() { deploy("dice-v2"); bob.raise() },
		func() {
			out, err := exec.Command(filepath.Join(programs, "dice-v1"), "rollback", "dice.db", "-yes").CombinedOutput()
			require.NoError(t, err, "%s", out)
			bob.raise()
			bob.until(allAnswered)
			deploy("dice-v1")
		},
	}
	for _, event := range events {
		// Ann's move is stored, but she gets the reply only from the next server.
		ann.sees("#faces button:enabled", "")
		ann.until(`wire.socket.lose = ['Key']`)
		ann.raise()
		bob.reads("#status", "Your turn")
		event()
		for _, b := range []*tab{ann, bob} {
			b.until(allAnswered)
			b.reads("#problem, #offline")
		}
	}
	ann.click("#call:enabled", "")
	bob.sees("#result", "lost a die")
	ann.sees("#result", "lost a die")
	first, second := ann, bob
	if value[bool](bob, `!!probe.find('#status', 'Your turn')`) {
		first, second = bob, ann
	}
	first.raise()
	second.sees("#call", "")
	second.review("dice-turn")

	var acknowledged, stored []string
	for _, b := range []*tab{ann, bob} {
		b.until(allAnswered)
		acknowledged = append(acknowledged, value[[]string](b, `wire.got.filter(m => m.Key && !m.Refused).map(m => m.Key)`)...)
		assert.True(t, value[bool](b, `wire.got.flatMap(m => m.View ?? []).every(v =>
			v.Cups.every((cup, seat) => cup.Dice.every(face => face > 0 === (v.Turn > 0 && seat === v.You))))`),
			"players get their own dice, and no others")
		assert.IsNonDecreasing(t, value[[]int](b, `wire.got.flatMap(m => m.View?.Turn ?? [])`))
	}
	server.kill()
	db, err := savepoint.Open("dice.db", nil)
	require.NoError(t, err)
	defer db.Close()
	records, err := db.Query(t.Context(), savepoint.Query{Kind: "dice"})
	require.NoError(t, err)
	for _, r := range records.Records {
		if _, key, ok := strings.Cut(r.Key, "/"); ok && !strings.HasPrefix(r.Name, "_") {
			stored = append(stored, key)
		}
	}
	assert.ElementsMatch(t, acknowledged, stored)
	assert.Len(t, stored, 3+2*len(events)+2)
}

func TestDice_LateViews(t *testing.T) {
	_, ann, bob := startDice(t, "3600")
	ann.reads("#status", "Your turn")
	ann.until(`(window.old = wire.socket).lose = ['View']`)
	ann.raise()
	ann.until(allAnswered + ` && wire.lost.length`)
	assert.True(t, value[bool](ann, `document.getElementById('controls').disabled`), "the reply has overtaken its view")

	bob.raise()
	ann.until(`wire.expire() ?? true`) // The page gives up on the connection.
	ann.sees("#bid", "Bob bids")
	assert.Equal(t, "Your turn", value[string](ann, `(old.lose = [],
		old.dispatchEvent(new MessageEvent('message', { data: JSON.stringify(wire.lost[0]) })),
		probe.texts('#status')[0])`), "a view from the old connection is ignored")

	ann.open(value[string](ann, `location.href`)) // A reload keeps the seat, and reuses no key.
	ann.raise()
	bob.sees("#bid", "Ann bids")
	bob.until(`/^3\d\d\d s$/.test(probe.texts('#clock')[0])`)
}

func TestDice_Lobby(t *testing.T) {
	_, ann, bob := startDice(t, "3600")
	bob.sees("#status", "Ann is thinking")
	bob.click("#back", "")
	bob.reads("#tables b", "Ann, <i>Bob")
	bob.until(`document.querySelector('#tables a').focus() ?? true`)

	ann.click("#back", "")
	ann.sees("#tables", "Return")
	ann.click("#new button", "")
	ann.fill("#name", "Ann\r")
	bob.reads("#tables b", "Ann, <i>Bob", "Ann")
	assert.Equal(t, "return", value[string](bob, `document.activeElement.className`), "an update keeps the focus")
	bob.review("dice-lobby")
	bob.click("#tables a", "Join")
	bob.reads("#cups b", "Ann")
}

func TestDice_AfterTheGame(t *testing.T) {
	_, ann, bob := startDice(t, "1")
	ann.reads("#result", "Time ran out. Ann lost a die.")
	ann.reads("#status", "<i>Bob wins!")
	ann.reads("#leaders b, #leaders span", "<i>Bob", "1 win")
	bob.reads("#leaders b", "<i>Bob (you)")
	finished := value[string](ann, `location.href`)

	bob.click("#rematch", "Rematch")
	bob.reads("#cups b", "<i>Bob (you)")

	ann.click("#replay", "")
	ann.reads("#step", "1 of 9")
	for range 4 {
		ann.click("#later", "")
	}
	ann.click("#earlier", "")
	ann.reads("#step, #status", "4 of 9", "Your turn")
	ann.reads("#controls, #clock")
	ann.until(`(window.views = wire.got.filter(m => m.View).length, wire.expire(), true)`)
	ann.until(`wire.got.filter(m => m.View).length > views`)
	ann.reads("#status", "Your turn") // A reconnect does not end the replay.
	ann.review("dice-replay")
	ann.click("#leave", "")
	ann.reads("#status", "<i>Bob wins!")

	ann.reads("#challenge", "At the rematch: <i>Bob")
	ann.review("dice-over")
	ann.click("#rematch", "Join the rematch")
	ann.reads("#cups b", "<i>Bob", "Ann (you)")
	bob.click("#back", "")
	bob.reads("#tables span, #finished span", "Return", "Result")
	bob.reads("#leaders b", "<i>Bob (you)")
	bob.review("dice-results")

	// A server without the features lacks their routes.
	ann.do(command(page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: `
		window.missed = 0;
		window.fetch = (real => (path, options) => /rematch|replay|leaderboard/.test(path) ?
			real('/missing').finally(() => missed++) : real(path, options))(fetch);`}))
	ann.open(finished)
	ann.until(`missed === 3`)
	ann.reads("#rematch, #replay, #leaderboard, #problem")
	ann.click("#new button", "")
	ann.reads("#status", "Waiting for players")
	ann.review("dice-open")
}

func TestDice_InspectorNamesPlayers(t *testing.T) {
	private := lastingAddress(t)
	t.Setenv("PRIVATE_ADDR", private)
	server, ann, _ := startDice(t, "60")
	ann.reads("#status", "Your turn")
	ann.open(withToken(t, server.address()+"machine?kind=dice&at=2&id="+ann.query("table"))) // Bob joins later.
	ann.reads(".row .actor", "Ann", "Ann", "<i>Bob", "Ann")
	ann.reads(".event h2 small", "Ann")
	ann.review("dice-inspector")
}
