package settings

import "slices"

// Nearest returns the name most similar to s, for use as a suggestion, or "" if none is close.
func Nearest(s string, names []string) string {
	best, least := "", min(max(2, len(s)/3)+1, len(s))
	for _, name := range names {
		if d := distance(s, name); d < least {
			best, least = name, d
		}
	}
	return best
}

// distance returns the Levenshtein distance between a and b, in bytes.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before := row[0]
		row[0] = i + 1
		for j := range len(b) {
			here := before
			if a[i] != b[j] {
				here++
			}
			before = row[j+1]
			row[j+1] = slices.Min([]int{here, before + 1, row[j] + 1})
		}
	}
	return row[len(b)]
}
