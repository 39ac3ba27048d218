// Package long is the switch between the quick and the full runs of the tests: their sizes and their seeds.
//
// The environment variable SAVEPOINT_LONG sets it for every package: without it the tests have their
// quick sizes, with a number above 0 and up to 1 they have that fraction of their full sizes, and
// any other value fails the test that reads it. SAVEPOINT_SEED sets what the random tests draw, see Seeds.
package long

import (
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
)

// The names of the environment variables.
const (
	Variable     = "SAVEPOINT_LONG"
	SeedVariable = "SAVEPOINT_SEED"
)

// N returns how many rounds, operations or files the test t works on: quick without the switch, else the
// fraction of full that the switch asks for, rounded up and never less than quick. It ends the test when
// the switch has a value that it does not know, or when full is less than quick.
func N(t testing.TB, quick, full int) int {
	t.Helper()
	if full < quick {
		t.Fatalf("the full size %d is less than the quick size %d", full, quick)
	}
	f, err := fraction(os.Getenv(Variable))
	if err != nil {
		t.Fatal(err)
	}
	return max(quick, int(math.Ceil(f*float64(full))))
}

// Skip skips the test t, with why as the reason, unless the switch asks for a tenth or more. It ends the test
// when the switch has a value that it does not know. It is for tests that
// have no smaller size; a test that has one calls N.
func Skip(t testing.TB, why string) {
	t.Helper()
	f, err := fraction(os.Getenv(Variable))
	if err != nil {
		t.Fatal(err)
	}
	if f < 0.1 {
		t.Skipf("long only: %s (%s is below 0.1)", why, Variable)
	}
}

// fraction returns the number that the variable's value s means, 0 for the quick sizes.
func fraction(s string) (float64, error) {
	if s == "" {
		return 0, nil
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || !(f > 0 && f <= 1) {
		return 0, fmt.Errorf("%s=%q: want a number above 0 and up to 1, or nothing for the quick sizes", Variable, s)
	}
	return f, nil
}

// Quick reports whether the tests have their quick sizes.
func Quick() bool { return os.Getenv(Variable) == "" }

// Pick returns quick in the quick sizes, else all: for a size that make check has in full.
func Pick[T any](quick, all T) T {
	if Quick() {
		return quick
	}
	return all
}

// Sample skips the test t, one case of several, in the quick sizes, unless it is chosen to stand for all of them.
func Sample(t testing.TB, chosen bool) {
	t.Helper()
	if !chosen && Quick() {
		t.Skipf("one of several cases that run with %s set, as make check does", Variable)
	}
}

// Sweep skips the test t in the quick sizes: it takes seconds, for its many cases or for the programs that it builds, and has no smaller size.
func Sweep(t testing.TB) {
	t.Helper()
	if Quick() {
		t.Skipf("it takes seconds, and runs with %s set, as make check does", Variable)
	}
}

// Seed returns the seed of the random test t, as Seeds does for a test of one round.
func Seed(t testing.TB) uint64 {
	t.Helper()
	for seed := range Seeds(t, 1) {
		return seed
	}
	panic("unreachable")
}

// Seeds returns the seeds of n rounds of the random test t. They are 1 to n, so that every run does the same. If SAVEPOINT_SEED is "new", they are
// others each time; if it is a number, there is one round, with this seed. A test that fails prints how to repeat the round that it was in.
func Seeds(t testing.TB, n int) iter.Seq[uint64] {
	t.Helper()
	first := uint64(1)
	switch s := os.Getenv(SeedVariable); s {
	case "":
	case "new":
		first = rand.Uint64N(1 << 40)
	default:
		var err error
		if first, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("%s=%q: want a number, new, or nothing for the seeds of every run", SeedVariable, s)
		}
		n = 1
	}
	return func(yield func(uint64) bool) {
		current, ended := first, false
		t.Cleanup(func() {
			if !ended && t.Failed() {
				t.Log(repeat(t.Name(), current))
			}
		})
		for ; current-first < uint64(n); current++ {
			if !yield(current) {
				return
			}
		}
		ended = true
	}
}

// Repeats reports whether SAVEPOINT_SEED repeats one round of each random test, so that a test cannot expect what only many of them show.
func Repeats() bool {
	s := os.Getenv(SeedVariable)
	return s != "" && s != "new"
}

// repeat returns the command that repeats a round of a test.
func repeat(test string, seed uint64) string {
	command := fmt.Sprintf("%s=%d", SeedVariable, seed)
	if size := os.Getenv(Variable); size != "" {
		command += fmt.Sprintf(" %s=%s", Variable, size)
	}
	parts := strings.Split(test, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	command = fmt.Sprintf("%s go test -count=1 -run '%s'", command, strings.Join(parts, "/"))
	if info, ok := debug.ReadBuildInfo(); ok {
		command += " " + strings.TrimSuffix(info.Path, ".test")
	}
	return "repeat it with: " + command
}
