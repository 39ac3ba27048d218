package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/bench/extended/report"
)

// figures are the numbers in the output of commands. A benchmark result has the key "name; unit",
// and a table cell has the key "title; row; column". The title is the last heading or command
// before the table, and the row is named by its cells before the first number.
type figures map[string][]float64

var (
	leadingNumber = regexp.MustCompile(`^(\d[\d,]*\.?\d*)(k?)( |$)`)
	processors    = regexp.MustCompile(`-\d+$`)
	placeholder   = regexp.MustCompile(`\{([^{}]+?)(?: :(\S+))?\}`)
)

func figuresIn(printed string) figures {
	f := figures{}
	var title string
	var head []string
	for line := range strings.SplitSeq(printed, "\n") {
		cells := strings.Split(strings.ReplaceAll(strings.Trim(line, "|"), "\t", "|"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		switch words := strings.Fields(line); {
		case strings.HasPrefix(line, "$ "), strings.HasPrefix(line, "### "):
			title, head = line, nil
		case strings.HasPrefix(line, "Benchmark"):
			for i := 2; i+1 < len(words); i += 2 {
				f.add(processors.ReplaceAllString(words[0], "")+"; "+words[i+1], words[i])
			}
		case len(cells) < 2:
			head = nil
		case head == nil:
			head = cells
		default:
			first := slices.IndexFunc(cells, leadingNumber.MatchString)
			for i := first; first > 0 && i < min(len(cells), len(head)); i++ {
				f.add(title+"; "+strings.Join(cells[:first], " ")+"; "+head[i], cells[i])
			}
		}
	}
	return f
}

func (f figures) add(key, cell string) {
	if m := leadingNumber.FindStringSubmatch(cell); m != nil {
		v, _ := strconv.ParseFloat(strings.ReplaceAll(m[1], ",", ""), 64)
		if m[2] == "k" {
			v *= 1000
		}
		f[key] = append(f[key], v)
	}
}

// fill replaces each {pattern} or {pattern :divisor} with the median of the figure whose key ends
// with the pattern. Exactly one figure must match.
func (f figures) fill(text string) (filled string, err error) {
	filled = placeholder.ReplaceAllStringFunc(text, func(place string) string {
		m := placeholder.FindStringSubmatch(place)
		pattern := regexp.MustCompile(m[1] + "$")
		var keys []string
		for key := range f {
			if pattern.MatchString(key) {
				keys = append(keys, key)
			}
		}
		if len(keys) != 1 {
			err = errors.Join(err, fmt.Errorf("%s matches %d figures, not one: %q", place, len(keys), keys))
			return place
		}
		values := slices.Sorted(slices.Values(f[keys[0]]))
		median := (values[len(values)/2] + values[(len(values)-1)/2]) / 2
		if m[2] != "" {
			divisor, bad := strconv.ParseFloat(m[2], 64)
			median, err = median/divisor, errors.Join(err, bad)
		}
		return report.Number(median)
	})
	return filled, err
}
