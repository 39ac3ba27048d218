package postgres_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// table collects the results of a benchmark, one per round in each cell, and prints their medians
// for the docs.
type table struct {
	title   string
	columns []string
	rows    []string
	cells   map[cell][]float64
	ratios  [][2]string // pairs of rows
}

type cell struct {
	row    string
	column int
}

func newTable(title string, columns ...string) *table {
	return &table{title: title, columns: columns, cells: map[cell][]float64{}}
}

func (t *table) add(row string, column int, figure float64) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	at := cell{row, column}
	t.cells[at] = append(t.cells[at], figure)
}

// clear discards a column, because the first run of a benchmark is only a warm-up.
func (t *table) clear(column int) {
	for _, row := range t.rows {
		delete(t.cells, cell{row, column})
	}
}

// ratio adds a row with the ratios of two others, round by round.
func (t *table) ratio(a, b string) { t.ratios = append(t.ratios, [2]string{a, b}) }

func (t *table) print() {
	if len(t.rows) == 0 {
		return
	}
	fmt.Printf("\n| %s | %s |\n|---|%s\n", t.title, strings.Join(t.columns, " | "), strings.Repeat("---:|", len(t.columns)))
	line := func(name string, text func(column int) string) {
		fmt.Printf("| %s |", name)
		for i := range t.columns {
			fmt.Printf(" %s |", text(i))
		}
		fmt.Println()
	}
	for _, row := range t.rows {
		line(row, func(i int) string { return figure(median(t.cells[cell{row, i}])) })
	}
	for _, r := range t.ratios {
		line(r[0]+" / "+r[1], func(i int) string {
			var all []float64
			for n, a := range t.cells[cell{r[0], i}] {
				all = append(all, a/t.cells[cell{r[1], i}][n])
			}
			if all == nil {
				return ""
			}
			return fmt.Sprintf("%.2f (%.2f to %.2f)", median(all), slices.Min(all), slices.Max(all))
		})
	}
}

func median(all []float64) float64 {
	if len(all) == 0 {
		return math.NaN()
	}
	all = slices.SortedFunc(slices.Values(all), cmp.Compare)
	return (all[len(all)/2] + all[(len(all)-1)/2]) / 2
}

// figure formats a number with up to three significant digits, or from 100 as an integer with
// thousands separators.
func figure(f float64) string {
	switch {
	case math.IsNaN(f):
		return ""
	case f < 100:
		return strconv.FormatFloat(f, 'g', 3, 64)
	}
	s := strconv.FormatFloat(f, 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}
