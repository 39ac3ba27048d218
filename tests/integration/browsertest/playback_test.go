package browsertest

import (
	_ "embed"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

//go:embed testdata/simulate.js
var simulate string

// The game of these tests takes three seconds to play back.
const (
	playbackMoves = 91
	playbackSpeed = 30
)

// openPlayback shows the first move of that game. As for a large game, the server returns one state
// at a time, each after the given delay.
func openPlayback(t *testing.T, delay time.Duration) *tab {
	b := newTab(t)
	type world struct{ Tick int }
	inspector := inspectGame(t, savepoint.Events[world]{"ticked": becomes[world]{}}, "g", func(m *savepoint.Machine[world]) {
		for i := range playbackMoves {
			require.NoError(t, m.Append(becomes[world]{world{i + 1}}))
		}
	})
	slow := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if q := r.URL.Query(); r.URL.Path == "/states" {
			time.Sleep(delay)
			q.Set("n", "1")
			r.URL.RawQuery = q.Encode()
		}
		inspector.ServeHTTP(w, r)
	}))
	b.open(slow + "machine?kind=game&id=g&at=1")
	b.isAt(1)
	b.choose("Speed", "30 / s")
	return b
}

// A frame is a move that the page has drawn, and the simulated time of that in milliseconds.
type frame struct {
	Move int
	At   float64
}

// playSimulated plays the game to its end on a simulated clock; see testdata/simulate.js.
func playSimulated(t *testing.T, latency string) []frame {
	b := openPlayback(t, 0)
	frames := value[[]frame](b, simulate+"window.played ??= simulatePlayback("+latency+", 20)")
	require.NotEmpty(t, frames)
	require.Equal(t, playbackMoves, frames[len(frames)-1].Move)
	b.sees("button.play[aria-label=Play]", "")
	return frames
}

// assertOnTime asserts that no move was drawn early, or more than tolerance milliseconds late.
func assertOnTime(t *testing.T, frames []frame, tolerance float64) {
	t.Helper()
	const period = 1000.0 / playbackSpeed
	for _, f := range frames {
		late := f.At - float64(f.Move-1)*period
		assert.True(t, late > -period && late < tolerance, "move %d is %.0f ms late", f.Move, late)
	}
}

func TestPlayback_ShowsEveryMoveIfTheServerKeepsUp(t *testing.T) {
	frames := playSimulated(t, "i => (i === 30 ? 150 : 5)") // One slow response is no reason to skip.
	require.Len(t, frames, playbackMoves-1)
	for i, f := range frames {
		require.Equal(t, i+2, f.Move)
	}
	assertOnTime(t, frames, 250)
	assertOnTime(t, frames[len(frames)-10:], 100)
}

func TestPlayback_KeepsItsSpeed(t *testing.T) {
	frames := playSimulated(t, "() => 200")
	assert.Greater(t, len(frames), 5)
	assertOnTime(t, frames, 1000)
}

// On the real clock, a busy host can only make the page skip more.
func TestPlayback_SkipsToTheLastMove(t *testing.T) {
	b := openPlayback(t, 400*time.Millisecond)
	b.until(`(window.drawn = 0, new MutationObserver(() => drawn++).observe(probe.all('.state h2')[0], { childList: true }), true)`)
	b.click("button", "Play")
	b.isAt(playbackMoves)
	b.sees("button.play[aria-label=Play]", "")
	b.isAt(playbackMoves)
	assert.Less(t, value[int](b, "drawn"), playbackMoves/2)
}
