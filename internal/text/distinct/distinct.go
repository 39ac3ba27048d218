// Package distinct builds lists of names without duplicates, in the order of their first appearance.
package distinct

import (
	"slices"
	"strings"
)

// Append appends name to names, unless it is already there.
func Append(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, strings.Clone(name))
}
