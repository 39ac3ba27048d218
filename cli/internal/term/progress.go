package term

import (
	"fmt"
	"io"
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

// A Progress tracks how far a command has come. The zero value counts bytes, with an unknown total.
type Progress struct {
	Noun    string // the unit; "" means bytes
	Done    atomic.Int64
	Total   atomic.Int64          // 0 if unknown
	Poll    func() (int64, int64) // if not nil, polled for Done and Total instead
	samples []sample              // earlier samples for the rate; used only by Line
}

// A sample is the work done after some elapsed time.
type sample struct {
	took time.Duration
	done int64
}

// Set records the work that is done, and its total.
func (p *Progress) Set(done, total int64) {
	p.Done.Store(done)
	p.Total.Store(total)
}

// SetInts is like Set, but takes ints, so that it can serve as the Progress callback of Migrate
// and RecoverAll.
func (p *Progress) SetInts(done, total int) { p.Set(int64(done), int64(total)) }

// text formats an amount of work with its unit, as in "12 machines" or "1.5 MiB".
func (p *Progress) text(n int64) string {
	if p.Noun == "" {
		return Size(n)
	}
	return Count(n, p.Noun)
}

// Show prints the progress to w until stop is called.
func (p *Progress) Show(w io.Writer) (stop func()) {
	bar := IsTerminal(w)
	every := lineEvery
	form := "%s\n"
	end := ""
	if bar {
		every, form, end = drawEvery, fmt.Sprintf("\r%%-%ds", Width-1), fmt.Sprintf("\r%*s\r", Width-1, "")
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
					fmt.Fprint(w, end)
				}
				return
			case <-tick.C:
			}
			fmt.Fprintf(w, form, p.Line(time.Since(began), bar))
		}
	})
	return sync.OnceFunc(func() {
		close(ended)
		printing.Wait()
	})
}

// Line formats the progress after the given elapsed time. A bar is truncated to fit on a terminal
// line, with room for the cursor.
func (p *Progress) Line(took time.Duration, bar bool) string {
	done, total := p.Done.Load(), p.Total.Load()
	if p.Poll != nil {
		done, total = p.Poll()
	}
	if done == 0 {
		return fmt.Sprintf("%v", took.Round(time.Second))
	}
	if p.Poll != nil && total <= 0 { // the command read before it wrote, so a rate would be meaningless
		return fmt.Sprintf("%s, %v", p.text(done), took.Round(time.Second))
	}
	rate := p.rate(sample{took, done})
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
	return Shorten("["+strings.Repeat("=", full)+strings.Repeat(" ", barWidth-full)+"] "+text, Width-1)
}

// rate returns the recent amount of work per second.
func (p *Progress) rate(now sample) float64 {
	if len(p.samples) == 0 {
		p.samples = append(p.samples, sample{})
	}
	p.samples = append(p.samples, now)
	for now.took-p.samples[1].took >= rateOver {
		p.samples = p.samples[1:]
	}
	from := p.samples[0]
	return float64(max(now.done-from.done, 0)) / max((now.took-from.took).Seconds(), 0.001)
}
