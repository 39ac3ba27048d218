//go:build unix

package browsertest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTable_Handover(t *testing.T) {
	m := newMatch(t)
	m.playThroughHandovers("http://" + m.backend + "/").kill()
	m.checkFile()
}

// TestNginx_Handover uses the location block of the nginx configuration that the manual links to.
func TestNginx_Handover(t *testing.T) {
	config, err := os.ReadFile("../../../examples/websocket/deploy/nginx.conf")
	require.NoError(t, err)
	block := regexp.MustCompile(`(?s)(location / \{.*\})\s*\}`).FindSubmatch(config)
	require.NotNil(t, block)
	const example = "127.0.0.1:8080"
	require.Contains(t, string(block[1]), example)

	m := newMatch(t)
	p := startNginx(t, strings.ReplaceAll(string(block[1]), example, m.backend))
	server := m.playThroughHandovers(p.url)
	assert.Empty(t, regexp.MustCompile(`.*" 5\d\d .*`).FindAllString(p.accessLog(), -1))
	server.kill()
	m.checkFile()
}

// recordErrors collects every error that the table shows, however briefly. A reload would remove
// the list.
const recordErrors = `(window.errors = []) && ['notice', 'refusal'].map(id => {
	const e = document.getElementById(id);
	new MutationObserver(changes => {
		for (const c of changes) errors.push(...[...c.addedNodes].map(n => n.textContent));
	}).observe(e, { childList: true });
})`

// playThroughHandovers plays a game while the server is started three more times. Each replaced
// process must exit with status 0, and no page may show an error. It returns the last process.
func (m *match) playThroughHandovers(url string) *process {
	t := m.t
	server := launch(t, "liaptui", m.args...)
	address := server.address()
	m.sitDown(url)
	next(m.people)
	for _, b := range m.people {
		b.until(recordErrors)
	}
	deploy := func() (await func()) {
		old := server
		server = launch(t, "liaptui", m.args...)
		m.next = server
		return func() {
			require.Equal(t, address, server.address())
			require.NoError(t, old.wait())
		}
	}
	var awaitLast func()
	m.play(func(b *tab) { // while a player thinks
		before := b.sight()
		deploy()()
		require.Equal(t, before, b.sight())
		b.move()
	}, func(b *tab) { // while a move is in flight, and bots answer it
		await := deploy()
		b.move()
		await()
	}, func(b *tab) { // while everyone plays at full speed
		awaitLast = deploy()
		b.move()
	})
	awaitLast()
	for _, b := range m.people {
		assert.Empty(t, value[[]string](b, `errors`), m.names[b])
	}
	return server
}
