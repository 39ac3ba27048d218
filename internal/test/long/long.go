// Package long selects between quick and full test runs, and provides the tests' sizes and seeds.
//
// The environment variable SAVEPOINT_LONG applies to every package. If it is unset, tests use their
// quick sizes. If it is a number above 0 and at most 1, they use that fraction of their full sizes.
// Any other value fails the test that reads it. SAVEPOINT_SEED controls the seeds of random tests;
// see Seeds.
package long

import (
	"crypto/sha256"
	"encoding/binary"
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

// N returns the number of rounds, operations or files that a test should use. If SAVEPOINT_LONG is
// unset, N returns quick. Otherwise it returns full multiplied by SAVEPOINT_LONG, rounded up and
// never less than quick. N fails the test if the variable is invalid or full is less than quick.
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

// Skip skips the test, giving why as the reason, unless SAVEPOINT_LONG is at least 0.1. It fails
// the test if the variable is invalid. It is for tests that cannot be scaled down; the others call
// N.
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

// fraction parses a value of SAVEPOINT_LONG. It returns 0 for a quick run.
func fraction(s string) (float64, error) {
	if s == "" {
		return 0, nil
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || !(f > 0 && f <= 1) {
		return 0, fmt.Errorf("%s=%q: want a number above 0 and at most 1, or an empty value for the quick sizes", Variable, s)
	}
	return f, nil
}

// Quick reports whether this is a quick run, that is, whether SAVEPOINT_LONG is unset.
func Quick() bool { return os.Getenv(Variable) == "" }

// Pick returns quick in a quick run, and all otherwise. Unlike N, it ignores the fraction in
// SAVEPOINT_LONG, so it returns all even under "make check", which sets a small fraction.
func Pick[T any](quick, all T) T {
	if Quick() {
		return quick
	}
	return all
}

// Sample skips t in a quick run, unless chosen is true. Use it in a table of test cases, so that a
// quick run tests only a few representative ones.
func Sample(t testing.TB, chosen bool) {
	t.Helper()
	if !chosen && Quick() {
		t.Skipf("only a sample of these cases runs unless %s is set, as in make check", Variable)
	}
}

// OneIn is like Sample for a large table whose cases are equally representative. It chooses about
// one case in n, by a hash of the case's name.
func OneIn(t testing.TB, n uint32) {
	t.Helper()
	sum := sha256.Sum256([]byte(t.Name()))
	Sample(t, binary.BigEndian.Uint32(sum[:])%n == 0)
}

// Sweep skips t in a quick run. It is for tests that take far longer than most, because they have
// many cases, need much data or build programs, and cannot be scaled down.
func Sweep(t testing.TB) {
	t.Helper()
	if Quick() {
		t.Skipf("slow test: runs only if %s is set, as in make check", Variable)
	}
}

// Seed returns the seed for a random test with a single round; see Seeds.
func Seed(t testing.TB) uint64 {
	t.Helper()
	for seed := range Seeds(t, 1) {
		return seed
	}
	panic("unreachable")
}

// Seeds returns the seeds for n rounds of a random test. By default they are 1 to n, so that runs
// are reproducible. If SAVEPOINT_SEED is "new", they differ on every run. If it is a number, there
// is one round, with that seed. A failing test prints the command that repeats its current round.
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
			t.Fatalf("%s=%q: want a number, \"new\", or an empty value for the default seeds", SeedVariable, s)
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

// Repeats reports whether SAVEPOINT_SEED limits each random test to one round. A test must then not
// assert anything that only holds over many rounds.
func Repeats() bool {
	s := os.Getenv(SeedVariable)
	return s != "" && s != "new"
}

// repeat returns a log message with the command that reruns a test with the given seed.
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
		for _, s := range info.Settings {
			if s.Key == "-tags" {
				command += " -tags " + s.Value
			}
		}
		command += " " + strings.TrimSuffix(info.Path, ".test")
	}
	return "repeat it with: " + command
}
