package report

import (
	"encoding/xml"
	"fmt"
	"math"
	"strings"
)

// Line is one line of a plot of latencies.
type Line struct {
	Name    string
	Ours    bool
	Latency func(quantile float64) float64 // in milliseconds, for a quantile from 0 to 1
}

// Curves returns an SVG of latencies by quantile. Both scales are logarithmic: each step to the
// right covers the slowest tenth of the appends in the previous step. count is the total number of
// appends.
func Curves(title string, count int64, lines []Line) string {
	const left, right, top, width, height = 60, 190, 56, 860, 340
	nines := max(1, math.Log10(float64(max(count, 10))))
	low, high := math.Inf(1), 0.0
	for _, l := range lines {
		low, high = min(low, l.Latency(0.5)), max(high, l.Latency(1))
	}
	floor, ceiling := math.Floor(math.Log10(max(low, 0.001))), math.Ceil(math.Log10(max(high, 0.01)))
	x := func(nine float64) float64 { return left + nine/nines*(width-left-right) }
	y := func(ms float64) float64 {
		return top + (ceiling-math.Log10(max(ms, 0.001)))/(ceiling-floor)*(height-top-40)
	}
	var s strings.Builder
	fmt.Fprintf(&s, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="12">`+"\n", width, height)
	fmt.Fprintf(&s, `<rect width="%d" height="%d" fill="#ffffff"/>`+"\n", width, height)
	fmt.Fprintf(&s, `<text x="12" y="22" font-size="15" font-weight="bold">%s</text>`+"\n", escape(title))
	s.WriteString(`<text x="12" y="40" fill="#555555">latency in ms by percentile, both scales logarithmic</text>` + "\n")
	for e := floor; e <= ceiling; e++ {
		at := y(math.Pow(10, e))
		fmt.Fprintf(&s, `<path d="M%d %.1fH%d" stroke="#dddddd"/><text x="%d" y="%.1f" text-anchor="end">%g</text>`+"\n", left, at, width-right, left-6, at+4, math.Pow(10, e))
	}
	for nine := 0; float64(nine) <= nines; nine++ {
		name := []string{"0", "90", "99"}[min(nine, 2)]
		if nine > 2 {
			name += "." + strings.Repeat("9", nine-2)
		}
		fmt.Fprintf(&s, `<text x="%.1f" y="%d" text-anchor="middle">%s</text>`+"\n", x(float64(nine)), height-20, name)
	}
	colours, ours := []string{"#9aa7b5", "#c98b3a", "#6b9e6b", "#a06bb0"}, []string{"#1f77b4", "#0b3d66"}
	for i, l := range lines {
		colour := colours[i%len(colours)]
		if l.Ours {
			colour = ours[i%len(ours)]
		}
		var path strings.Builder
		for n := 0.0; n < nines; n += 0.05 {
			fmt.Fprintf(&path, " %.1f,%.1f", x(n), y(l.Latency(1-math.Pow(10, -n))))
		}
		fmt.Fprintf(&path, " %.1f,%.1f", x(nines), y(l.Latency(1)))
		fmt.Fprintf(&s, `<polyline points="%s" fill="none" stroke="%s" stroke-width="2"/>`+"\n", path.String()[1:], colour)
		fmt.Fprintf(&s, `<path d="M%d %dh20" stroke="%s" stroke-width="2"/><text x="%d" y="%d">%s</text>`+"\n", width-right+20, top+20*i, colour, width-right+46, top+4+20*i, escape(l.Name))
	}
	s.WriteString("</svg>\n")
	return s.String()
}

func escape(text string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(text))
	return b.String()
}
