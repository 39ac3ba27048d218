package cli

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// How often progress is printed: as a bar on a terminal, otherwise as a line.
const (
	drawEvery = 100 * time.Millisecond
	lineEvery = 10 * time.Second
	barWidth  = 20
	rateOver  = 10 * time.Second // the window for the rate, because the stages of a command differ in speed
)

// progress tracks how far a command has come. The zero value counts bytes, with an unknown total.
type progress struct {
	noun  string // the unit; "" means bytes
	done  atomic.Int64
	total atomic.Int64          // 0 if unknown
	look  func() (int64, int64) // if not nil, polled for done and total instead
	marks []mark                // earlier samples for the rate; used only by line
}

// A mark is a sample of the work done after some elapsed time.
type mark struct {
	took time.Duration
	done int64
}

func (p *progress) set(done, total int64) {
	p.done.Store(done)
	p.total.Store(total)
}

// machines is like set, but takes ints, so that it can serve as the Progress callback of Migrate
// and RecoverAll.
func (p *progress) machines(done, total int) { p.set(int64(done), int64(total)) }

// text formats an amount of work with its unit, as in "12 machines" or "1.5 MiB".
func (p *progress) text(n int64) string {
	if p.noun == "" {
		return size(n)
	}
	return count(n, p.noun)
}

// show prints the progress to stderr until stop is called.
func (p *progress) show(c *call) (stop func()) {
	bar := isTerminal(c.stderr)
	every, form, end := lineEvery, "%s\n", ""
	if bar {
		every, form, end = drawEvery, fmt.Sprintf("\r%%-%ds", lineWidth-1), fmt.Sprintf("\r%*s\r", lineWidth-1, "")
	}
	ended, began := make(chan struct{}), time.Now()
	var printing sync.WaitGroup
	printing.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for drawn := false; ; drawn = true {
			select {
			case <-ended:
				if drawn {
					fmt.Fprint(c.stderr, end)
				}
				return
			case <-tick.C:
			}
			fmt.Fprintf(c.stderr, form, p.line(time.Since(began), bar))
		}
	})
	return sync.OnceFunc(func() {
		close(ended)
		printing.Wait()
	})
}

// line formats the progress after the given elapsed time. A bar is truncated to fit on a terminal
// line, with room for the cursor.
func (p *progress) line(took time.Duration, bar bool) string {
	done, total := p.done.Load(), p.total.Load()
	if p.look != nil {
		done, total = p.look()
	}
	if done == 0 {
		return fmt.Sprintf("%v", took.Round(time.Second))
	}
	if p.look != nil && total <= 0 { // the command read before it wrote, so a rate would be meaningless
		return fmt.Sprintf("%s, %v", p.text(done), took.Round(time.Second))
	}
	rate := p.rate(mark{took, done})
	text := fmt.Sprintf("%s, %s per second", p.text(done), p.text(int64(rate)))
	if total <= 0 {
		return text
	}
	part := min(float64(done)/float64(total), 1)
	if rate > 0 {
		left := time.Duration(float64(max(total-done, 0)) / rate * float64(time.Second))
		text += fmt.Sprintf(", %v left", left.Round(time.Second))
	}
	if !bar {
		return fmt.Sprintf("%.0f %%: %s", part*100, text)
	}
	full := int(part * barWidth)
	return shorten("["+strings.Repeat("=", full)+strings.Repeat(" ", barWidth-full)+"] "+text, lineWidth-1)
}

// rate returns the recent amount of work per second.
func (p *progress) rate(now mark) float64 {
	if len(p.marks) == 0 {
		p.marks = append(p.marks, mark{})
	}
	p.marks = append(p.marks, now)
	for now.took-p.marks[1].took >= rateOver {
		p.marks = p.marks[1:]
	}
	from := p.marks[0]
	return float64(max(now.done-from.done, 0)) / max((now.took-from.took).Seconds(), 0.001)
}
