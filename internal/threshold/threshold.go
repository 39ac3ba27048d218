// Package threshold lets tests lower the sizes and counts at which the library takes another path.
//
// Code that pages, batches, caches or samples behaves in one way below some threshold and in
// another way above it. The result must be the same, but a small test never gets above the
// threshold. Such a value is therefore declared with [New], and the swarm test runs the library in
// processes in which it is lower.
//
// A limit that users can run into, or that the stored format depends on, is not a threshold.
package threshold

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Variable is the environment variable that lowers thresholds. It holds the result of
// [Values.String], and is read when the process starts, so thresholds never change while it runs.
// Only binaries that "go test" has built read it.
const Variable = "SAVEPOINT_TEST_THRESHOLDS"

// A Threshold describes a value that was declared with [New].
type Threshold struct {
	Name   string
	Normal int64
	Lowest int64 // the lowest value with which the code must work
}

var (
	declared = map[string]Threshold{}
	lowered  = fromEnvironment()
)

func fromEnvironment() Values {
	if !testing.Testing() {
		return nil
	}
	return mustParse(os.Getenv(Variable))
}

// New declares a threshold and returns its value, which is normal unless [Variable] lowers it. It
// must be called only to initialize a package-level variable. The name is that of the subject and
// the variable, as in "bolt.scanBatch". Keep it when the variable moves, because the values that a
// seed of the swarm test draws depend on the order of the names.
func New[T int | int32 | int64 | uint32 | uint64](name string, normal, lowest T) T {
	if _, taken := declared[name]; taken {
		panic("threshold " + name + " is declared twice")
	}
	declared[name] = Threshold{name, int64(normal), int64(lowest)}
	if value, ok := lowered[name]; ok {
		return T(min(max(value, int64(lowest)), int64(normal)))
	}
	return normal
}

// All returns the thresholds of the packages in this program, sorted by name.
func All() []Threshold {
	return slices.SortedFunc(maps.Values(declared), func(a, b Threshold) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// Values holds the values of thresholds, by name.
type Values map[string]int64

// String returns the values in the form "name=value,name=value", sorted by name.
func (v Values) String() string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(v)) {
		pairs = append(pairs, fmt.Sprintf("%s=%d", name, v[name]))
	}
	return strings.Join(pairs, ",")
}

func mustParse(text string) Values {
	v := Values{}
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' }) {
		name, number, _ := strings.Cut(pair, "=")
		value, err := strconv.ParseInt(number, 10, 64)
		if err != nil {
			panic(fmt.Sprintf("%s: %q does not have the form name=number", Variable, pair))
		}
		v[name] = value
	}
	return v
}
