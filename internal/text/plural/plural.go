// Package plural makes the words of a message agree with a count.
package plural

import (
	"fmt"
	"strings"
)

type integer interface {
	~int | ~int32 | ~int64 | ~uint | ~uint16 | ~uint32 | ~uint64
}

// Count returns n, without thousands separators, followed by its [Noun].
func Count[N integer](n N, noun string) string {
	return fmt.Sprintf("%d %s", n, Noun(n, noun))
}

// Noun returns noun, in the plural unless n is 1. The plural adds "s", or turns a "y" after a
// consonant into "ies".
func Noun[N integer](n N, noun string) string {
	many := noun + "s"
	if stem, ok := strings.CutSuffix(noun, "y"); ok && strings.TrimRight(stem, "aeiou") == stem {
		many = stem + "ies"
	}
	return Pick(n, noun, many)
}

// Pick returns one if n is 1, and many otherwise. Use it for verbs and pronouns.
func Pick[N integer](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}
