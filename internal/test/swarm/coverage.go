package swarm

import (
	"fmt"
	"slices"
	"strings"
)

// coverage counts the runs that passed, by the pairs of features that they exercised. A pair
// counts if both had an effect in the same run, though not necessarily on the same game. The pair
// of a feature with itself counts the feature.
type coverage struct {
	runs map[[2]string]int
}

func (c *coverage) add(used featureSet) {
	if c.runs == nil {
		c.runs = map[[2]string]int{}
	}
	for a := range used {
		for b := range used {
			c.runs[[2]string{a, b}]++
		}
	}
}

// available returns the features that a test can exercise.
func available(external bool) []feature {
	return slices.DeleteFunc(slices.Clone(features), func(f feature) bool {
		return !f.runsOn(external, false)
	})
}

func (c *coverage) missingFeatures(external bool) (names []string) {
	for _, f := range available(external) {
		if c.runs[[2]string{f.name, f.name}] == 0 {
			names = append(names, f.name)
		}
	}
	return names
}

// missingPairs returns the pairs that never met, and the number of pairs that can meet.
func (c *coverage) missingPairs(external bool) (pairs []string, possible int) {
	all := available(external)
	for i, a := range all {
		for _, b := range all[i+1:] {
			if (a.name == "memory" && !b.runsOn(external, true)) || (a.name == "shared" && b.scope == served) {
				continue
			}
			possible++
			if c.runs[[2]string{a.name, b.name}] == 0 {
				pairs = append(pairs, a.name+"+"+b.name)
			}
		}
	}
	return pairs, possible
}

func (c *coverage) report(external bool) string {
	var b strings.Builder
	b.WriteString("runs that passed, by the features that they exercised:")
	for i, f := range available(external) {
		if i%6 == 0 {
			b.WriteString("\n ")
		}
		fmt.Fprintf(&b, " %s %d", f.name, c.runs[[2]string{f.name, f.name}])
	}
	missing, possible := c.missingPairs(external)
	fmt.Fprintf(&b, "\n%d of %d pairs met", possible-len(missing), possible)
	if len(missing) > 0 {
		fmt.Fprintf(&b, "; the missing ones include %v", missing[:min(len(missing), 20)])
	}
	return b.String()
}
