//go:build unix

package browsertest

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

// timeSteps makes the page measure each step, from the key press until the frame with the new
// state has been rendered. window.took is a promise for the milliseconds.
const timeSteps = `addEventListener('keydown', e => {
	window.took = new Promise(resolve => {
		const observer = new MutationObserver(() => {
			observer.disconnect();
			requestAnimationFrame(() => setTimeout(() => resolve(performance.now() - e.timeStamp)));
		});
		observer.observe(document.querySelector('.tree'), { childList: true });
	});
}, true) ?? true`

// cpuTimes returns the CPU milliseconds used so far by this process, which runs the server, and by
// the process that renders the tab.
func (b *tab) cpuTimes() (server, browser float64) {
	var usage syscall.Rusage
	require.NoError(b.t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	b.do(command(performance.Enable, performance.EnableParams{}))
	result, err := chromedp.Call(b.ctx, performance.GetMetrics, cdp.Empty{})
	require.NoError(b.t, err)
	for _, m := range result.Metrics {
		if m.Name == "ProcessTime" {
			browser = 1000 * m.Value
		}
	}
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e6, browser
}

// BenchmarkStep steps through a game with the arrow keys. The times include the server. A "held"
// key is pressed again as soon as the page is drawn, and a "tapped" one five times a second.
func BenchmarkStep(b *testing.B) {
	const moves = 300
	for _, game := range []struct {
		name  string
		serve func(testing.TB, int) string
	}{{"board", serveGo}, {"units", serveWorld}} {
		address := game.serve(b, moves)
		for _, how := range []struct {
			name, key string
			from      int
			pause     time.Duration
		}{
			{"forward/tapped", kb.ArrowRight, 2, 200 * time.Millisecond},
			{"forward/held", kb.ArrowRight, 2, 0},
			{"back/tapped", kb.ArrowLeft, moves, 200 * time.Millisecond},
			{"back/held", kb.ArrowLeft, moves, 0},
		} {
			b.Run(game.name+"/"+how.name, func(b *testing.B) {
				tab := newTab(b)
				start := func() {
					tab.open(fmt.Sprint(address, "&at=", how.from))
					tab.isAt(uint64(how.from))
					tab.until(timeSteps)
				}
				start()
				var times []float64
				serverBefore, browserBefore := tab.cpuTimes()
				for b.Loop() {
					if len(times) > 0 && len(times)%(moves-2) == 0 {
						start()
					}
					time.Sleep(how.pause)
					tab.press(how.key)
					times = append(times, value[float64](tab, `window.took`))
				}
				server, browser := tab.cpuTimes()
				slices.Sort(times)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(times[len(times)/2], "median-ms")
				b.ReportMetric(times[len(times)*95/100], "p95-ms")
				b.ReportMetric(times[len(times)-1], "max-ms")
				b.ReportMetric((server-serverBefore)/float64(b.N), "server-cpu-ms/op")
				b.ReportMetric((browser-browserBefore)/float64(b.N), "browser-cpu-ms/op")
			})
		}
	}
}
